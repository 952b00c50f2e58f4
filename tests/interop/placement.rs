//! Kafka's log manager and klog's put new logs into the same directories, and refuse the same ones, beside a bad disk.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::unstable::format::meta_properties;
use klog::{ConfigSet, CreateOptions, ErrorKind, Manager, ManagerOptions, TopicPartition, Uuid};

use crate::kafka::referee;
use crate::support::random::Random;
use crate::support::tree;

const PARTITIONS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disk {
    Healthy,
    WithoutId,
    /// A file is in the directory's place.
    Dead,
    /// Files have the names of the partitions, so that none can be created.
    Rejecting,
}

struct Request {
    partition: usize,
    is_new: bool,
    directory_id: Option<Uuid>,
}

impl Request {
    fn text(&self) -> String {
        let id = self
            .directory_id
            .map_or("-".to_owned(), |id| id.to_string());
        format!("{}:{}:{id}", self.partition, u8::from(self.is_new))
    }
}

fn id_of(disk: usize) -> Uuid {
    Uuid([disk as u8 + 1; 16])
}

fn prepare(root: &Path, disks: &[Disk]) -> Vec<PathBuf> {
    let mut dirs = Vec::new();
    for (index, &disk) in disks.iter().enumerate() {
        let dir = root.join(format!("disk-{index}"));
        dirs.push(dir.clone());
        if disk == Disk::Dead {
            fs::write(&dir, "").unwrap();
            continue;
        }
        fs::create_dir(&dir).unwrap();
        if disk != Disk::WithoutId {
            let content = meta_properties::write(&Uuid([9; 16]).to_string(), 1, id_of(index));
            fs::write(dir.join(meta_properties::FILE), content).unwrap();
        }
        for partition in (0..PARTITIONS).filter(|_| disk == Disk::Rejecting) {
            fs::write(dir.join(format!("t-{partition}")), "").unwrap();
        }
    }
    dirs
}

fn by_kafka(disks: &[Disk], requests: &[Request]) -> String {
    let root = tree::scratch();
    let dirs = prepare(root.path(), disks);
    let dirs: Vec<_> = dirs.iter().map(|dir| dir.to_str().unwrap()).collect();
    let mut fields = vec!["place".to_owned(), dirs.join(",")];
    fields.extend(requests.iter().map(Request::text));
    referee()
        .call(&fields.iter().map(String::as_str).collect::<Vec<_>>())
        .unwrap()
}

fn by_klog(disks: &[Disk], requests: &[Request]) -> String {
    let root = tree::scratch();
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    let manager = Manager::open(ManagerOptions::new(prepare(root.path(), disks), config)).unwrap();
    let mut text = "ids".to_owned();
    for dir in manager.dirs() {
        let id = dir
            .meta
            .directory_id
            .map_or("-".to_owned(), |id| id.to_string());
        write!(text, " {id}").unwrap();
    }
    text.push('\n');
    for request in requests {
        let partition = TopicPartition::new("t", request.partition as i32);
        let options = CreateOptions {
            directory_id: request.directory_id,
            ..CreateOptions::default()
        };
        let created = if request.is_new {
            manager.get_or_create_new_log(&partition, &options)
        } else {
            manager.get_or_create_log(&partition, &options)
        };
        let place = match created {
            Ok(log) => log
                .dir()
                .parent()
                .unwrap()
                .file_name()
                .unwrap()
                .display()
                .to_string(),
            Err(e) if e.kind() == ErrorKind::KafkaStorage => "refused".to_owned(),
            Err(e) => e.to_string(),
        };
        writeln!(text, "{} {place}", request.text()).unwrap();
    }
    manager.abandon();
    text
}

#[test]
fn new_logs_are_placed_and_refused_as_in_kafka() {
    let mut random = Random::from_env("placement");
    let kinds = [Disk::Healthy, Disk::WithoutId, Disk::Dead, Disk::Rejecting];
    let (mut refused, mut placed) = (0, 0);
    for (first, second) in kinds
        .into_iter()
        .flat_map(|first| kinds.map(|second| (first, second)))
    {
        let mut disks = [first, second, Disk::Healthy];
        disks.rotate_left(random.below(3));
        let mut requests = Vec::new();
        for _ in 0..2 * PARTITIONS {
            requests.push(Request {
                partition: random.below(PARTITIONS),
                is_new: random.once_in(2),
                // No directory has the fourth id.
                directory_id: random.once_in(2).then(|| id_of(random.below(4))),
            });
        }
        let expected = by_kafka(&disks, &requests);
        assert_eq!(by_klog(&disks, &requests), expected, "{disks:?}");
        refused += expected.matches("refused").count();
        placed += expected.matches("disk-").count();
    }
    assert!(
        refused >= 10 && placed >= 100,
        "{refused} refused, {placed} placed"
    );
}

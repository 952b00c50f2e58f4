//! Topics that differ only in case, on file systems that do and do not ignore case.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::unstable::io::{DirEntry, File, FileLock, OpenMode, Stat};
use klog::{
    ConfigSet, CreateOptions, ErrorKind, FileSystem, Log, Manager, ManagerOptions, Offset,
    Resolved, Result, SimFs, TimestampMs, TopicPartition,
};

/// Preserves but ignores the case of names below `/apfs`.
#[derive(Debug)]
struct Folding(SimFs);

impl Folding {
    fn stored(&self, path: &Path) -> PathBuf {
        let Ok(below) = path.strip_prefix("/apfs") else {
            return path.into();
        };
        below.iter().fold("/apfs".into(), |dir: PathBuf, name| {
            let entries = self.0.list(&dir).unwrap_or_default();
            let found = entries.iter().find(|e| e.name.eq_ignore_ascii_case(name));
            dir.join(found.map_or(name, |e| &e.name))
        })
    }
}

macro_rules! forward {
    ($($name:ident($($arg:ident: $type:ty)?) -> $result:ty;)*) => {$(
        fn $name(&self, path: &Path $(, $arg: $type)?) -> Result<$result> {
            self.0.$name(&self.stored(path) $(, $arg)?)
        }
    )*};
}

impl FileSystem for Folding {
    forward! {
        open(mode: OpenMode) -> Arc<dyn File>;
        create_dir() -> ();
        list() -> Vec<DirEntry>;
        stat() -> Stat;
        canonicalize() -> PathBuf;
        remove_file() -> ();
        remove_dir() -> ();
        sync_dir() -> ();
        set_modified(time: TimestampMs) -> ();
        lock() -> Option<Box<dyn FileLock>>;
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.0.rename(&self.stored(from), &self.stored(to))
    }
}

fn disk() -> Arc<dyn FileSystem> {
    Arc::new(Folding(SimFs::new()))
}

fn config() -> Arc<Resolved> {
    Arc::new(ConfigSet::broker().resolve().unwrap())
}

fn open(fs: &Arc<dyn FileSystem>, dirs: &[&str]) -> Manager {
    Manager::open(ManagerOptions {
        fs: Arc::clone(fs),
        missing_dir: klog::MissingDir::Create,
        ..ManagerOptions::new(dirs.iter().map(PathBuf::from).collect(), config())
    })
    .unwrap()
}

/// Creates a log whose one record is the topic's name.
fn create(manager: &Manager, dir: &str, topic: &str, partition: i32) -> Result<Arc<Log>> {
    let options = CreateOptions {
        dir: Some(dir.into()),
        ..CreateOptions::default()
    };
    let log = manager.get_or_create_log(&TopicPartition::new(topic, partition), &options)?;
    log.append_one(None, Some(topic.as_bytes()))?;
    Ok(log)
}

fn assert_intact(manager: &Manager, topic: &str) {
    let log = manager.log(&TopicPartition::new(topic, 0)).unwrap();
    assert_eq!(log.end_offset(), Offset(1));
    let mut cursor = log.cursor(Offset(0), klog::CursorOptions::default());
    let records = cursor.next_records(1).unwrap();
    assert_eq!(records.get(0).unwrap().value, Some(topic.as_bytes()));
}

#[test]
fn a_colliding_topic_is_refused_until_the_first_is_deleted() {
    let fs = disk();
    let mut manager = open(&fs, &["/apfs"]);
    create(&manager, "/apfs", "orders", 0).unwrap();
    for partition in [0, 1] {
        let error = create(&manager, "/apfs", "Orders", partition).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidTopic);
        assert!(error.to_string().contains("collides with topic orders"));
        manager.close().unwrap();
        manager = open(&fs, &["/apfs"]);
        assert_intact(&manager, "orders");
    }
    manager
        .delete_log(&TopicPartition::new("orders", 0))
        .unwrap();
    for partition in [0, 1] {
        create(&manager, "/apfs", "Orders", partition).unwrap();
    }
    assert_intact(&manager, "Orders");
}

#[test]
fn a_move_onto_a_colliding_topic_is_refused() {
    let manager = open(&disk(), &["/apfs", "/ext4"]);
    create(&manager, "/apfs", "orders", 0).unwrap();
    let log = create(&manager, "/ext4", "Orders", 0).unwrap();
    let moved = manager.move_log(&log, Path::new("/apfs"), || Ok(()));
    assert_eq!(moved.unwrap_err().kind(), ErrorKind::InvalidTopic);
    assert_intact(&manager, "orders");
    assert_intact(&manager, "Orders");
}

#[test]
fn a_copy_reports_the_second_of_two_colliding_topics() {
    let fs = disk();
    let source = open(&fs, &["/ext4"]);
    create(&source, "/ext4", "Orders", 0).unwrap();
    create(&source, "/ext4", "orders", 0).unwrap();
    source.close().unwrap();
    let (copied, findings) =
        crate::support::copying::copy(&fs, Path::new("/ext4"), Path::new("/apfs"), &[], &config())
            .unwrap();
    assert_eq!(copied.len(), 1);
    let errors: Vec<_> = findings.iter().filter_map(|f| f.status).collect();
    assert_eq!(errors, [ErrorKind::InvalidTopic]);
    // The operator accepts the copy without it.
    fs.remove_file(Path::new("/apfs/klog.incomplete")).unwrap();
    assert_intact(&open(&fs, &["/apfs"]), "Orders");
}

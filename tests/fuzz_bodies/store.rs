//! The files and the protocol of a store.

use std::sync::Arc;

use klog::store::{
    JobFilter, Message, Retries, SimMachine, SimProcess, StoreOptions, SubscribeOptions,
    Subscription, When,
};
use klog::{ErrorKind, ManualClock, Patience, SimFs, TimestampMs, TopicKind, TopicPartition};

use super::disk::{DIR, NOW, get, open, put, sealed};

fn start(disk: &SimFs) -> klog::Result<SimProcess> {
    let mut options = StoreOptions::default();
    options.on_warning = Some(|_| ());
    SimMachine::new(Arc::new(disk.clone()), Arc::new(ManualClock::new(NOW)), DIR).start(&options)
}

fn worker(process: &SimProcess) -> Subscription {
    let mut options = SubscribeOptions::default();
    options.work = Some(Retries::default());
    process
        .store()
        .named("q")
        .subscribe_with(Some("w"), &options, &Patience::NONE)
        .unwrap()
}

/// A queue of three records, of which the workers have finished the second.
fn with_queue() -> SimFs {
    thread_local!(static DISK: SimFs = write_queue());
    DISK.with(SimFs::after_kill)
}

fn write_queue() -> SimFs {
    let disk = SimFs::new();
    let process = start(&disk).unwrap();
    let queue = process.store().topic("q", TopicKind::Queue).unwrap();
    queue
        .send_all(vec![Message::unkeyed("x"); 3], &Patience::NONE)
        .unwrap();
    let jobs = worker(&process);
    process
        .store()
        .ack(
            jobs.receive_many(3, &Patience::NONE).unwrap()[1].token,
            &Patience::NONE,
        )
        .unwrap();
    disk
}

/// Input: a byte whose lowest bit asks for a correct checksum line, and `klog.store`.
pub(super) fn file(data: &[u8]) {
    let (flags, rest) = data.split_first().unwrap_or((&0, &[]));
    let (disk, path, content) = (
        with_queue(),
        format!("{DIR}/klog.store"),
        if flags & 1 == 1 {
            sealed(rest)
        } else {
            rest.to_vec()
        },
    );
    put(&disk, &path, &content);
    let opened = start(&disk);
    let is_opened = opened.is_ok();
    match opened {
        Ok(process) => assert_eq!(
            process.store().status(&Patience::NONE).unwrap().topics[0].records,
            3
        ),
        Err(error) => assert_eq!(error.kind(), ErrorKind::InvalidConfig),
    }
    // Only a valid file without an identity is replaced, by one that has it.
    let stored = get(&disk, &path).unwrap();
    let has_identity = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains("\ngeneration=");
    assert!(stored == content || is_opened && has_identity(&stored));
}

pub(super) fn file_seeds() -> Vec<Vec<u8>> {
    const ID: &str = "AAAAAAAAQACAAAAAAAAAEA";
    [(1, -1), (1, 5), (1, 8 << 20), (1, i64::MAX), (2, 0)]
        .map(|(version, limit)| format!("\x01version={version}\nmax.bytes={limit}\n").into_bytes())
        .into_iter()
        .chain([
            format!("\x01version=1\nmax.bytes=-1\nid={ID}\ngeneration={ID}\nrestored=7\n")
                .into_bytes(),
        ])
        .collect()
}

/// The highest 17 numbers stand for the membership, for pages of errors and for their texts.
fn note_key(number: u8) -> Vec<u8> {
    let (key_type, number): (&[u8], &[u8]) = match number {
        ..0xef => (b"kl", &[0, number]),
        0xef => (b"km", &[0, 3, 0, 1]),
        0xf0..0xf8 => (b"km", &[0, 1, 0, number - 0xf0]),
        0xf8.. => (b"km", &[0, 2, 0, number - 0xf8]),
    };
    [key_type, b"\0\x01w\0\x01q\0\0\0\0", number].concat()
}

/// Input: the number of a note of the workers, and its value. Whatever it says, the unfinished records stay unfinished.
pub(super) fn note(data: &[u8]) {
    let ((number, value), disk) = (data.split_first().unwrap_or((&0, &[])), with_queue());
    let manager = open(&disk);
    // A head is read only after a commit.
    if *number == 0 {
        let mut batch = klog::WriteBatch::new();
        batch.commit_offset(
            &manager.log(&TopicPartition::new("q", 0)).unwrap(),
            "w",
            klog::Offset(0),
        );
        manager.write(&mut batch).unwrap();
    }
    let offsets = manager
        .log(&TopicPartition::new("__consumer_offsets", 0))
        .unwrap();
    offsets
        .append_one(Some(&note_key(*number)), Some(value))
        .unwrap();
    manager.close().unwrap();
    let process = start(&disk).unwrap();
    let jobs = worker(&process);
    assert!(
        jobs.receive(&Patience::NONE)
            .err()
            .is_none_or(|e| e.kind() == ErrorKind::TimedOut)
    );
    let group = &process.store().status(&Patience::NONE).unwrap().topics[0].groups[0];
    assert!(
        matches!(
            group.waiting + group.running + group.delayed + group.dead,
            2 | 3
        ),
        "{group:?}"
    );
}

pub(super) fn note_seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 10] = [
        &[0xef, 1, 2, 8, 6],
        &[1, 3, 10, 2, 0],
        &[0xf0, 1, 0, 2, 4, 2],
        b"\xf9\x01down",
        b"\0\x01\x06\0\0klog1 - - -",
        &[1, 1, 8, 2, 8],
        &[1, 2, 10, 0, 4],
        &[2, 1, 0, 0, 4, 8],
        &[2, 1, 0, 34, 9, 9, 4, 54, 8, 2, 2, 9, 9],
        &[3, 1, 2, 0],
    ];
    seeds.map(Vec::from).into()
}

/// Input: the value of a timer. Whatever it says, another timer of its topic fires.
pub(super) fn timer(data: &[u8]) {
    let disk = with_queue();
    let process = start(&disk).unwrap();
    let far = When::At(TimestampMs(i64::MAX));
    let queue = process.store().named("q");
    queue
        .send_later(Message::unkeyed("x"), far, Some("good"), &Patience::NONE)
        .unwrap();
    drop((queue, process));
    let manager = open(&disk);
    let timers = manager
        .log(&TopicPartition::new("__klog_timers", 0))
        .unwrap();
    timers.append_one(Some(b"q/fuzzed"), Some(data)).unwrap();
    manager.close().unwrap();
    let process = start(&disk).unwrap();
    let queue = process.store().named("q");
    queue
        .send_later(
            Message::unkeyed("x"),
            When::At(NOW),
            Some("good"),
            &Patience::NONE,
        )
        .unwrap();
    process.tick();
    let page = queue
        .list_jobs(&JobFilter::default(), None, 9, &Patience::NONE)
        .unwrap();
    assert!(page.jobs.iter().all(|job| job.id == "fuzzed"), "{page:?}");
}

pub(super) fn timer_seeds() -> Vec<Vec<u8>> {
    let rules: [&[u8]; 5] = [
        b"\0",
        b"\x02\x06",
        b"\x04\x08",
        b"\x06\x0c@daily\x06UTC",
        b"\x06\x161 */2 L * *\x14Asia/Dhaka",
    ];
    let versions: [&[u8]; 2] = [b"\x01", b"\x02\x0a\x02"];
    let with_rules =
        |version: &[u8]| rules.map(|rule| [version, b"\x80\x01", rule, b"\x02k\x02v"].concat());
    versions.into_iter().flat_map(with_rules).collect()
}

/// Input: frames without their headers, each after a byte with its length.
pub(super) fn protocol(mut data: &[u8]) {
    let process = start(&with_queue()).unwrap();
    let _members = (
        worker(&process),
        process.store().named("q").subscribe("g").unwrap(),
    );
    while let Some(length) = data.split_off_first()
        && let Some(body) = data.split_off(..usize::from(*length))
    {
        process.fuzz(&[&[0; 4], body].concat());
    }
    assert!(
        process
            .store()
            .status(&Patience::NONE)
            .unwrap()
            .topics
            .iter()
            .all(|topic| topic.error.is_none())
    );
}

pub(super) fn protocol_seeds() -> Vec<Vec<u8>> {
    const WORKER: &[u8] = b"\0\0\x02q\0\x02\x02w\0\x02\x04\x02\x02\0\0\0";
    const MEMBER: &[u8] = b"\0\x02\x02q\0\x02\x02g\0\0\0\0";
    let requests: [&[&[u8]]; 19] = [
        &[b"\0\x02t\x02\x08\x02\x04\0\0\0\0"],
        &[b"\x02\x02\x02q\x02\x02\x02k\x02\x02v\x02\x02h\0\x02\x08\0\0"],
        &[b"\x04\x02t\x02k"],
        &[b"\x06", MEMBER],
        &[b"\x08", MEMBER, b"\0\x02\0\0\x10\0"],
        &[b"\x0a", WORKER, b"\x02\0\x04"],
        &[b"\x0c", WORKER, b"\0\0\0\0\x02\x02\x02\x02e"],
        &[b"\x24", WORKER, b"\x02\0\0"],
        &[
            b"\x01\0\x02\x02\0\x02\0\0\x02\0\0\x08",
            MEMBER,
            b"\0\x02\0\x06\x10\0",
        ],
        &[b"\x20\x02\x02q\0\0\0\x04"],
        &[b"\x02\x01\x02\x02q\x02\x02i\0\x04\x02\x02\0\x02\x02v\0\0\0\0\0"],
        &[b"\x26\x02q\x02\x02\x02w\0\0\0\0\x04"],
        &[b"\x26\x02q\x04\0\0\0\x02\x02i"],
        &[b"\x26\x02q\x06\x02\x02w\0\0\x02\x060:2"],
        &[b"\x26\x02q\x0a\x02w\x02v"],
        &[b"\x18\x02q\x02w"],
        &[b"\x0e", WORKER],
        &[b"\x16\x02q\x02g"],
        &[b"\x14\x02q"],
    ];
    let process = start(&with_queue()).unwrap();
    let frames = requests.map(|parts| {
        let body = [&[2], &parts.concat()[..]].concat();
        assert!(
            process.fuzz(&[&[0; 4], &body[..]].concat()),
            "{body:?} is not a request"
        );
        [&[u8::try_from(body.len()).unwrap()], &body[..]].concat()
    });
    frames.windows(3).map(<[_]>::concat).collect()
}

/// Input: a receipt after its id.
pub(super) fn receipt(data: &[u8]) {
    start(&with_queue()).unwrap().fuzz_receipt(data).unwrap();
}

pub(super) fn receipt_seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 4] = [
        b"\x02\0\x02\x0a\x02\0\x02\0\x02\x06\0",
        b"\x02\x02\x0a\x02\x04",
        b"\x02\x04\x02\x02",
        b"\x02\x06",
    ];
    for seed in seeds {
        assert!(
            start(&with_queue()).unwrap().fuzz_receipt(seed).unwrap(),
            "{seed:?}"
        );
    }
    seeds.map(Vec::from).into()
}

//! The recorded frames of protocol 1. Processes of two releases share a store during a deployment, so each frame keeps its bytes.

use std::fmt::{Debug, Write as _};
use std::path::Path;
use std::time::Duration;

use super::receipt::{self, Appended, Intent, Sent};
use super::wire::{Wire, decode, frame};
use super::*;
use crate::format::writer_history::WrittenBy;
use crate::store::{GroupStatus, JobInfo, JobState, Retries, Setting, Start, TopicStatus};
use crate::types::TimestampMs;

const RECORDED: &str = include_str!("../../../tests/data/protocol-v1.txt");
const RECEIPT: &[u8] = include_bytes!("../../../tests/data/klog-v1.session");

const MEMBER: MemberId = MemberId {
    session: (1 << 62) + 11,
    number: 12,
};
const TOKEN: Token = Token {
    member: MEMBER,
    log_index: 13,
    offset: 14,
    serial: 15,
};
const POSITION: Position = Position {
    partition: 16,
    offset: Offset(17),
};

fn reader(start: Start) -> Arc<Reader> {
    let retries = Retries {
        attempts: 18,
        delays: vec![Duration::from_millis(19), Duration::from_secs(20)],
        time_limit: Some(Duration::from_secs(21)),
    };
    Arc::new(Reader {
        id: MEMBER,
        topic: "jobs".into(),
        instance: 22,
        group: Some("mail".into()),
        options: SubscribeOptions {
            start,
            work: Some(retries),
            stop_at_end: true,
            skip_corrupt: false,
        },
    })
}

fn message() -> Message {
    Message {
        key: Some(b"key".into()),
        value: Some(b"value".into()),
        headers: vec![(b"a".into(), Some(b"b".into())), (b"null".into(), None)],
        timestamp: Some(1_800_000_000_000),
    }
}

fn delivery() -> Delivery {
    Delivery {
        message: message(),
        partition: 23,
        offset: Offset(24),
        attempt: 25,
        missed: 26,
        token: TOKEN,
    }
}

fn progress() -> Progress {
    let place = Place {
        log_index: 27,
        offset: Offset(28),
        end: Offset(i64::MAX),
        missed: 29,
    };
    Progress {
        epoch: 30,
        places: vec![place],
    }
}

fn error() -> Error {
    Error::new(ErrorKind::LogFull, "no space")
        .with_os_errno(Some(28))
        .in_file(Path::new("/data/jobs-0"))
        .in_partition(30)
        .at_offset(31)
        .at_position(32)
        .at_record(33)
}

fn status() -> Status {
    let group = GroupStatus {
        name: "mail".into(),
        members: 34,
        lag: 35,
        waiting: 36,
        running: 37,
        delayed: 38,
        dead: 39,
        oldest_age_ms: Some(40),
        blocked: Some("corrupt".into()),
        ..GroupStatus::default()
    };
    let topic = TopicStatus {
        name: "jobs".into(),
        kind: Some(TopicKind::Queue),
        partitions: 41,
        bytes: 42,
        records: 43,
        max_bytes: Some(44),
        max_age_ms: Some(45),
        error: Some("offline".into()),
        groups: vec![group],
        obsolete_bytes: 0,
    };
    Status {
        full_thousandths: None,
        bytes: 46,
        max_bytes: Some(47),
        owner: Some(48),
        topics: vec![topic],
    }
}

fn declare(kind: TopicKind, max_age_ms: Setting) -> Request {
    let options = TopicOptions {
        partitions: Some(49),
        max_bytes: Setting::Limit(50),
        max_age_ms,
        groups: vec!["mail".into()],
        config: vec![("compression.type".into(), "zstd".into())],
    };
    Request::Declare {
        topic: "jobs".into(),
        kind: Some(kind),
        options,
    }
}

fn write() -> Write {
    let condition = Condition {
        topic: "balances".into(),
        key: b"ada".into(),
        offset: Some(Offset(51)),
    };
    Write {
        sends: vec![("jobs".into(), vec![message(), Message::default()])],
        conditions: vec![condition],
        acks: vec![(reader(Start::Earliest), TOKEN)],
        ..Write::default()
    }
}

fn hex(value: &impl Wire) -> String {
    let mut bytes = Vec::new();
    frame(&mut bytes, |out| value.put(out));
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

/// Checks both directions, for every recorded frame whose name starts with `kind`.
fn check<T: Wire + Debug>(kind: &str, values: Vec<(&str, T)>) {
    let recorded = RECORDED.lines().filter(|line| line.starts_with(kind));
    let encoded = values
        .iter()
        .map(|(name, value)| format!("{kind}/{name} {}", hex(value)));
    let encoded: Vec<_> = encoded.collect();
    assert_eq!(recorded.collect::<Vec<_>>(), encoded);
    for (name, value) in values {
        let mut bytes = Vec::new();
        frame(&mut bytes, |out| value.put(out));
        let (decoded, _) = decode::<T>(&bytes, REQUEST_BYTES_MAX).unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{value:?}"), "{name}");
    }
}

#[test]
fn the_first_frames_keep_their_bytes() {
    let greeting = Greeting {
        version: 1,
        process: 52,
        directory: 53,
        is_full: false,
    };
    check("greeting", vec![("owner", greeting)]);
    let hello = Hello {
        version: 1,
        session: MEMBER.session,
        defers_sync: false,
        members: vec![54, 55],
    };
    check("hello", vec![("client", hello)]);
}

/// The command's changes.
fn admin_requests() -> [(&'static str, Request); 5] {
    let topic = || String::from("jobs");
    let group = || String::from("mail");
    let admin = |change| Request::Admin {
        topic: topic(),
        change,
    };
    let keys = vec![("a".into(), Some("b".into())), ("c".into(), None)];
    let offsets = vec![(59, Some(Offset(60))), (61, None)];
    [
        (
            "append",
            admin(Admin::Append {
                partition: 66,
                batch: b"batch".into(),
                only_deletes: true,
            }),
        ),
        ("configure", admin(Admin::Configure { keys })),
        (
            "reset",
            admin(Admin::Reset {
                group: group(),
                offsets,
            }),
        ),
        (
            "delete-records",
            admin(Admin::DeleteRecords {
                below: vec![POSITION],
            }),
        ),
        ("create", admin(Admin::Create { partition: 67 })),
    ]
}

#[test]
fn requests_keep_their_bytes() {
    let topic = || String::from("jobs");
    let group = || String::from("mail");
    let answer = |nack| Request::Answer {
        reader: reader(Start::Earliest),
        token: TOKEN,
        nack,
    };
    let take = Take {
        serial: 56,
        confirmed: 57,
        max: 58,
    };
    let delay = Duration::from_secs(62);
    let requests = [
        ("queue", declare(TopicKind::Queue, Setting::Keep)),
        ("ring", declare(TopicKind::Ring, Setting::Unlimited)),
        ("history", declare(TopicKind::History, Setting::Limit(63))),
        ("table", declare(TopicKind::Table, Setting::Keep)),
        ("write", Request::Write(write())),
        (
            "get",
            Request::Get {
                topic: topic(),
                key: b"ada".into(),
            },
        ),
        ("join", Request::Join(reader(Start::Latest))),
        ("join-at", Request::Join(reader(Start::Offset(Offset(64))))),
        (
            "join-since",
            Request::Join(reader(Start::Time(TimestampMs(65)))),
        ),
        (
            "fetch",
            Request::Fetch {
                reader: reader(Start::Earliest),
                progress: progress(),
            },
        ),
        (
            "take",
            Request::Take {
                reader: reader(Start::Earliest),
                take,
            },
        ),
        ("ack", answer(None)),
        ("retry", answer(Some(Nack::Retry("busy".into())))),
        ("reject", answer(Some(Nack::Reject("invalid".into())))),
        ("postpone", answer(Some(Nack::Postpone(delay)))),
        ("leave", Request::Leave(reader(Start::Earliest))),
        ("metrics", Request::Metrics),
        ("delete-topic", Request::DeleteTopic { topic: topic() }),
        (
            "delete-group",
            Request::DeleteGroup {
                topic: topic(),
                group: group(),
            },
        ),
        (
            "requeue",
            Request::Requeue {
                topic: topic(),
                group: group(),
            },
        ),
        (
            "set-limit",
            Request::SetLimit {
                max_bytes: Some(8 << 20),
            },
        ),
    ];
    let plain = |request| OwnedCall {
        request,
        ticket: None,
        views: Vec::new(),
        wants_view: false,
        is_in_handler: false,
        sender: None,
        contender: None,
    };
    let all = requests.into_iter().chain(admin_requests());
    let numbered = all.map(|(name, request)| (name, (68_u64, plain(request))));
    check("request", numbered.collect());
}

#[test]
fn responses_keep_their_bytes() {
    let reply = |reply| Response::Reply(69, Ok(reply));
    let responses = vec![
        ("done", reply(Reply::Done)),
        ("empty", reply(Reply::Empty)),
        ("full", reply(Reply::Full(error()))),
        ("reset", reply(Reply::Reset)),
        ("stored", reply(Reply::Stored(vec![POSITION]))),
        ("found", reply(Reply::Found(Some(delivery())))),
        (
            "joined",
            reply(Reply::Joined {
                instance: 70,
                progress: progress(),
            }),
        ),
        (
            "records",
            reply(Reply::Records {
                records: vec![delivery()],
                progress: progress(),
            }),
        ),
        ("text", reply(Reply::Text("metrics".into()))),
        ("count", reply(Reply::Count(71))),
        ("error", Response::Reply(72, Err(error()))),
        ("wake", Response::Wake("jobs".into())),
        ("goodbye", Response::Goodbye),
    ];
    check("response", responses);
}

#[test]
fn the_additions_of_revision_1_keep_their_bytes() {
    let writers = [
        WrittenBy::Creator,
        WrittenBy::Writer(Uuid([73; 16])),
        WrittenBy::Unknown,
    ];
    let view = View {
        instance: 74,
        writers: (75..).zip(writers).collect(),
    };
    let stretch = Stretch {
        instance: 88,
        log_index: 89,
        writer: WrittenBy::Creator,
    };
    let sends = DeferredSends {
        topic: "jobs".into(),
        stretch,
        last: Offset(90),
    };
    let requests = [
        ("negotiate", Request::Negotiate { revision: 1 }),
        ("sync", Request::Sync(vec![sends])),
        ("salvage", Request::Salvage),
        (
            "holds",
            Request::Holds {
                reader: reader(Start::Earliest),
                held: vec![(78, Offset(79))],
            },
        ),
        (
            "skip",
            Request::Admin {
                topic: "jobs".into(),
                change: Admin::Skip {
                    group: "mail".into(),
                    below: vec![POSITION],
                },
            },
        ),
    ];
    check("revision-1/request", requests.into());
    let ticket = Ticket {
        id: 80,
        inode: 81,
        position: 82,
        bytes: 83,
        is_repeated: true,
    };
    let call = OwnedCall {
        request: Request::Write(write()),
        ticket: Some(ticket),
        views: vec![Some(view.clone()), None],
        wants_view: false,
        is_in_handler: true,
        sender: None,
        contender: Some(super::Contender {
            number: 92,
            may_wait: true,
        }),
    };
    check("revision-1/call", vec![("write", call)]);
    let replies = [
        (
            "found",
            Reply::FoundIn {
                found: Some(delivery()),
                view: view.clone(),
            },
        ),
        (
            "records",
            Reply::RecordsIn {
                records: vec![delivery()],
                progress: progress(),
                view,
                max_age_ms: Some(91),
            },
        ),
        ("no-receipt", Reply::NoReceipt),
        (
            "deferred",
            Reply::Deferred {
                positions: vec![POSITION],
                stretch,
            },
        ),
    ];
    check("revision-1/reply", replies.into());
}

#[test]
fn the_intents_of_revision_1_keep_their_bytes() {
    let intents = [
        (
            "delete-topic",
            Intent::DeleteTopic {
                log_id: 84,
                below: Some(Offset(85)),
            },
        ),
        (
            "requeue",
            Intent::Requeue {
                below: Offset(86),
                count: 87,
            },
        ),
        ("change", Intent::Change),
    ];
    check("revision-1/intent", intents.into());
}

#[test]
fn the_frames_about_jobs_keep_their_bytes() {
    let set = |when| TimerAction::Set(when, Message::unkeyed("value"));
    let actions = [
        TimerAction::Keep,
        TimerAction::Cancel,
        set(When::At(TimestampMs(93))),
        set(When::After(Duration::from_millis(94))),
        set(When::Every(Duration::from_millis(95))),
        set(When::Cron("@daily".into(), "UTC".into())),
    ];
    let timers = actions.map(|action| TimerChange {
        topic: "jobs".into(),
        id: Some("id".into()),
        was_pending: Some(true),
        action,
    });
    let write = Write {
        timers: timers.into(),
        ..Write::default()
    };
    let filter = |state| JobFilter {
        group: Some("mail".into()),
        state: Some(state),
        key: Some(b"key".into()),
        id: Some("0:1".into()),
    };
    let jobs = |request| Request::Jobs {
        topic: "jobs".into(),
        request,
    };
    let requests = [
        ("later", Request::Write(write)),
        (
            "is-pending",
            jobs(JobsRequest::IsPending { id: "id".into() }),
        ),
        (
            "list",
            jobs(JobsRequest::List {
                filter: filter(JobState::Scheduled),
                after: Some("s1.2".into()),
                max: 96,
            }),
        ),
        ("retry", jobs(JobsRequest::Retry(filter(JobState::Delayed)))),
        (
            "discard",
            jobs(JobsRequest::Discard(filter(JobState::Dead))),
        ),
        (
            "pause",
            jobs(JobsRequest::Pause {
                group: "mail".into(),
                is_paused: true,
            }),
        ),
        (
            "rename",
            jobs(JobsRequest::Rename {
                group: "mail".into(),
                new_name: "post".into(),
            }),
        ),
    ];
    check("revision-1/jobs/request", requests.into());
    let job = |state| JobInfo {
        attempts: 97,
        due_ms: Some(98),
        holder: Some(99),
        error: Some("busy".into()),
        schedule: Some("every 1s".into()),
        ..JobInfo::new("0:1".into(), state, &message())
    };
    let page = JobPage {
        jobs: vec![job(JobState::Waiting), job(JobState::Running)],
        next: Some("g0.2".into()),
    };
    check("revision-1/jobs/reply", vec![("page", Reply::Jobs(page))]);
}

#[test]
fn the_additions_of_revision_2_keep_their_bytes() {
    let is_held = Request::IsHeld {
        reader: reader(Start::Earliest),
        token: TOKEN,
    };
    let spare = Request::SpareAttempt {
        reader: reader(Start::Earliest),
        token: TOKEN,
    };
    let exchange = Request::Exchange {
        reader: reader(Start::Earliest),
        acks: vec![TOKEN],
        take: Take {
            serial: 56,
            confirmed: 55,
            max: 1,
        },
    };
    check(
        "revision-2/request",
        vec![
            ("is-held", is_held),
            ("spare", spare),
            ("exchange", exchange),
        ],
    );
    let every = When::Every(Duration::from_millis(95));
    let restart = TimerAction::Restart(every, Message::unkeyed("value"));
    check("revision-2/timer", vec![("restart", restart)]);
}

#[test]
fn the_frames_about_keys_keep_their_bytes() {
    let range = KeyRange {
        prefix: b"p".into(),
        start: Some(b"s".into()),
        end: Some(b"e".into()),
        after: Some(b"a".into()),
    };
    let size = PageSize {
        records: 1,
        bytes: 2,
    };
    let keys = |request| Request::Keys {
        topic: "t".into(),
        request,
    };
    let requests = vec![
        (
            "scan",
            keys(KeysRequest::Scan {
                range: range.clone(),
                size,
            }),
        ),
        ("count", keys(KeysRequest::Count(range.clone()))),
        (
            "read",
            keys(KeysRequest::Read {
                key: b"k".into(),
                start: Offset(3),
                size,
            }),
        ),
        ("ends", Request::EndOffsets { topic: "t".into() }),
    ];
    check("revision-1/keys/request", requests);
    let read = KeysRequest::ReadReverse {
        key: b"k".into(),
        before: Offset(3),
        size,
    };
    let reverse = vec![
        (
            "scan-reverse",
            keys(KeysRequest::ScanReverse { range, size }),
        ),
        ("read-reverse", keys(read)),
    ];
    check("revision-2/keys/request", reverse);
    let page = || Page {
        records: Vec::new(),
        is_last: true,
    };
    let view = View {
        instance: 5,
        writers: Vec::new(),
    };
    let replies = vec![
        ("page", Reply::Page(page())),
        (
            "page-in",
            Reply::PageIn {
                page: page(),
                latest: Some(Offset(4)),
                view,
            },
        ),
        ("positions", Reply::Positions(vec![POSITION])),
    ];
    check("revision-1/keys/reply", replies);
}

#[test]
fn the_frames_of_a_wait_for_a_key_keep_their_bytes() {
    let view = View {
        instance: 4,
        writers: Vec::new(),
    };
    let wait = KeyWait {
        topic: "t".into(),
        key: b"k".into(),
        after: Offset(3),
        view: Some(view.clone()),
        number: Some(5),
    };
    let requests = vec![
        ("wait", Request::WaitForKey(wait)),
        ("end", Request::EndKeyWaits(vec![5, 6])),
    ];
    check("revision-2/key-wait/request", requests);
    let no_record = Reply::NoRecordIn(view);
    check("revision-2/key-wait/reply", vec![("no-record", no_record)]);
    let wake = Response::Wake(key_channel(5));
    check("revision-2/key-wait/response", vec![("wake", wake)]);
}

#[test]
fn the_frames_of_a_unique_send_keep_their_bytes() {
    let request = Request::Write(Write {
        sends: vec![("q".into(), vec![Message::new("k", "v")])],
        uniques: vec![RecordIndex { send: 0, record: 0 }],
        ..Write::default()
    });
    check("revision-2/unique/request", vec![("write", request)]);
    let stretch = Stretch {
        instance: 1,
        log_index: 2,
        writer: WrittenBy::Creator,
    };
    let offset = Offset(3);
    let absorbed = Reply::Absorbed { offset, stretch };
    check("revision-2/unique/reply", vec![("absorbed", absorbed)]);
    let intent = Intent::WriteExcept {
        sends: Vec::new(),
        absorbed: vec![4],
    };
    check("revision-2/unique/intent", vec![("write-except", intent)]);
}

#[test]
fn the_sender_of_revision_3_keeps_its_bytes() {
    let call = OwnedCall {
        request: Request::Write(write()),
        ticket: None,
        views: Vec::new(),
        wants_view: false,
        is_in_handler: true,
        sender: Some(super::Sender {
            timeout_ms: Some(93),
            job: Some((reader(Start::Earliest), TOKEN)),
            has_waited: true,
        }),
        contender: None,
    };
    check("revision-3/call", vec![("write", call)]);
}

#[test]
fn the_answer_of_revision_4_keeps_its_bytes() {
    let answer = Request::Answer {
        reader: reader(Start::Earliest),
        token: TOKEN,
        nack: Some(Nack::AwaitSpace("full".into())),
    };
    check("revision-4/request", vec![("await-space", answer)]);
}

#[test]
fn the_figures_of_revision_3_keep_their_bytes() {
    let mut full = status();
    full.full_thousandths = Some(1);
    let group = &mut full.topics[0].groups[0];
    (group.oldest_due_ms, group.finished_jobs) = (2, 3);
    (group.failed_attempts, group.dead_letters) = (4, 5);
    check(
        "revision-3/status/request",
        vec![("status", Request::Status)],
    );
    check(
        "revision-3/status/reply",
        vec![("status", Reply::Status(full))],
    );
}

#[test]
fn a_receipt_of_version_1_is_read_and_written() {
    let appended = Appended {
        partition: 1,
        first: Offset(2),
        end: Offset(3),
        writer: WrittenBy::Writer(Uuid([4; 16])),
    };
    let intent = Intent::Write(vec![Sent {
        instance: 5,
        partitions: 6,
        unkeyed: 0,
        appended: vec![appended],
    }]);
    assert_eq!(receipt::write(7, &intent), RECEIPT);
    assert_eq!(receipt::parse(7, RECEIPT).unwrap(), Some(intent));
    assert_eq!(receipt::parse(8, RECEIPT).unwrap(), None);
    for torn in 0..RECEIPT.len() {
        assert_eq!(receipt::parse(7, &RECEIPT[..torn]).unwrap(), None);
    }
    let later = receipt::seal(7, |out| 2_u32.put(out));
    assert_eq!(
        receipt::parse(7, &later).unwrap_err().kind(),
        ErrorKind::Unsupported
    );
}

#[test]
fn the_largest_receipt_fits_its_place() {
    let appended = Appended {
        partition: i32::MAX,
        first: Offset::MAX,
        end: Offset::MAX,
        writer: WrittenBy::Writer(Uuid::ZERO),
    };
    let sent = Sent {
        instance: 1 << 63,
        partitions: u32::MAX,
        unkeyed: i32::MAX,
        appended: vec![appended; write().sends[0].1.len()],
    };
    let bytes = receipt::write(1 << 63, &Intent::Write(vec![sent]));
    assert!(bytes.len() as u64 <= receipt::bytes_for(&Request::Write(write())));
    let bytes = receipt::write(
        1 << 63,
        &Intent::DeleteTopic {
            log_id: 1 << 63,
            below: Some(Offset::MAX),
        },
    );
    assert!(
        bytes.len() as u64
            <= receipt::bytes_for(&Request::DeleteTopic {
                topic: "jobs".into()
            })
    );
}

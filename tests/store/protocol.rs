//! Clients and owners that do not keep to the protocol.

use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::atomic::{AtomicU8, Ordering::SeqCst};
use std::time::Duration;

use klog::TopicKind::Table;
use klog::unstable::format::varint::write_varlong;
use klog::{ErrorKind, Store};

use crate::setup::*;

fn frame(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_le_bytes(), body].concat()
}

fn next_frame(mut stream: &UnixStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut body = vec![0; u32::from_le_bytes(length) as usize];
    stream.read_exact(&mut body).unwrap();
    body
}

/// The bodies of requests with the number 1.
const STATUS: [u8; 2] = [2, 54];
const fn negotiate(revision: u8) -> [u8; 3] {
    [2, 30, 2 * revision]
}

/// Connects, and is ready for any request.
fn connect(dir: &Path) -> UnixStream {
    let mut stream = say_hello(dir, 1);
    stream.write_all(&frame(&negotiate(4))).unwrap();
    assert_eq!(next_frame(&stream), [0, 2, 0, 20, 8]);
    stream
}

/// Connects and says hello, as a session of its own.
fn say_hello(dir: &Path, version: u8) -> UnixStream {
    static SESSIONS: AtomicU8 = AtomicU8::new(1);
    let session = SESSIONS.fetch_add(1, SeqCst);
    let mut stream = UnixStream::connect(dir.join("klog.socket")).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_mins(1)))
        .unwrap();
    assert_eq!(next_frame(&stream)[0], 2);
    stream
        .write_all(&frame(&[2 * version, 0x80, session, 0, 0]))
        .unwrap();
    stream
}

#[test]
fn bad_requests_are_refused_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    store.topic("table", Table).unwrap();
    let reply = |bytes: &[u8]| {
        let mut stream = connect(dir.path());
        stream.write_all(bytes).unwrap();
        String::from_utf8_lossy(&next_frame(&stream)).into_owned()
    };
    // A million records of four bytes each would take 88 MB.
    let inflating = [
        &b"\x02\x02\x02\x0atable\x80\x89\x7a"[..],
        &vec![0; 4_000_002],
    ]
    .concat();
    for body in [
        &[][..],
        &[2, 126],
        &[2, 54, 0],
        &[2, 4, 0xfe, 0xff, 0xff, 0xff, 0x0f],
        &inflating,
    ] {
        assert!(reply(&frame(body)).contains("malformed or unknown request"));
    }
    assert!(reply(&[0xff; 5]).contains("oversized request"));
    let refusal = next_frame(&say_hello(dir.path(), 2));
    assert!(String::from_utf8_lossy(&refusal).contains("unknown hello"));
    assert!(reply(&frame(&STATUS)).contains("table"));
}

#[test]
#[cfg(target_os = "linux")]
fn a_reply_that_cannot_be_sent_ends_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let _store = Store::open(&dir).unwrap();
    let mut stream = connect(dir.path());
    stream.shutdown(std::net::Shutdown::Read).unwrap();
    stream.write_all(&frame(&STATUS)).unwrap();
    // An empty write gives the owner nothing to wake up for.
    eventually(|| stream.write(&[]).is_err());
}

#[test]
fn an_owner_of_another_version_fails_the_open() {
    let dir = tempfile::tempdir().unwrap();
    let listener = UnixListener::bind(dir.path().join("klog.socket")).unwrap();
    std::thread::scope(|threads| {
        threads.spawn(|| {
            listener
                .accept()
                .unwrap()
                .0
                .write_all(&frame(&[4, 1, 2]))
                .unwrap();
        });
        fails(
            Store::open(&dir),
            ErrorKind::Unsupported,
            "speaks protocol 2",
        );
    });
}

#[test]
fn an_owner_of_another_revision_is_named() {
    let invalid_argument = 2 * u8::try_from(ErrorKind::InvalidArgument.status()).unwrap();
    let replies = [
        &[0, 2, 0, 20, 6][..],
        &[0, 2, 0, 20, 10],
        &[0, 2, 2, invalid_argument, 0, 0, 0, 0, 0, 0, 0],
    ];
    for reply in replies {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("klog.socket")).unwrap();
        // Protocol 1 and process 21.
        let mut greeting = vec![2, 42];
        write_varlong(&mut greeting, dir.path().metadata().unwrap().ino() as i64);
        greeting.push(0);
        std::thread::scope(|threads| {
            threads.spawn(|| {
                let (mut stream, _) = listener.accept().unwrap();
                stream.write_all(&frame(&greeting)).unwrap();
                next_frame(&stream);
                assert_eq!(next_frame(&stream), negotiate(4));
                stream.write_all(&frame(reply)).unwrap();
            });
            fails(
                Store::open(&dir),
                ErrorKind::Unsupported,
                "stop process 21,",
            );
        });
    }
}

#[test]
fn a_client_of_another_revision_is_refused_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let table = store.topic("t", Table).unwrap();
    let delete_topic = b"\x02\x14\x02t";
    for first in [&negotiate(3)[..], &negotiate(5), delete_topic] {
        let mut stream = say_hello(dir.path(), 1);
        let requests = [frame(first), frame(delete_topic)].concat();
        stream.write_all(&requests).unwrap();
        let reply = next_frame(&stream);
        assert_eq!(i32::from(reply[3]), 2 * ErrorKind::Unsupported.status());
        let advice = format!("stop process {},", std::process::id());
        assert!(String::from_utf8_lossy(&reply).contains(&advice));
        // Goodbye.
        assert_eq!(next_frame(&stream), [4]);
    }
    table.send("k", "v").unwrap();
    let mut stream = connect(dir.path());
    stream.write_all(&frame(delete_topic)).unwrap();
    next_frame(&stream);
    assert!(table.send("k", "v").is_err());
}

#[test]
#[cfg(target_os = "linux")]
fn stopped_and_vanished_clients_stall_nobody_and_take_bounded_resources() {
    let dir = tempfile::tempdir().unwrap();
    let (owner, store) = (owner_of(dir.path()), Store::open(&dir).unwrap());
    let (table, process) = (
        store.topic("t", Table).unwrap(),
        crate::support::asleep::in_proc(&owner_id(&store).to_string()),
    );
    table.send("k", vec![0; 1_000_000]).unwrap();
    let descriptors = || std::fs::read_dir(format!("{process}/fd")).unwrap().count();
    let (before, mut stopped) = (descriptors(), Vec::new());
    // Together they ask for 16 GB that they never read, and leave 750 MB of requests incomplete.
    let incomplete = [&31_000_000_u32.to_le_bytes()[..], &vec![0; 30_000_000]].concat();
    for bytes in [&frame(b"\x02\x04\x02t\x02k").repeat(2000); 8]
        .into_iter()
        .chain([&incomplete; 25])
    {
        let mut stream = connect(dir.path());
        // The owner stops reading a client that takes no replies, so with a small buffer not all its requests can be written.
        stream.set_nonblocking(bytes != &incomplete).unwrap();
        let _ = stream.write_all(bytes);
        stopped.push(stream);
        table.send("other", "1").unwrap();
    }
    let status = std::fs::read_to_string(format!("{process}/status")).unwrap();
    let field = |name| {
        status
            .lines()
            .find_map(|line| {
                line.strip_prefix(name)?
                    .split_whitespace()
                    .next()?
                    .parse::<u64>()
                    .ok()
            })
            .unwrap()
    };
    assert!(
        field("VmHWM:") < 600_000 && field("Threads:") <= 40,
        "{status}"
    );
    drop(stopped);
    eventually(|| descriptors() <= before + 2);
    store.close().unwrap();
    owner.end();
}

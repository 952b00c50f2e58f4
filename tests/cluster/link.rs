//! A link to the broker that is missing or stalls.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use crate::harness::wait_until;
use crate::site::{Site, noise};

/// Forwards connections. Each stalls once it has carried `limit` bytes in one direction, until that is raised.
fn forward(from: &str, to: String, limit: Arc<AtomicUsize>) {
    let listener = TcpListener::bind(from).unwrap();
    let pipe = move |source: &TcpStream, sink: &TcpStream| {
        let (mut source, mut sink) = (source.try_clone().unwrap(), sink.try_clone().unwrap());
        let (limit, mut buffer, mut carried) = (Arc::clone(&limit), [0; 4096], 0);
        std::thread::spawn(move || {
            while let Ok(len @ 1..) = source.read(&mut buffer)
                && sink.write_all(&buffer[..len]).is_ok()
            {
                carried += len;
                while carried >= limit.load(SeqCst) {
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
            let _ = sink.shutdown(Shutdown::Both);
        });
    };
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            if let Ok(far) = TcpStream::connect(&to) {
                pipe(&near, &far);
                pipe(&far, &near);
            }
        }
    });
}

/// One test, because the broker advertises one such address.
#[test]
fn a_missing_or_slow_link_is_named_and_a_signal_ends_the_transaction() {
    let site = Site::new();
    let [listener, advertised] = site.far_addresses();
    site.kafka("create distant 1");
    site.expect(
        &format!("pull e distant --bootstrap-server {listener} --timeout 2s"),
        1,
        &format!("advertises the broker {advertised}, which is unreachable"),
    );

    let limit = Arc::new(AtomicUsize::new(60_000));
    forward(&advertised, listener, Arc::clone(&limit));
    let far = format!("--bootstrap-server {advertised}");
    let options = "--create --progress-topic distant.log";
    site.append("large", "distant-0", &noise(1, 200_000));
    let mut pusher = site.spawn(&format!("push large {far} {options} --timeout 2s --follow"));
    site.wait_for_error(
        &mut pusher,
        "acknowledged no record for 2s. If the link is slow, raise --timeout",
    );
    drop(pusher);

    for (name, signal, number) in [("termed", "TERM", 15), ("inted", "INT", 2)] {
        let partition = format!("{name}-0");
        let values: Vec<_> = (0..100).map(|seed| noise(seed, 2000)).collect();
        site.append(name, &partition, &values.join(" "));
        site.kafka(&format!("create {name} 1"));
        limit.store(60_000, SeqCst);
        // The transaction would outlast the test's wait.
        let mut pusher = site.spawn(&format!(
            "push {name} {far} {options}.{name} --follow -X batch.size=10000 -X transaction.timeout.ms=600000"
        ));
        wait_until(|| {
            !site
                .consume(&format!("{partition} read_uncommitted"))
                .is_empty()
        });
        pusher.signal(signal);
        limit.store(usize::MAX, SeqCst);
        assert_eq!(pusher.wait().signal(), Some(number), "{}", site.errors());
        site.kafka(&format!("put {partition} k later"));
        wait_until(|| {
            site.consume(&format!("{partition} read_committed"))
                .ends_with("later")
        });
    }
}

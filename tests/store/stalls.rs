//! A time limit leaves out the time in which the owner could not answer.

use std::sync::Mutex;
use std::time::Duration;

use klog::CancelToken;
use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{Message, SubscribeOptions};

use crate::setup::*;

fn limited_to(ms: u64) -> SubscribeOptions {
    let mut options = retries(1, 0);
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_millis(ms));
    options
}

#[test]
fn a_stalled_sync_of_another_call_ends_no_time_limit() {
    for kind in [Queue, Table, History, Ring] {
        for stall_ms in [7000, 70_000] {
            let sim = Sim::new();
            let owner = sim.start_with(limited(8 << 20));
            let client = sim.start();
            let other = owner.store().topic("other", kind).unwrap();
            let queue = client.store().topic("q", Queue).unwrap();
            send(&queue, "a1 a2 b");
            let member = worker(&queue, &limited_to(4000));
            let running = drain(&member);
            assert_eq!(texts(&running), "a1 b");
            let stalled = [|| other.send("k", "v").unwrap()];
            sim.gate.hold(stalled, || sim.clock.advance(stall_ms));
            sim.clock.advance(3800);
            assert_eq!(drain(&member), []);
            client.store().ack(running[0].token, NOW).unwrap();
            // The clock runs again, so the other job is found to hang.
            sim.clock.advance(100);
            assert_eq!(texts(&drain(&member)), "a2");
            assert_eq!(texts(&read(&queue.dead_letters("w"))), "b");
        }
    }
}

#[test]
fn a_stalled_declaration_ends_no_time_limit() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a");
    let member = worker(&queue, &limited_to(4000));
    let job = member.receive(NOW).unwrap();
    sim.gate.stall_next_change(&sim.clock, 7000);
    process.store().topic("tenant", History).unwrap();
    process.store().ack(job.token, NOW).unwrap();
}

#[test]
fn a_time_limit_passes_on_a_disk_that_is_always_slow() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    let other = process.store().topic("other", History).unwrap();
    send(&queue, "a");
    let member = worker(&queue, &limited_to(4000));
    member.receive(NOW).unwrap();
    for _ in 0..40 {
        assert_eq!(
            (drain(&member), group_status(process.store()).dead),
            (vec![], 0)
        );
        sim.gate.stall_next_change(&sim.clock, 300);
        other.send("k", "v").unwrap();
    }
    assert_eq!(
        (drain(&member), group_status(process.store()).dead),
        (vec![], 1)
    );
}

#[test]
fn a_handler_keeps_its_job_and_its_worker_while_the_owner_is_suspended() {
    let dir = tempfile::tempdir().unwrap();
    let owner = owner_of(dir.path());
    let store = klog::Store::open(dir.path()).unwrap();
    let (queue, results) = (
        store.topic("q", Queue).unwrap(),
        store.topic("results", Table).unwrap(),
    );
    send(&queue, "a1 a2");
    let mut options = limited_to(3000);
    options.stop_at_end = true;
    let (runs, process) = (Mutex::new(Vec::new()), owner_id(&store));
    let worked = queue.work("w", 2, &options, &CancelToken::default(), |job| {
        runs.lock().unwrap().push(job.offset.0);
        if job.offset.0 == 0 {
            signal(process, "STOP");
            // Longer than the time limit and the replacement of a worker.
            std::thread::sleep(Duration::from_millis(4500));
            signal(process, "CONT");
        }
        results.send_all(vec![Message::new("k", "v")], &soon())?;
        Ok(())
    });
    worked.unwrap();
    assert_eq!(runs.into_inner().unwrap(), [0, 1]);
    assert_eq!(group_status(&store).dead, 0);
    store.close().unwrap();
    owner.end();
}

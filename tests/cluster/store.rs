//! `klog push` from a store.

use klog::Store;

use crate::site::Site;
use crate::support::jobs;

#[test]
fn a_push_follows_a_store_through_its_owners_and_skips_no_unfinished_job() {
    let site = Site::new();
    let mut owner = Store::open(site.path("d")).unwrap();
    let _worker = jobs::half_done(&owner, "chores");
    let pushed = site.run("push d -b --create --groups");
    assert!(!pushed.contains("__consumer_offsets"), "{pushed}");
    site.assert_committed("chores-0", "v0 v1 v2 v3 v4 v5 v6");
    assert_eq!(
        site.consume("chores-0 read_committed mail resume"),
        "v2 v3 v4 v5 v6"
    );

    let mut follower = site.spawn("push d chores -b --follow --local-group uplink");
    for end in 8..11 {
        let successor = Store::open(site.path("d")).unwrap();
        std::mem::replace(&mut owner, successor).close().unwrap();
        owner.named("chores").send("k", "new").unwrap();
        site.wait_for(
            &mut follower,
            "groups d --group uplink --json",
            &format!("\"current_offset\":{end},"),
        );
    }
    site.assert_committed("chores-0", "v0 v1 v2 v3 v4 v5 v6 new new new");
}

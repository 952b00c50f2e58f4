//! A store of which another program has removed files, and one that was copied only in part.

use std::fs;
use std::path::PathBuf;

use klog::store::StoreOptions;
use klog::{Patience, Store};

use crate::store::Site;

const MANIFEST: &str = "d/samples-0/09223372036854775807.timeindex.deleted";

/// A closed store with the backup `b`, and the segments of `samples-0`.
fn backed_up() -> (Site, Vec<PathBuf>) {
    let (site, store) = Site::new();
    for key in 0..40 {
        store
            .named("samples")
            .send(key.to_string(), [0; 1000])
            .unwrap();
    }
    store.close().unwrap();
    site.feed("copy d b", "", 0, "");
    let files = fs::read_dir(site.path("d/samples-0")).unwrap();
    let mut segments: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    segments.retain(|path| path.extension().is_some_and(|end| end == "log"));
    segments.sort();
    assert!(segments.len() > 2);
    (site, segments)
}

fn warnings_at_open(site: &Site) -> String {
    static WARNINGS: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::new(Vec::new());
    let mut options = StoreOptions::default();
    options.on_warning = Some(|text| WARNINGS.lock().push(text.to_owned()));
    Store::open_with(site.path("d"), &options, &Patience::ENDLESS)
        .unwrap()
        .close()
        .unwrap();
    let own = site
        .path("")
        .file_name()
        .unwrap()
        .to_string_lossy()
        .into_owned();
    WARNINGS
        .lock()
        .extract_if(.., |text| text.contains(&own))
        .collect()
}

#[test]
fn a_loss_is_reported_until_a_repair_and_kept_out_of_the_backup_until_it_is_forced() {
    for place in [0, 1, usize::MAX] {
        let (site, segments) = backed_up();
        fs::remove_file(&segments[place.min(segments.len() - 1)]).unwrap();
        for _ in 0..2 {
            site.feed(
                "status d",
                "",
                // Without its oldest segment the topic still works.
                i32::from(place > 0),
                "attention: samples-0: it has lost",
            );
            let advice = site.feed("verify d", "", 1, "`klog repair`, which accepts the loss");
            assert!(!advice.contains("replica"), "{advice}");
            site.feed("copy d b", "", 1, "To restore from it, run `klog copy");
            assert!(warnings_at_open(&site).contains("samples-0: it has lost"));
        }
        site.feed("repair d --apply", "", 0, "");
        assert_eq!(warnings_at_open(&site), "");
        assert!(!site.feed("status d", "", 0, "").contains("has lost"));
        site.feed("copy d b", "", 1, "--force");
        for line in ["copy d b --force", "copy d b", "verify d", "verify b"] {
            site.feed(line, "", 0, "");
        }
    }
}

#[test]
fn a_segment_can_be_put_back_unless_its_topic_was_served_without_it() {
    let (site, segments) = backed_up();
    for (place, is_started, code) in [(1, false, 0), (1, true, 0), (0, false, 0), (0, true, 1)] {
        fs::rename(&segments[place], site.path("aside")).unwrap();
        if is_started {
            site.open();
        }
        fs::rename(site.path("aside"), &segments[place]).unwrap();
        site.feed("copy d b", "", code, "");
    }
    site.run("repair d --apply", "");
    site.feed("copy d b --force", "", 0, "");
    fs::remove_file(&segments[1]).unwrap();
    site.feed("copy d b", "", 1, "a segment that the source has lost");
}

#[test]
fn an_open_adopts_neither_an_emptied_segment_nor_a_loss_under_an_earlier_release() {
    for is_emptied in [false, true] {
        let (site, segments) = backed_up();
        if is_emptied {
            fs::write(&segments[0], "").unwrap();
        } else {
            fs::remove_file(site.path(MANIFEST)).unwrap();
            fs::remove_file(&segments[0]).unwrap();
        }
        assert!(warnings_at_open(&site).contains("has lost"));
        site.feed("copy d b", "", 1, "a segment that the source has lost");
    }
}

#[test]
fn a_clean_up_by_age_does_not_hide_itself() {
    let (site, _) = backed_up();
    let manifest = fs::File::open(site.path(MANIFEST)).unwrap();
    manifest.set_modified(std::time::UNIX_EPOCH).unwrap();
    site.open();
    assert!(manifest.metadata().unwrap().modified().unwrap() > std::time::UNIX_EPOCH);
    fs::remove_file(site.path("d/samples-0/klog.properties")).unwrap();
    site.feed("copy d b", "", 1, "has lost its klog.properties");
    site.feed("config d samples --kind ring", "", 0, "");
    site.feed("copy d b", "", 1, "has lost its klog.properties");
}

#[test]
fn without_a_manifest_only_a_leftover_index_shows_a_loss() {
    let (site, segments) = backed_up();
    fs::remove_file(site.path(MANIFEST)).unwrap();
    fs::remove_file(&segments[0]).unwrap();
    site.feed("copy d b", "", 1, "a segment that the source has lost");
    // As in the middle of a broker's deletion.
    fs::write(segments[0].with_extension("log.deleted"), "").unwrap();
    site.feed("copy d b", "", 0, "");
}

#[test]
fn a_partial_backup_has_no_owner_until_it_is_accepted() {
    let (site, _) = backed_up();
    fs::write(
        site.path("d/klog.incomplete"),
        include_bytes!("../data/klog-v1.incomplete"),
    )
    .unwrap();
    let refused = Store::open(site.path("d")).unwrap_err();
    assert_eq!(refused.kind(), klog::ErrorKind::CorruptState);
    assert!(refused.message().contains("an incomplete copy: orders-0"));
    let append = "append d samples-0 --template=%v";
    site.feed(append, "v\n", 1, "an incomplete copy: orders-0");
    site.run("cat d samples-0", "");
    site.feed(
        "status d --json",
        "",
        0,
        r#""attention":["the directory is an incomplete copy"#,
    );
    fs::remove_file(site.path("d/klog.incomplete")).unwrap();
    site.feed(append, "v\n", 0, "");
}

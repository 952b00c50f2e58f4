//! The files that klog adds to a log directory: `klog.properties`, `klog.writers`, `klog.incomplete`, `klog.outdated`, `klog.limit`,
//! `klog.dirs`, `klog.history`, the roll marker, the manifest, `klog.inventory` and the note of a move.
//!
//! A checksum would reject nearly every mutation, so the first byte of an input can ask for a correct one to be appended.

use std::fmt::Write as _;

use klog::unstable::config::{Suspension, parse_properties};
use klog::unstable::format::writer_history::WrittenBy;
use klog::unstable::manager::stored_log_id;
use klog::{ConfigEntry, ConfigSet, ConfigSource, ErrorKind, FileSystem, Log, Offset, SimFs, Uuid};

use super::Choices;
use super::disk::{
    DIR, LOG_DIR, RECORDS, get, log_of, open, open_dirs, partition, put, put_segment, sealed,
    try_open, unsealed, with_length,
};

/// Flag: append the checksum line to the rest of the input.
const SEAL: u8 = 1;
/// Flag: use the name that `klog.properties` has before a log's first flush.
const PROVISIONAL: u8 = 2;
/// Flag: the rest of the input is a list of writers, not text.
const ENTRIES: u8 = 2;

const PROPERTIES: &[u8] = include_bytes!("../data/klog-v1.properties");
const WRITERS: &[u8] = include_bytes!("../data/klog-v1.writers");
const INCOMPLETE: &[u8] = include_bytes!("../data/klog-v1.incomplete");
const HISTORY: &[u8] = include_bytes!("../data/klog-v1.history");
const OUTDATED: &[u8] = include_bytes!("../data/klog-v1.outdated");
const LIMIT: &[u8] = include_bytes!("../data/klog-v1.limit");
const ROLL_MARKER: &[u8] = include_bytes!("../data/roll-marker-v1");

fn content_of(flags: u8, rest: &[u8]) -> Vec<u8> {
    match flags & SEAL {
        0 => rest.to_vec(),
        _ => sealed(rest),
    }
}

/// The lines of a fixture up to and including `last`.
fn head(fixture: &'static [u8], last: &str) -> &'static str {
    let text = std::str::from_utf8(fixture).unwrap();
    &text[..text.find(last).unwrap() + last.len()]
}

fn overrides(log: &Log) -> Vec<ConfigEntry> {
    let mut entries = log.config().entries();
    entries.retain(|entry| entry.source == ConfigSource::Topic);
    entries
}

/// Input: flags, a value for `klog.retention.groups`, the file.
pub(super) fn log_properties(data: &[u8]) {
    let mut choices = Choices(data);
    let flags = choices.u8();
    let groups = String::from_utf8_lossy(choices.long_bytes());
    let content = content_of(flags, choices.0);
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    let path = format!("{LOG_DIR}/klog.properties");
    put(&disk, &path, &content);
    let parsed = stored_log_id(&disk, LOG_DIR.as_ref());
    if flags & PROVISIONAL != 0 {
        let provisional = format!("{path}.new");
        disk.rename(path.as_ref(), provisional.as_ref()).unwrap();
    }
    let manager = open(&disk);
    let log = log_of(&manager);

    let log_id = match parsed {
        Ok(log_id) => log_id,
        Err(error) => {
            let is_later = error.kind() == ErrorKind::Unsupported && unsealed(&content).is_some();
            assert!(
                is_later || error.kind() == ErrorKind::CorruptState,
                "{error:?}"
            );
            let keys: Vec<_> = overrides(&log).iter().map(ToString::to_string).collect();
            assert_eq!(
                keys,
                [
                    "retention.bytes=-1 DYNAMIC_TOPIC_CONFIG",
                    "retention.ms=-1 DYNAMIC_TOPIC_CONFIG"
                ],
                "an unusable file only keeps the topic from inheriting limits"
            );
            let is_torn = flags & PROVISIONAL != 0 && !is_later;
            assert_eq!(
                log.config().entry("cleanup.policy").unwrap().suspended,
                (!is_torn).then_some(Suspension::Unreadable)
            );
            manager.close().unwrap();
            if flags & PROVISIONAL == 0 {
                assert_eq!(get(&disk, &path), Some(content), "the file is kept");
            }
            return;
        }
    };
    let lines = parse_properties(unsealed(&content).expect("the checksum matches")).unwrap();
    for entry in overrides(&log) {
        let key = format!("override.{}", entry.key);
        let flag = match entry.key {
            "retention.ms" if entry.value == "-1" => "protected.age",
            "retention.bytes" if entry.value == "-1" => "protected.size",
            _ => &key,
        };
        let is_source = |name: &str| name == key || name == flag;
        assert!(lines.iter().any(|line| is_source(&line.key)), "{entry}");
    }
    // No later revision exists, and counting cannot reach this one.
    let is_last = |text: &str| text.parse() == Ok(u64::MAX);
    if lines
        .iter()
        .any(|line| line.key == "config.revision" && is_last(&line.value))
    {
        return;
    }

    // A change rewrites the file, which must then yield the same configuration.
    let mut change = ConfigSet::topic();
    change.set("segment.jitter.ms", "7").unwrap();
    if let Err(error) = change.set("klog.retention.groups", &groups) {
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error:?}");
    }
    let before = overrides(&log);
    if let Err(error) = manager.alter_topic_config("a", &change.topic_overrides().unwrap(), &[]) {
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error:?}");
        assert_eq!(overrides(&log), before, "a rejected change has no effect");
        return;
    }
    // Whether a limit is applied depends on the run.
    let stored = |log: &Log| {
        let mut entries = log.config().entries();
        for entry in &mut entries {
            entry.suspended = None;
        }
        entries
    };
    let changed = stored(&log);
    manager.abandon();
    assert_eq!(stored(&log_of(&open(&disk.after_kill()))), changed);
    assert_eq!(stored_log_id(&disk, LOG_DIR.as_ref()).unwrap(), log_id);
}

pub(super) fn properties_seeds() -> Vec<Vec<u8>> {
    let body = unsealed(PROPERTIES).unwrap();
    let seed = |flags: u8, groups: &str, parts: &[&[u8]]| {
        [vec![flags], with_length(groups.as_bytes()), parts.concat()].concat()
    };
    vec![
        seed(0, "", &[PROPERTIES]),
        seed(SEAL, "mail,audit", &[body]),
        seed(SEAL | PROVISIONAL, "a\\b=c:d #e\tf\ng,\u{e9}\u{1f600}", &[body]),
        seed(PROVISIONAL, "", &[&PROPERTIES[..90]]),
        seed(SEAL, "g", &[head(PROPERTIES, "RvyQ\n").as_bytes()]),
        seed(SEAL, "", &[b"version=2\n"]),
        seed(SEAL, "", &[body, b"tombstones.removed=3@17\n"]),
        seed(SEAL, "", &[body, b"tombstones.removed=3@17,12\nmanager.klog.on.full=refuse\n"]),
        seed(
            SEAL,
            "",
            &[body, b"override.cleanup.policy=compact,delete\noverride.min.cleanable.dirty.ratio=0.25\n"],
        ),
        seed(
            SEAL,
            "g",
            &[body, b"override.klog.retention.groups=\\u00e9,a\\\n  b\noverride.retention.ms : -1\n"],
        ),
    ]
}

/// Input: flags, then the file or a list of writers.
pub(super) fn writer_history(data: &[u8]) {
    let mut choices = Choices(data);
    let flags = choices.u8();
    let mut entries = Vec::new();
    let content = if flags & ENTRIES == 0 {
        content_of(flags, choices.0)
    } else {
        let mut body = head(WRITERS, "version=1\n").to_owned();
        while !choices.is_empty() && body.len() < 12_600 {
            let (start, id) = (
                Offset((choices.u8() % 8).into()),
                Uuid([choices.u8() | 1; 16]),
            );
            writeln!(body, "{start} {id}").unwrap();
            entries.push((start, id));
            // The first of three lines starts a hole, which keeps its writer.
            if matches!(entries[..], [.., (_, a), (_, b), _] if a == id && b == id) {
                entries.remove(entries.len() - 3);
            }
        }
        sealed(body.as_bytes())
    };
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    put(&disk, &format!("{LOG_DIR}/klog.writers"), &content);
    let manager = open(&disk);
    let log = log_of(&manager);
    let writers = || {
        let history = log.writer_history().unwrap();
        (0..10)
            .map(|offset| history.writer_of(Offset(offset)))
            .collect::<Vec<_>>()
    };

    let before = writers();
    for (offset, writer) in (0..).map(Offset).zip(&before) {
        if flags & ENTRIES != 0 {
            let last = entries.iter().rfind(|(start, _)| *start <= offset);
            assert_eq!(
                *writer,
                last.map_or(WrittenBy::Creator, |(_, id)| WrittenBy::Writer(*id))
            );
        } else if unsealed(&content).is_none() {
            assert_eq!(*writer, WrittenBy::Unknown, "a corrupt file proves nothing");
        }
    }

    // The first append rewrites the file with a new writer, and keeps the writers of the existing records.
    assert_eq!(log.append_one(None, Some(b"v")).unwrap(), Offset(RECORDS));
    let after = writers();
    let (old, new) = after.split_at(usize::try_from(RECORDS).unwrap());
    assert!(before.starts_with(old), "{before:?} became {after:?}");
    assert!(matches!(new[0], WrittenBy::Writer(_)) && !before.contains(&new[0]));
    assert!(new.iter().all(|writer| *writer == new[0]), "{after:?}");
}

pub(super) fn writer_seeds() -> Vec<Vec<u8>> {
    let body = unsealed(WRITERS).unwrap();
    vec![
        [&[0], WRITERS].concat(),
        [&[SEAL], body].concat(),
        [
            &[SEAL],
            body,
            b"0 AAAAAAAAAAAAAAAAAAAAAA\n2 AAAAAAAAAAAAAAAAAAAABA\n",
        ]
        .concat(),
        [
            &[SEAL],
            body,
            b"-1 AAAAAAAAAAAAAAAAAAAABA\r\n9223372036854775807 AAAAAAAAAAAAAAAAAAAABQ",
        ]
        .concat(),
        vec![ENTRIES, 1, 10, 5, 20, 2, 30, 2, 40, 7, 50],
    ]
}

/// Input: flags, the file. Whatever it holds, it marks the directory and costs no record.
pub(super) fn incomplete_copy(data: &[u8]) {
    let mut choices = Choices(data);
    let flags = choices.u8();
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    let path = format!("{DIR}/klog.incomplete");
    put(&disk, &path, &content_of(flags, choices.0));
    let says_so = |text: &str| text.contains("incomplete copy");
    let verdict = klog::unstable::inspect::Selection::in_dir(DIR.as_ref(), None)
        .verify(&disk)
        .unwrap();
    assert!(verdict.flaws.iter().any(|flaw| says_so(&flaw.what)));
    assert!(says_so(try_open(&disk, &[DIR]).unwrap_err().message()));
    disk.remove_file(path.as_ref()).unwrap();
    assert_eq!(log_of(&open(&disk)).end_offset(), Offset(RECORDS));
}

pub(super) fn incomplete_seeds() -> Vec<Vec<u8>> {
    let body = unsealed(INCOMPLETE).unwrap();
    vec![[&[0], INCOMPLETE].concat(), [&[SEAL], body].concat()]
}

/// Input: flags, the file. The directory stays a history. A copy into it replaces the file, unless a later release wrote that.
pub(super) fn history_marker(data: &[u8]) {
    let mut choices = Choices(data);
    let flags = choices.u8();
    let content = content_of(flags, choices.0);
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    open(&disk).close().unwrap();
    let path = "/history/klog.history";
    put(&disk, path, &content);
    let (fs, config) = (
        std::sync::Arc::new(disk.clone()) as _,
        ConfigSet::broker().resolve().unwrap(),
    );
    let source = klog::unstable::inspect::Selection::in_dir(DIR.as_ref(), None);
    let copied = source.copy(
        &fs,
        &["/history".into()],
        &config,
        klog::BackupOptions::default(),
    );
    let backup = format!("{}true\n", head(HISTORY, "backup="));
    if unsealed(&content).is_some_and(|body| body != backup.as_bytes()) && content != HISTORY {
        assert_eq!(copied.unwrap_err().kind(), ErrorKind::Unsupported);
        assert_eq!(get(&disk, path), Some(content), "the file is kept");
    } else {
        assert_eq!(copied.unwrap().copied[0].end, Offset(RECORDS));
        assert_eq!(get(&disk, path).unwrap(), HISTORY);
    }
}

pub(super) fn history_seeds() -> Vec<Vec<u8>> {
    let body = unsealed(HISTORY).unwrap();
    vec![
        [&[0], HISTORY].concat(),
        [&[SEAL], body].concat(),
        vec![0],
        b"\x01version=2\n".to_vec(),
    ]
}

/// Input: flags, the file. The log keeps its records, and its future log loses only those from the offset of an intact file on.
pub(super) fn outdated_future(data: &[u8]) {
    let mut choices = Choices(data);
    let flags = choices.u8();
    let content = content_of(flags, choices.0);
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    put_segment(&disk, &format!("/other/a-0.{:032x}-future", 1), 0);
    put(&disk, &format!("{LOG_DIR}/klog.outdated"), &content);
    let manager = open_dirs(&disk, &[DIR, "/other"]);
    assert_eq!(log_of(&manager).end_offset(), Offset(RECORDS));
    manager.close().unwrap();

    let stored = unsealed(&content).and_then(|body| {
        let number = str::from_utf8(body)
            .ok()?
            .strip_prefix(head(OUTDATED, "offset="))?;
        number.strip_suffix('\n')?.parse::<i64>().ok()
    });
    let alone = open_dirs(&disk, &["/other"]);
    let kept = alone.promote_future(&partition()).unwrap().end_offset().0;
    match stored.filter(|offset| (0..RECORDS).contains(offset)) {
        Some(offset) => assert!(kept <= offset),
        None => assert_eq!(kept, RECORDS),
    }
}

pub(super) fn outdated_seeds() -> Vec<Vec<u8>> {
    let first = format!("{}1\n", head(OUTDATED, "offset="));
    vec![
        [&[0], OUTDATED].concat(),
        [&[SEAL], first.as_bytes()].concat(),
    ]
}

/// Input: flags, the file. The log keeps its records, and the directory has a limit only if an intact file states one.
pub(super) fn dir_limit(data: &[u8]) {
    let mut choices = Choices(data);
    let flags = choices.u8();
    let content = content_of(flags, choices.0);
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    let path = format!("{DIR}/klog.limit");
    put(&disk, &path, &content);
    let stored = unsealed(&content).and_then(|body| {
        let number = str::from_utf8(body)
            .ok()?
            .strip_prefix(head(LIMIT, "max.bytes="))?;
        number.strip_suffix('\n')?.parse::<u64>().ok()
    });
    let limit = stored.filter(|bytes| (1..=i64::MAX as u64).contains(bytes));
    if limit.is_some_and(|bytes| bytes < 1 << 20) {
        let refused = try_open(&disk, &[DIR]).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::InvalidConfig);
        assert_eq!(get(&disk, &path), Some(content), "the file is kept");
        return;
    }
    let manager = open(&disk);
    assert_eq!(log_of(&manager).end_offset(), Offset(RECORDS));
    assert_eq!(manager.config().broker.dir_max_bytes, limit);
    manager.close().unwrap();
    assert_eq!(get(&disk, &path), Some(content), "the file is kept");
}

pub(super) fn limit_seeds() -> Vec<Vec<u8>> {
    let sealed = |bytes: u64| format!("\x01{}{bytes}\n", head(LIMIT, "max.bytes=")).into_bytes();
    vec![
        [&[0], LIMIT].concat(),
        sealed(0),
        sealed((1 << 20) - 1),
        sealed(1 << 20),
        sealed(i64::MAX as u64),
        sealed(u64::MAX),
    ]
}

/// Input: flags, the file. The log keeps its records unless the file has a log start offset, and an open neither finds nor forgets a loss.
pub(super) fn manifest(data: &[u8]) {
    use klog::unstable::{Evidence, lost_segments};

    let mut choices = Choices(data);
    let content = content_of(choices.u8(), choices.0);
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 10);
    put(
        &disk,
        &format!("{LOG_DIR}/09223372036854775807.timeindex.deleted"),
        &content,
    );
    let lost = || lost_segments(&disk, LOG_DIR.as_ref(), Evidence::Manifest).unwrap();
    let states_start =
        unsealed(&content).is_some_and(|body| body.windows(6).any(|word| word == b"start "));
    let before = lost();
    assert!(before.is_empty() || unsealed(&content).is_some());
    let segment = format!("{LOG_DIR}/{:020}.log", 10);
    let records = get(&disk, &segment);
    let manager = open(&disk);
    match manager.log(&partition()) {
        Ok(log) => assert!(log.end_offset() == Offset(10 + RECORDS) || states_start),
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::CorruptState);
            assert!(before.iter().any(|lost| !lost.is_accepted));
        }
    }
    manager.close().unwrap();
    assert!(get(&disk, &segment) == records || states_start);
    assert_eq!(lost(), before);
}

pub(super) fn manifest_seeds() -> Vec<Vec<u8>> {
    let files = [
        &include_bytes!("../data/manifest-v1")[..],
        include_bytes!("../data/manifest-v2"),
    ];
    let mut seeds = Vec::new();
    for stored in files {
        seeds.push([&[0], stored].concat());
        seeds.push([&[SEAL], unsealed(stored).unwrap()].concat());
    }
    seeds
}

/// Input: flags, the file. Its directory is served, and an empty one beside it is offline only if the file is intact.
pub(super) fn siblings(data: &[u8]) {
    let mut choices = Choices(data);
    let content = content_of(choices.u8(), choices.0);
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    put(&disk, &format!("{DIR}/klog.dirs"), &content);
    disk.create_dir("/b".as_ref()).unwrap();
    let is_offline = || {
        let manager = open_dirs(&disk, &[DIR, "/b"]);
        assert_eq!(log_of(&manager).end_offset(), Offset(RECORDS));
        let is_offline = manager.dirs()[1].failure.is_some();
        manager.close().unwrap();
        is_offline
    };
    let was_offline = is_offline();
    assert!(!was_offline || unsealed(&content).is_some());
    assert!(was_offline || !is_offline());
}

pub(super) fn siblings_seeds() -> Vec<Vec<u8>> {
    let stored = &include_bytes!("../data/klog-v1.dirs")[..];
    vec![
        [&[0], stored].concat(),
        [&[SEAL], unsealed(stored).unwrap()].concat(),
    ]
}

/// Input: flags, the file. `verify` and `copy` agree on it, a corrupt one is damage, and none counts once an owner has loaded the log.
pub(super) fn inventory(data: &[u8]) {
    let mut choices = Choices(data);
    let content = content_of(choices.u8(), choices.0);
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    put(&disk, &format!("{DIR}/klog.inventory"), &content);
    let marker = format!("{LOG_DIR}/09223372036854775807.txnindex.deleted");
    put(&disk, &marker, b"");
    let is_reported = || {
        let verdict = klog::unstable::inspect::Selection::in_dir(DIR.as_ref(), None)
            .verify(&disk)
            .unwrap();
        let mut flaws = verdict.flaws.iter();
        flaws.any(|flaw| flaw.mend.contains("deleting klog.inventory"))
    };
    assert!(is_reported() || unsealed(&content).is_some());

    let fs: std::sync::Arc<dyn FileSystem> = std::sync::Arc::new(disk.clone());
    let config = ConfigSet::broker().resolve().unwrap();
    let done = klog::unstable::inspect::Selection::in_dir(DIR.as_ref(), &[])
        .copy(
            &fs,
            &["/copy".into()],
            &config,
            klog::BackupOptions::default(),
        )
        .unwrap();
    let has_failed = |found: &klog::Finding| found.kind == klog::FindingKind::Failed;
    assert_eq!(
        done.findings.iter().any(has_failed),
        is_reported(),
        "{done:?}"
    );

    let manager = open(&disk);
    assert_eq!(log_of(&manager).end_offset(), Offset(RECORDS));
    manager.close().unwrap();
    assert!(!is_reported());
}

pub(super) fn inventory_seeds() -> Vec<Vec<u8>> {
    let stored = &include_bytes!("../data/klog-v1.inventory")[..];
    let body = str::from_utf8(unsealed(stored).unwrap()).unwrap();
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    let segment = get(&disk, &format!("{LOG_DIR}/{:020}.log", 0)).unwrap();
    let (len, crc) = (segment.len(), klog::unstable::format::crc::crc32c(&segment));
    let own = format!("folder a-0\nfile {len} {crc:08x} a-0/{:020}.log\n", 0);
    vec![
        [&[0], stored].concat(),
        [&[SEAL], body.replace("orders", "a").as_bytes()].concat(),
        [
            &[SEAL],
            head(stored, "version=1\n").as_bytes(),
            own.as_bytes(),
        ]
        .concat(),
        [&[SEAL], body.replace("version=1", "version=2").as_bytes()].concat(),
    ]
}

/// Input: flags, the file. The log crashed, and has an offset gap after each segment.
pub(super) fn roll_marker(data: &[u8]) {
    const BASES: [i64; 3] = [0, 10, 20];
    let mut choices = Choices(data);
    let flags = choices.u8();
    let content = content_of(flags, choices.0);
    let disk = SimFs::new();
    for base in BASES {
        put_segment(&disk, LOG_DIR, base);
    }
    let path = format!("{LOG_DIR}/09223372036854775807.index.deleted");
    put(&disk, &path, &content);
    let unsynced_from = match unsealed(&content).map(String::from_utf8_lossy) {
        None => Some(i64::MAX),
        Some(body) => body
            .strip_prefix(head(ROLL_MARKER, "unsynced.from="))
            .and_then(|base| base.trim_end().parse().ok()),
    };
    let manager = open(&disk);

    let Some(unsynced_from) = unsynced_from else {
        let error = manager.log(&partition()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
        assert_eq!(get(&disk, &path), Some(content), "the marker is kept");
        for base in BASES {
            assert!(get(&disk, &format!("{LOG_DIR}/{base:020}.log")).is_some());
        }
        return;
    };
    // The log ends at the first gap that follows an unsynced segment.
    let last = BASES.into_iter().find(|base| *base >= unsynced_from);
    let end = Offset(last.unwrap_or(BASES[2]) + RECORDS);
    assert_eq!(log_of(&manager).end_offset(), end);
    assert_eq!(get(&disk, &path), None, "recovery removes the marker");
    manager.abandon();
    assert_eq!(log_of(&open(&disk.after_kill())).end_offset(), end);
}

pub(super) fn marker_seeds() -> Vec<Vec<u8>> {
    let head = head(ROLL_MARKER, "unsynced.from=");
    let mut seeds = vec![[&[0], ROLL_MARKER].concat()];
    for base in [0, 10, 11, i64::MAX] {
        seeds.push([&[SEAL], format!("{head}{base:020}\n").as_bytes()].concat());
    }
    seeds
}

/// Input: the note. The partition is in two directories, as it is during the last step of a move.
pub(super) fn move_note(data: &[u8]) {
    const COPY: &str = "/other/a-0";
    let disk = SimFs::new();
    for dir in [LOG_DIR, COPY] {
        put_segment(&disk, dir, 0);
    }
    put(
        &disk,
        &format!("{LOG_DIR}.{:032x}-delete/moved-to", 7),
        data,
    );
    let served = |disk: &SimFs| {
        let manager = open_dirs(disk, &[DIR, "/other"]);
        let found = manager.log(&partition());
        let found = found.map(|log| (log.dir().to_path_buf(), log.end_offset()));
        manager.abandon();
        found.map_err(|error| error.kind())
    };

    let first = served(&disk);
    match &first {
        Ok((_, end)) => {
            assert!(data.ends_with(b"\n"), "a torn note was used");
            assert_eq!(*end, Offset(RECORDS));
        }
        Err(kind) => {
            assert_eq!(*kind, ErrorKind::DuplicateLog);
            for dir in [LOG_DIR, COPY] {
                assert!(get(&disk, &format!("{dir}/{:020}.log", 0)).is_some());
            }
        }
    }
    if data == note_seeds()[0] {
        assert_eq!(first, Ok((COPY.into(), Offset(RECORDS))));
    }
    assert_eq!(served(&disk.after_kill()), first);
}

pub(super) fn note_seeds() -> Vec<Vec<u8>> {
    [
        "a-0\n/other/a-0\n",
        "a-0\n/other/a-0",
        "a-0\n/gone/a-0\n",
        "../other/a-0\n/data/a-0\n",
    ]
    .map(Into::into)
    .to_vec()
}

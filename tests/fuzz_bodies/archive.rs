//! The reader of archives: the command's tar decoder, and the checks and the restore behind it.

#[path = "../../src/bin/klog/archive/tar.rs"]
mod encoding;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::unstable::format::crc::crc32c;
use klog::unstable::io::EntryKind;
use klog::unstable::{EntryHeader, EntrySink, Receiver, Restore, Summary};
use klog::{ConfigSet, SimFs};

use super::Choices;
use super::disk::sealed;

const FIXTURE: &[u8] = include_bytes!("../data/archive-v1.tar");
/// Flag: write a correct inventory for the entries, because the stored one would reject nearly every mutation.
const SEAL: u8 = 1;

/// Input: flags, the archive. A restore accepts no more than a check, writes only below its directories, and places all or nothing.
pub(super) fn body(data: &[u8]) {
    let mut choices = Choices(data);
    let archive = match choices.u8() & SEAL {
        0 => choices.0.to_vec(),
        _ => with_inventory(choices.0),
    };
    let dirs = ["/top/a", "/top/b"].map(PathBuf::from);
    let disk = SimFs::new();
    let (checked, restored) = (check(&archive, &dirs), restore(&archive, &disk, &dirs));
    assert!(checked.is_ok() || restored.is_err());
    assert!(restored.is_ok() || archive != FIXTURE);
    for (path, _) in disk.files_below(Path::new("/")) {
        let shown = path.display();
        assert!(dirs.iter().any(|dir| path.starts_with(dir)), "{shown}");
        assert!(restored.is_ok(), "{shown} is left");
        assert!(!path.starts_with(dirs[0].join("klog.restoring")));
    }
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    vec![[&[0], FIXTURE].concat(), [&[SEAL], FIXTURE].concat()]
}

fn check(archive: &[u8], dirs: &[PathBuf]) -> klog::Result<Summary> {
    let mut receiver = Receiver::default();
    encoding::read_entries(archive, &mut |header, content| {
        receiver.add(header, content)
    })?;
    receiver.finish(dirs)
}

fn restore(archive: &[u8], disk: &SimFs, dirs: &[PathBuf]) -> klog::Result<Summary> {
    let mut restore = Restore::new(&(Arc::new(disk.clone()) as _), dirs)?;
    encoding::read_entries(archive, &mut |header, content| restore.add(header, content))?;
    restore.finish(&ConfigSet::broker().resolve()?)
}

/// Encodes the entries of `archive` again, as far as they can be decoded, with an inventory that lists them.
fn with_inventory(archive: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    let mut writer = encoding::TarWriter::new(&mut encoded, Path::new("memory"));
    let mut lines = vec!["# Written by klog: the contents of this backup.\nversion=1\n".to_owned()];
    let _ = encoding::read_entries(archive, &mut |header, content| {
        let mut bytes = Vec::new();
        let _ = content.read_to_end(&mut bytes);
        let path = &header.path;
        if path == "klog.inventory" {
            bytes = sealed(lines.concat().as_bytes());
        }
        lines.push(match header.kind {
            EntryKind::Dir => format!("folder {path}\n"),
            _ => format!("file {} {:08x} {path}\n", bytes.len(), crc32c(&bytes)),
        });
        writer.begin(&EntryHeader {
            len: bytes.len() as u64,
            ..header.clone()
        })?;
        writer.write(&bytes)
    });
    writer.finish().unwrap();
    encoded
}

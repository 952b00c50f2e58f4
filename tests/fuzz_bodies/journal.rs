//! `klog.journal`. The first byte of an input asks for correct checksums, which would otherwise reject nearly every mutation.

use klog::unstable::format::crc::crc32c;
use klog::{Access, ConfigSet, ErrorKind, Manager, ManagerOptions, SimFs};

use super::disk::{DIR, LOG_DIR, get, put, put_segment};

const FIXTURE: &[u8] = include_bytes!("../data/klog-v1.journal");

fn seal(file: &mut [u8]) -> Option<()> {
    let checksum = crc32c(file.get(..28)?);
    file.get_mut(28..32)?
        .copy_from_slice(&checksum.to_be_bytes());
    let mut rest = file.get_mut(512..)?;
    loop {
        let len = u32::from_be_bytes(rest.get(12..16)?.try_into().ok()?) as usize;
        let checksum = crc32c(rest.get(12..len)?);
        rest[8..12].copy_from_slice(&checksum.to_be_bytes());
        rest = rest.get_mut(len.next_multiple_of(8)..)?;
    }
}

/// Whatever the file holds, the directory opens unless it has a later version, and no stored batch changes.
pub(super) fn body(data: &[u8]) {
    let Some((flags, file)) = data.split_first() else {
        return;
    };
    let (disk, mut file) = (SimFs::new(), file.to_vec());
    if flags & 1 != 0 {
        seal(&mut file);
    }
    let (segment, journal) = (
        format!("{LOG_DIR}/{:020}.log", 0),
        format!("{DIR}/klog.journal"),
    );
    put(&disk, &segment, &[]);
    if flags & 2 != 0 {
        put_segment(&disk, LOG_DIR, 0);
    }
    put(&disk, &journal, &file);
    let before = get(&disk, &segment).unwrap();
    klog::unstable::inspect::Selection::in_dir(DIR.as_ref(), None)
        .verify(&disk)
        .unwrap();
    for (access, salvages) in [
        (Access::ReadOnly, false),
        (Access::Own, false),
        (Access::Own, true),
    ] {
        let mut config = ConfigSet::broker();
        if salvages {
            config.set("klog.on.corruption", "salvage").unwrap();
        }
        let opened = Manager::open(ManagerOptions {
            fs: std::sync::Arc::new(disk.clone()),
            access,
            ..ManagerOptions::new(vec![DIR.into()], config.resolve().unwrap().into())
        });
        match opened {
            Ok(_) => assert_eq!(get(&disk, &journal).is_none(), access == Access::Own),
            Err(e) if !salvages && e.message().contains("may lack synced writes") => {
                assert_eq!(get(&disk, &journal).as_ref(), Some(&file));
            }
            Err(e) => assert!(
                e.kind() == ErrorKind::Unsupported || e.message().contains("has version"),
                "{e:?}"
            ),
        }
    }
    assert!(get(&disk, &segment).unwrap().starts_with(&before));
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    (0..4).map(|flags| [&[flags], FIXTURE].concat()).collect()
}

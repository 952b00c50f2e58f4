//! The files of a key index.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::store::{KeyRange, Message, SimMachine, SimProcess, StoreOptions};
use klog::{ManualClock, Offset, Patience, SimFs, TopicKind};

use super::disk::{DIR, NOW, put};

const KEYS: u8 = 40;
const NO_WAIT: &Patience<'_> = &Patience::NONE;

fn start(disk: &SimFs) -> SimProcess {
    let mut machine = SimMachine::new(Arc::new(disk.clone()), Arc::new(ManualClock::new(NOW)), DIR);
    machine.set_index_tail_bytes(1000);
    machine.start(&StoreOptions::default()).unwrap()
}

/// A history with two records for each key, and the one file of its index.
fn with_history() -> (SimFs, PathBuf, Vec<u8>) {
    thread_local!(static DISK: SimFs = {
        let disk = SimFs::new();
        let process = start(&disk);
        let history = process.store().topic("h", TopicKind::History).unwrap();
        let records = (0..2 * KEYS).map(|number| Message::new([number % KEYS], [number]));
        history.send_all(records.collect(), NO_WAIT).unwrap();
        history.get([0], NO_WAIT).unwrap();
        disk
    });
    let disk = DISK.with(SimFs::after_kill);
    let (path, content) = disk
        .files_below(&Path::new(DIR).join("h-0/klog-keys"))
        .remove(0);
    (disk, path, content)
}

/// Input: a mode, and bytes. They replace the file, or after a position are combined with it by XOR. No answer changes.
pub(super) fn file(data: &[u8]) {
    let (disk, path, mut content) = with_history();
    match data {
        [mode, high, low, changes @ ..] if mode % 4 != 0 => {
            let position = usize::from(u16::from_be_bytes([*high, *low])) % content.len();
            for (byte, change) in content[position..].iter_mut().zip(changes) {
                *byte ^= change;
            }
            if mode % 4 == 3 {
                content.truncate(position + changes.len());
            }
        }
        _ => content = data.get(1..).unwrap_or_default().to_vec(),
    }
    put(&disk, path.to_str().unwrap(), &content);
    let process = start(&disk);
    let history = process.store().named("h");
    let values = |records: klog::Result<Vec<klog::store::Delivery>>| -> Vec<u8> {
        let records = records.unwrap().into_iter();
        records.flat_map(|one| one.message.value.unwrap()).collect()
    };
    assert_eq!(
        values(history.read_key([7], Offset::ZERO, 9, NO_WAIT)),
        [7, KEYS + 7]
    );
    let latest = values(history.scan(&KeyRange::default(), 99, NO_WAIT));
    assert_eq!(latest, (KEYS..2 * KEYS).collect::<Vec<_>>());
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 5] = [
        b"\0\0\0\0\0\0\0\0\x01klogkeys\0\0\0\0",
        &[1, 0, 0],
        &[1, 0, 9, 1],
        &[2, 8, 0, 0xff, 0xff],
        &[3, 4, 0],
    ];
    seeds.map(Vec::from).into()
}

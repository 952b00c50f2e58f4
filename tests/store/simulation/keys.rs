//! Compares gets, scans, counts and the reads of one key with sorted maps, and damages the files of the key indexes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog::store::{Delivery, KeyRange};
use klog::unstable::io::OpenMode;
use klog::{FileSystem, Offset, Store};

use super::Run;
use super::model::{Model, Rec};
use super::world::World;
use crate::setup::*;

pub(super) fn recs(records: &[Delivery]) -> Vec<Rec> {
    records.iter().map(Rec::of).collect()
}

impl Model {
    /// The records of each key in the history, with their offsets.
    pub(super) fn events(&self) -> BTreeMap<u8, Vec<(i64, Rec)>> {
        let mut events = BTreeMap::<_, Vec<_>>::new();
        for (_, partition) in self.partitions.iter().filter(|(name, _)| name.0 == "h") {
            for (offset, record) in (0..).zip(&partition.records) {
                if let Some(key) = record.key {
                    events
                        .entry(key)
                        .or_default()
                        .push((offset, record.clone()));
                }
            }
        }
        events
    }
}

impl World {
    fn index_files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let mut files = self.sim.fs.files_below(Path::new(&self.sim.dir));
        files.retain(|(path, _)| path.extension().is_some_and(|suffix| suffix == "keys"));
        // Their names are random.
        files.sort_by_key(|(path, content)| (path.parent().map(Path::to_owned), content.len()));
        files
    }

    /// Looks up the table and the history around `key`. Returns an error that only a fault explains.
    pub(super) fn check_keys(&self, store: &Store, key: u8) -> klog::Result<()> {
        let events = self.model.events();
        let latest_events = events
            .iter()
            .map(|(key, all)| (*key, all[all.len() - 1].1.clone()));
        for (name, latest) in [
            ("t", self.model.table.clone()),
            ("h", latest_events.collect()),
        ] {
            let topic = store.named(name);
            let all: Vec<_> = latest.values().cloned().collect();
            assert_eq!(
                recs(&topic.scan(&KeyRange::default(), 999, NOW)?),
                all,
                "{name}"
            );
            let after = with(|range: &mut KeyRange| range.after = Some(vec![key]));
            let later: Vec<_> = latest
                .range(key + 1..)
                .map(|(_, one)| one.clone())
                .collect();
            assert_eq!(
                recs(&topic.scan(&after, 3, NOW)?),
                later[..later.len().min(3)]
            );
            assert_eq!(topic.count_keys(&after, NOW)?, later.len() as u64);
            let earlier = latest.range(..key).rev().map(|(_, one)| one.clone());
            assert_eq!(
                recs(&topic.scan_reverse(&after, 3, NOW)?),
                earlier.take(3).collect::<Vec<_>>()
            );
            let found = topic.get([key], NOW)?;
            assert_eq!(found.as_ref().map(Rec::of).as_ref(), latest.get(&key));
        }
        let own = events.get(&key).map_or(&[][..], Vec::as_slice);
        for skipped in [0, own.len() / 2] {
            let start = own.get(skipped).map_or(0, |(offset, _)| *offset);
            let history = store.named("h");
            let with_offsets = |read: Vec<Delivery>| -> Vec<_> {
                read.iter()
                    .map(|one| (one.offset.0, Rec::of(one)))
                    .collect()
            };
            let read = history.read_key([key], Offset(start), 999, NOW)?;
            assert_eq!(with_offsets(read), own[skipped..]);
            let kept = own.len() - skipped;
            let before = own
                .get(kept)
                .map_or(Offset::MAX, |(offset, _)| Offset(*offset));
            let mut read = history.read_key_reverse([key], before, 999, NOW)?;
            read.reverse();
            assert_eq!(with_offsets(read), own[..kept]);
        }
        Ok(())
    }
}

impl Run {
    /// Changes a byte of an index file, truncates it or removes it, while its store is open.
    pub(super) fn damage_index(&mut self, at: usize) {
        let files = self.world.index_files();
        if files.is_empty() {
            return;
        }
        let fs = self.world.sim.fs.clone();
        let (path, content) = self.aside.pick(&files);
        let position = self.aside.below(content.len().max(1));
        let file = fs.open(path, OpenMode::ReadWrite).unwrap();
        match (self.aside.below(3), content.get(position)) {
            (0, Some(byte)) => file.write_at(&[!byte], position as u64).unwrap(),
            (1, _) => file.set_len(position as u64).unwrap(),
            _ => fs.remove_file(path).unwrap(),
        }
        self.note("damaged key index", at);
        if self.world.sim.machine.delayed() == 0 {
            let store = self.world.store(at);
            let key = self.aside.below(self.world.shape.keys) as u8;
            self.world.check_keys(&store, key).unwrap();
        }
    }
}

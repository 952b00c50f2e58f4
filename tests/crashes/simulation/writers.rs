//! A second writer inside an append or an atomic write. The offsets that it gets tell the model which one came first.

use klog::{AppendOptions, Manager, WriteBatch};

use super::appends::{builder_of, durability};
use super::model::Entry;
use super::rules::Checked;
use super::script::{Records, Via};
use super::world::{Outcome, World};

impl World {
    pub(super) fn write_beside(
        &mut self,
        log: usize,
        records: Records,
        is_atomic: bool,
    ) -> Checked {
        self.has_written_atomically |= is_atomic;
        let (handle, entries) = (self.log(log)?, self.new_entries(log, records, Via::Builder));
        let write = |manager: &Manager| {
            if !is_atomic {
                let options = AppendOptions {
                    durability: durability(true),
                    ..AppendOptions::default()
                };
                return handle.append(&mut builder_of(&entries)?, &options);
            }
            let mut batch = WriteBatch::new();
            *batch.append(&handle) = builder_of(&entries)?;
            manager.write(&mut batch).map(|()| batch.result(0).unwrap())
        };
        let inner_count = self.running.inner_count;
        match self.owner_write(self.request(&[(log, &entries)]), write, |world, e| {
            world.explains_corruption(Some(log), e)
        })? {
            Outcome::Done(done) => {
                let entries = self.place(entries, done.first_offset.0);
                self.running
                    .later_appends
                    .insert((log, done.first_offset.0), entries);
                self.add_later_appends(log);
            }
            Outcome::Refused(_) if self.running.inner_count > inner_count => {
                self.note_rollback(log, &entries);
            }
            Outcome::Refused(_) => {}
            Outcome::Unknown => self.doubts[log].appended = entries,
        }
        Ok(())
    }

    /// Moves the entries of an append to `base`, because another writer may have come first.
    pub(super) fn place(&mut self, mut entries: Vec<Entry>, base: i64) -> Vec<Entry> {
        for (offset, entry) in (base..).zip(&mut entries) {
            let (_, sent_to, _) = self.sent.get_mut(&entry.id).unwrap();
            entry.batch += offset - std::mem::replace(sent_to, offset);
        }
        entries
    }

    /// Adds the appends of the second writer that continue the model. Returns whether there were any.
    pub(super) fn add_later_appends(&mut self, log: usize) -> bool {
        let model = self.logs[log].as_mut().unwrap();
        let end = model.end;
        while let Some(entries) = self.running.later_appends.remove(&(log, model.end)) {
            model.append(&entries);
            model.set_durable_below(model.end);
        }
        model.end > end
    }
}

//! The sections about clients: open transactions and consumer lag.

use std::collections::BTreeMap;
use std::sync::Arc;

use klog::unstable::inspect::{OpenTransaction, Selection, open_transactions};
use klog::{GroupOffset, Log, Offset, ProducerId, Resolved, Result, TimestampMs, TopicPartition};

use super::gather::ROWS_MAX;
use super::html::{Table, cell, section};
use crate::output::units;
use crate::read::transactions;
use crate::{memory, select};

#[derive(Default)]
pub(crate) struct Clients {
    log_ends: BTreeMap<TopicPartition, Offset>,
    /// The transactions that have been idle longest.
    open: Vec<(TopicPartition, OpenTransaction)>,
    open_count: usize,
    ids: BTreeMap<ProducerId, String>,
    /// The largest lag first.
    positions: Vec<GroupOffset>,
    positions_error: Option<klog::Error>,
}

impl Clients {
    pub(crate) fn add(&mut self, log: &Log) {
        self.log_ends
            .insert(log.partition().clone(), log.end_offset());
        let mut open = open_transactions(log);
        self.open_count += open.len();
        open.sort_unstable_by_key(|open| (open.last_write, open.first_offset));
        self.open.extend(
            open.into_iter()
                .take(ROWS_MAX)
                .map(|open| (log.partition().clone(), open)),
        );
        self.open.sort_by_key(|(_, open)| open.last_write);
        self.open.truncate(ROWS_MAX);
    }

    /// Looks up what Kafka's internal topics hold about the logs that were added.
    pub(crate) fn read_internal_topics(
        &mut self,
        selection: &Selection,
        config: &Arc<Resolved>,
    ) -> Result<()> {
        let producers = self.open.iter().map(|(_, open)| open.producer_id).collect();
        self.ids = transactions::ids_of(&selection.dirs, config, &producers)?;
        let logs = select::offsets_logs(&selection.dirs)?;
        if logs.is_empty() {
            return Ok(());
        }
        memory::allow_logs(&selection.dirs, &logs);
        let mut with_offsets = selection.clone();
        if !selection.only.is_empty() {
            with_offsets.only.extend(logs);
        }
        match with_offsets.preview(&memory::files(), config, TimestampMs(0), |manager| {
            manager.group_offsets(None)
        }) {
            Ok((positions, _)) => self.positions = positions,
            Err(e) => self.positions_error = Some(e),
        }
        self.positions.retain(|position| {
            selection.only.is_empty() || selection.only.binary_search(&position.partition).is_ok()
        });
        self.positions
            .sort_by_key(|position| std::cmp::Reverse(position.lag()));
        Ok(())
    }

    /// The sections that have content.
    pub(crate) fn sections(&self, now: TimestampMs) -> String {
        self.transactions(now) + &self.lag()
    }

    fn lag(&self) -> String {
        let mut table = Table::new(&[
            ("Group", "t"),
            ("Log", "t"),
            ("Position", "n"),
            ("Lag", "n"),
            ("Last commit", "n"),
        ]);
        match &self.positions_error {
            Some(error) => table.rest(&format!("The positions cannot be read: {error}")),
            None if self.positions.is_empty() => return String::new(),
            None => {}
        }
        for position in self.positions.iter().take(ROWS_MAX) {
            table.row(&[
                cell(&position.group),
                cell(position.partition.to_string()),
                units::signed(position.offset.0),
                position
                    .lag()
                    .map_or_else(|| "unknown".to_owned(), units::signed),
                units::time(position.commit_time.0),
            ]);
        }
        let text = "Lag is counted in offsets. It is known where this directory holds both the position and the log.";
        section("lag", "Consumer lag", text, table, self.positions.len())
    }

    fn transactions(&self, now: TimestampMs) -> String {
        if self.open.is_empty() {
            return String::new();
        }
        let mut table = Table::new(&[
            ("Log", "t"),
            ("Transactional id", "t"),
            ("Producer", "n"),
            ("First offset", "n"),
            ("Offsets held back", "n"),
            ("Idle for", "n"),
        ]);
        for (partition, open) in &self.open {
            table.row(&[
                cell(partition.to_string()),
                cell(
                    self.ids
                        .get(&open.producer_id)
                        .map_or("unknown", String::as_str),
                ),
                open.producer_id.to_string(),
                units::signed(open.first_offset.0),
                units::signed(self.log_ends[partition] - open.first_offset),
                units::duration(open.age_ms(now).try_into().unwrap_or(0)),
            ]);
        }
        let text = "An open transaction blocks <code>read_committed</code> consumers and compaction. \
                    <code>klog transactions DIR --hanging</code> prints the command that aborts it.";
        section(
            "transactions",
            "Open transactions",
            text,
            table,
            self.open_count,
        )
    }
}

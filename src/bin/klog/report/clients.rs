//! The sections about clients: open transactions and consumer lag.

use std::collections::BTreeMap;
use std::path::PathBuf;

use klog::config::Resolved;
use klog::error::Result;
use klog::inspect::{OpenTransaction, open_transactions};
use klog::log::Log;
use klog::types::{Offset, ProducerId, TimestampMs, TopicPartition};

use super::gather::ROWS_MAX;
use super::html::{Table, cell};
use crate::{transactions, units};

#[derive(Default)]
pub(crate) struct Clients {
    log_ends: BTreeMap<TopicPartition, Offset>,
    /// The transactions that have been idle longest.
    open: Vec<(TopicPartition, OpenTransaction)>,
    open_count: usize,
    ids: BTreeMap<ProducerId, String>,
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
        dirs: &[PathBuf],
        config: &Resolved,
    ) -> Result<()> {
        let producers = self.open.iter().map(|(_, open)| open.producer_id).collect();
        self.ids = transactions::ids_of(dirs, config, &producers)?;
        Ok(())
    }

    /// The sections that have content.
    pub(crate) fn sections(&self, now: TimestampMs) -> String {
        self.transactions(now)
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

fn section(id: &str, title: &str, text: &str, mut table: Table, rows: usize) -> String {
    if rows > ROWS_MAX {
        table.rest(&format!("and {} more", rows - ROWS_MAX));
    }
    format!(
        "<section id=\"{id}\"><h2>{title}</h2>\n<p>{text}</p>\n{}</section>\n",
        table.end()
    )
}

//! Reads of stored batches, into a buffer or as a view. They are decoded as Kafka's consumer decodes a fetch response.

use std::collections::BTreeSet;

use klog::unstable::format::batch::{Batch, BatchHeader};
use klog::unstable::format::control::{ControlBatch, read_control_batch};
use klog::unstable::format::decoder::RecordDecoder;
use klog::unstable::format::txn_index::AbortedTxn;
use klog::{Error, ErrorKind, Isolation, Log, Offset, ReadOptions};

use super::model::Seen;
use super::reads::{Scan, options_of};
use super::rules::Checked;
use super::script::Fetch;
use super::world::{Outcome, World};

struct Response {
    bytes: Vec<u8>,
    next_offset: Offset,
    aborted: Vec<AbortedTxn>,
}

fn request(
    log: &Log,
    from: Offset,
    options: &ReadOptions,
    is_view: bool,
) -> klog::Result<Response> {
    let (bytes, next_offset, aborted) = if is_view {
        let view = log.view(from, options)?;
        let aborted = match options.isolation {
            Isolation::TxnCommitted => log.aborted_txns(from, view.next_offset())?,
            _ => Vec::new(),
        };
        (view.bytes().to_vec(), view.next_offset(), aborted)
    } else {
        let mut bytes = vec![0; usize::try_from(log.size_bytes()).unwrap() + (1 << 13)];
        let (read, aborted) = log.read_with_aborted(from, &mut bytes, options)?;
        bytes.truncate(read.bytes);
        (bytes, read.next_offset, aborted)
    };
    Ok(Response {
        bytes,
        next_offset,
        aborted,
    })
}

fn decode(mut response: Response, from: i64, isolation: Isolation) -> Scan {
    let mut scan = Scan {
        isolation,
        records: Vec::new(),
        from,
        position: response.next_offset.0,
        is_at_end: response.bytes.is_empty(),
        has_met_corruption: false,
    };
    let (mut decoder, mut aborting) = (RecordDecoder::new(), BTreeSet::new());
    let mut rest = &response.bytes[..];
    while !rest.is_empty() {
        let Some(header) = BatchHeader::parse(rest) else {
            scan.has_met_corruption = true;
            break;
        };
        let (bytes, later) = rest.split_at(header.size_bytes as usize);
        let batch = Batch::new(bytes).unwrap();
        rest = later;
        let begun = |txn: &mut AbortedTxn| txn.first_offset <= header.last_offset;
        aborting.extend(
            response
                .aborted
                .extract_if(.., begun)
                .map(|txn| txn.producer_id),
        );
        if batch.ensure_valid().is_err() || header.magic > 2 {
            scan.has_met_corruption = true;
        } else if header.attributes.is_control() {
            let control = read_control_batch(&batch, &mut decoder).unwrap();
            if matches!(control, ControlBatch::EndTxn(marker, _) if !marker.commit) {
                aborting.remove(&header.producer_id);
            }
        } else if !aborting.contains(&header.producer_id) {
            decoder.begin(&batch).unwrap();
            while let Some(record) = decoder.next(&batch).unwrap() {
                scan.records
                    .extend((record.offset.0 >= from).then(|| Seen::of(record)));
            }
        }
    }
    scan
}

impl World {
    pub(super) fn fetch(&mut self, log: usize, fetch: Fetch) -> Checked {
        let (handle, model) = (self.log(log)?, self.model(log));
        let from = model.start + (model.end - model.start) * fetch.percent / 100;
        let options = ReadOptions {
            max_bytes: fetch.max_bytes,
            isolation: options_of(usize::from(fetch.is_committed)).isolation,
            ..ReadOptions::default()
        };
        let inner_count = self.running.inner_count;
        let is_expected = |world: &Self, e: &Error| match e.kind() {
            ErrorKind::OffsetOutOfRange | ErrorKind::UnknownTopicOrPartition => {
                world.running.inner_count > inner_count || from < handle.start_offset().0
            }
            _ => world.explains_corruption(Some(log), e),
        };
        let request = |_: &_| request(&handle, Offset(from), &options, fetch.is_view);
        let Outcome::Done(response) = self.owner_call(request, is_expected)? else {
            return Ok(());
        };
        let scan = decode(response, from, options.isolation);
        self.check_sent(log, &scan.records)?;
        let is_current = self.running.inner_count == inner_count && self.is_model_exact();
        match &self.logs[log] {
            Some(model) if is_current => scan.check(model),
            _ => Ok(()),
        }
    }
}

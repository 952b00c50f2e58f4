//! Listing the keys of a topic, and reading or awaiting the records of one.

use super::{Store, Topic};
use crate::error::{Error, Result};
use crate::keys::{Direction, KeyRange, Page, PageSize};
use crate::service::Patience;
use crate::store::protocol::{KeysRequest, Reply, Request, unexpected_reply};
use crate::store::{Delivery, Position};
use crate::types::Offset;

/// Joins pages until they have `limit` records or end. `next` returns the page of a size after the records so far.
pub(super) fn collect_pages(
    limit: usize,
    mut next: impl FnMut(Option<&Delivery>, PageSize) -> Result<Page<Delivery>>,
) -> Result<Vec<Delivery>> {
    let mut all = Vec::new();
    loop {
        let page = next(all.last(), page_size(limit - all.len(), usize::MAX)?)?;
        if all.is_empty() {
            all = page.records;
        } else {
            all.extend(page.records);
        }
        if page.is_last || all.len() >= limit {
            return Ok(all);
        }
    }
}

pub(crate) fn page_size(records: usize, bytes: usize) -> Result<PageSize> {
    if records == 0 {
        let text = "the limit is 0; ask for at least 1 record";
        return Err(Error::invalid_argument(text));
    }
    Ok(PageSize { records, bytes })
}

/// The offset at which a read of a key continues after the `last` record so far. A reverse read excludes that offset.
pub(super) fn resume_at(
    start: Offset,
    direction: Direction,
    last: Option<&Delivery>,
) -> Result<Offset> {
    match direction {
        Direction::Forward if start < Offset::ZERO => Err(Error::invalid_argument(format!(
            "the start offset is {start}; use 0 for the first record"
        ))),
        Direction::Reverse if start < Offset::ZERO => Err(Error::invalid_argument(format!(
            "cannot read before the offset {start}; use the largest 64-bit integer to start at the latest record"
        ))),
        Direction::Forward => Ok(last.map_or(start, |last| last.offset.next())),
        Direction::Reverse => Ok(last.map_or(start, |last| last.offset)),
    }
}

impl Store {
    /// Ends a wait of [`Topic::wait_for_key_as`] that has returned WOULD_BLOCK.
    pub(crate) fn end_wait(&self, id: u64) -> Result<()> {
        self.node().end_wait_with_id(id)
    }
}

impl Topic {
    /// Returns what [`Self::get`] would for the first `limit` keys in `range`, in the order of their bytes. It returns fewer only at
    /// the end. To continue, set [`KeyRange::after`] to the last key.
    ///
    /// A scan holds up no writer. It returns once each key that exists throughout it, with a record that was its latest meanwhile.
    ///
    /// ```
    /// use klog::store::KeyRange;
    /// use klog::{Patience, Store, TopicKind};
    ///
    /// # let temporary = tempfile::tempdir().unwrap();
    /// let users = Store::open(temporary.path())?.topic("users", TopicKind::Table)?;
    /// for key in ["uk/bob", "fr/eve", "uk/ada"] {
    ///     users.send(key, "active")?;
    /// }
    /// let british = users.scan(&KeyRange::prefix("uk/"), 100, &Patience::ENDLESS)?;
    /// assert_eq!(british.len(), 2);
    /// assert_eq!(british[0].key.as_deref(), Some(&b"uk/ada"[..]));
    /// # Ok::<(), klog::Error>(())
    /// ```
    pub fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        self.scan_in(range, Direction::Forward, limit, patience)
    }

    /// As [`Self::scan`], from the highest key in `range` to the lowest. It continues below [`KeyRange::after`]; the other fields
    /// select the same keys in both directions.
    pub fn scan_reverse(
        &self,
        range: &KeyRange,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        self.scan_in(range, Direction::Reverse, limit, patience)
    }

    pub(crate) fn scan_in(
        &self,
        range: &KeyRange,
        direction: Direction,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        collect_pages(limit, |last, size| {
            let mut rest = range.clone();
            if let Some(last) = last {
                rest.after.clone_from(&last.key);
            }
            self.scan_page(rest, direction, size, patience)
        })
    }

    pub(crate) fn scan_page(
        &self,
        range: KeyRange,
        direction: Direction,
        size: PageSize,
        patience: &Patience<'_>,
    ) -> Result<Page<Delivery>> {
        self.page(KeysRequest::scan(range, direction, size), patience)
    }

    /// Counts the keys that [`Self::scan`] would return, without reading their records.
    pub fn count_keys(&self, range: &KeyRange, patience: &Patience<'_>) -> Result<u64> {
        let request = Request::Keys {
            topic: self.name.clone(),
            request: KeysRequest::Count(range.clone()),
        };
        match self.store.call(&request, patience)? {
            Reply::Count(count) => Ok(count),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the first `limit` records of a key in a history, in order, from the offset `start` on. It returns fewer only at the
    /// end. Records with a null value are included.
    pub fn read_key(
        &self,
        key: impl Into<Vec<u8>>,
        start: Offset,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        self.read_key_in(&key.into(), start, Direction::Forward, limit, patience)
    }

    /// As [`Self::read_key`], for the last `limit` records below the offset `before`, the latest first. [`Offset::MAX`] starts at the
    /// latest record. To continue, pass the offset of the last record that it has returned.
    ///
    /// ```
    /// use klog::{Offset, Patience, Store, TopicKind};
    ///
    /// # let temporary = tempfile::tempdir().unwrap();
    /// let orders = Store::open(temporary.path())?.topic("orders", TopicKind::History)?;
    /// for event in ["placed", "paid", "shipped"] {
    ///     orders.send("order-7", event)?;
    /// }
    /// let recent = orders.read_key_reverse("order-7", Offset::MAX, 2, &Patience::ENDLESS)?;
    /// assert_eq!(recent[0].value.as_deref(), Some(&b"shipped"[..]));
    /// let older = orders.read_key_reverse("order-7", recent[1].offset, 2, &Patience::ENDLESS)?;
    /// assert_eq!(older.len(), 1);
    /// # Ok::<(), klog::Error>(())
    /// ```
    pub fn read_key_reverse(
        &self,
        key: impl Into<Vec<u8>>,
        before: Offset,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        self.read_key_in(&key.into(), before, Direction::Reverse, limit, patience)
    }

    pub(crate) fn read_key_in(
        &self,
        key: &[u8],
        start: Offset,
        direction: Direction,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        collect_pages(limit, |last, size| {
            let start = resume_at(start, direction, last)?;
            self.read_key_page(key, start, direction, size, patience)
        })
    }

    pub(crate) fn read_key_page(
        &self,
        key: &[u8],
        start: Offset,
        direction: Direction,
        size: PageSize,
        patience: &Patience<'_>,
    ) -> Result<Page<Delivery>> {
        let start = resume_at(start, direction, None)?;
        self.page(
            KeysRequest::read(key.to_vec(), start, direction, size),
            patience,
        )
    }

    /// Returns what [`Self::get`] would, as soon as the key has a record. With `after`, the record must be beyond that offset. A
    /// deletion does not end the wait, and neither does a takeover. Records of other keys do not wake it.
    ///
    /// Fails with TIMED_OUT at the timeout, with UNKNOWN_TOPIC_OR_PARTITION if the topic is deleted, and with READ_ONLY in a
    /// read-only store. A restore can change offsets, so do not store `after`.
    ///
    /// ```
    /// use klog::{Patience, Store, TopicKind};
    ///
    /// # let temporary = tempfile::tempdir().unwrap();
    /// let results = Store::open(temporary.path())?.topic("results", TopicKind::Table)?;
    /// std::thread::scope(|scope| {
    ///     scope.spawn(|| results.send("job-7", "done"));
    ///     let result = results.wait_for_key("job-7", None, &Patience::ENDLESS)?;
    ///     assert_eq!(result.value.as_deref(), Some(&b"done"[..]));
    ///     Ok::<(), klog::Error>(())
    /// })?;
    /// # Ok::<(), klog::Error>(())
    /// ```
    pub fn wait_for_key(
        &self,
        key: impl Into<Vec<u8>>,
        after: Option<Offset>,
        patience: &Patience<'_>,
    ) -> Result<Delivery> {
        self.wait_for_key_as(None, &key.into(), after.unwrap_or(Offset::NONE), patience)
    }

    /// With an `id`, the wait can return WOULD_BLOCK and stay open. Its events carry that id.
    pub(crate) fn wait_for_key_as(
        &self,
        id: Option<u64>,
        key: &[u8],
        after: Offset,
        patience: &Patience<'_>,
    ) -> Result<Delivery> {
        if after < Offset::NONE {
            return Err(Error::invalid_argument(format!(
                "cannot wait for a record after the offset {after}; use -1 for any record"
            )));
        }
        let node = self.store.node();
        node.wait_for_key(id, (&self.name, key), after, patience)
    }

    fn page(&self, request: KeysRequest, patience: &Patience<'_>) -> Result<Page<Delivery>> {
        let request = Request::Keys {
            topic: self.name.clone(),
            request,
        };
        match self.store.call(&request, patience)? {
            Reply::Page(page) => Ok(page),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns for each partition the offset after its last record. It covers every send that has returned before the call.
    pub fn end_offsets(&self, patience: &Patience<'_>) -> Result<Vec<Position>> {
        let request = Request::EndOffsets {
            topic: self.name.clone(),
        };
        match self.store.call(&request, patience)? {
            Reply::Positions(ends) => Ok(ends),
            _ => Err(unexpected_reply()),
        }
    }
}

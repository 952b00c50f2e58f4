//! The records that one write acknowledges in one consumer group.
//!
//! A consumer acknowledges a record with the `Token` of its delivery, which has the record's offset and the index of its log.

use std::collections::BTreeMap;

use crate::store::Token;
use crate::types::Offset;

/// The offsets in ascending order, by the index of their log. No list is empty.
#[derive(Default)]
pub(crate) struct Finishing(BTreeMap<u32, Vec<Offset>>);

impl Finishing {
    /// Adds the record of a token, unless it is there already.
    pub(crate) fn add(&mut self, token: Token) {
        let offsets = self.0.entry(token.log_index).or_default();
        if let Err(at) = offsets.binary_search(&Offset(token.offset)) {
            offsets.insert(at, Offset(token.offset));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, token: Token) -> bool {
        let offsets = self.0.get(&token.log_index);
        offsets.is_some_and(|offsets| offsets.binary_search(&Offset(token.offset)).is_ok())
    }

    /// Returns the records of the `tokens`, together with those that `self` has in the same logs. `self` is unchanged, so the caller can
    /// drop the result if it refuses these acknowledgements, or else pass it to [`Self::merge`].
    pub(crate) fn extended_by(&self, tokens: impl Iterator<Item = Token>) -> Self {
        let mut extended = Self::default();
        for token in tokens {
            let earlier = || self.0.get(&token.log_index).cloned().unwrap_or_default();
            extended.0.entry(token.log_index).or_insert_with(earlier);
            extended.add(token);
        }
        extended
    }

    /// Adds a result of [`Self::extended_by`]. Its lists replace those of the same logs, whose offsets they include.
    pub(crate) fn merge(&mut self, extended: Self) {
        self.0.extend(extended.0);
    }

    pub(crate) fn by_log(&self) -> impl Iterator<Item = (usize, &[Offset])> {
        self.0
            .iter()
            .map(|(index, offsets)| (*index as usize, &offsets[..]))
    }
}

//! Where a listing of jobs continues, as the text that a page returns in `next`. For example, `g2.17` is offset 17 of a group's third log.

use crate::error::{Error, Result};
use crate::types::Offset;

/// The default is the start of a listing.
#[derive(Clone, Copy, Default)]
pub(crate) struct Continuation {
    /// The index of a log for a group's jobs, and a due time for scheduled sends.
    pub(crate) number: i64,
    pub(crate) offset: Offset,
}

impl Continuation {
    /// `listing` is the prefix: `g` for a group's jobs, and `s` for scheduled sends. It keeps one listing from continuing the other.
    pub(crate) fn write(self, listing: char) -> String {
        format!("{listing}{}.{}", self.number, self.offset)
    }

    pub(crate) fn parse(listing: char, text: Option<&str>) -> Result<Self> {
        let Some(text) = text else {
            return Ok(Self::default());
        };
        let parse = || {
            let (number, offset) = text.strip_prefix(listing)?.split_once('.')?;
            Some(Self {
                number: number.parse().ok()?,
                offset: Offset(offset.parse().ok()?),
            })
        };
        parse().ok_or_else(|| {
            Error::invalid_argument(format!(
                "a listing cannot continue at {text:.80?}; pass the `next` of an earlier page with the same filter"
            ))
        })
    }
}

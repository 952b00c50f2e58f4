//! What to dump.

use super::parser::Parser;

/// The options of `kafka-dump-log.sh`.
#[allow(clippy::struct_excessive_bools, reason = "each is an option")]
#[non_exhaustive]
pub(crate) struct Options {
    pub(crate) files: Vec<Vec<u8>>,
    pub(crate) prints_contents: bool,
    pub(crate) deep: bool,
    pub(crate) verifies_only: bool,
    pub(crate) checks_sanity: bool,
    pub(crate) max_message_size: i32,
    pub(crate) max_bytes: i32,
    pub(crate) skips_record_metadata: bool,
    pub(crate) parser: Parser,
}

impl Options {
    /// Kafka's defaults.
    pub(crate) fn new(files: Vec<Vec<u8>>, parser: Parser) -> Self {
        Self {
            files,
            prints_contents: false,
            deep: false,
            verifies_only: false,
            checks_sanity: false,
            max_message_size: 5_242_880,
            max_bytes: i32::MAX,
            skips_record_metadata: false,
            parser,
        }
    }

    /// Whether records are read.
    pub(crate) fn is_deep(&self) -> bool {
        self.deep || self.prints_contents
    }
}

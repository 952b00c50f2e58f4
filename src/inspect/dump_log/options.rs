//! What to dump.

use super::parser::Parser;

/// The options of `kafka-dump-log.sh`.
#[allow(clippy::struct_excessive_bools, reason = "each is an option")]
#[non_exhaustive]
pub struct Options {
    pub files: Vec<Vec<u8>>,
    pub prints_contents: bool,
    pub deep: bool,
    pub verifies_only: bool,
    pub checks_sanity: bool,
    pub max_message_size: i32,
    pub max_bytes: i32,
    pub skips_record_metadata: bool,
    pub parser: Parser,
}

impl Options {
    /// Kafka's defaults.
    pub fn new(files: Vec<Vec<u8>>, parser: Parser) -> Self {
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
    pub fn is_deep(&self) -> bool {
        self.deep || self.prints_contents
    }
}

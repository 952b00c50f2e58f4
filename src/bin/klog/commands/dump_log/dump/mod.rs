//! `klog dump-log`: what `kafka-dump-log.sh` of Kafka 4.4.0 prints, byte for byte.
//!
//! Where Kafka's tool ends with an exception, the first line of it goes to standard error, and the exit status is 1 as well. Files
//! are read piece by piece, and nothing is created.

mod batches;
mod control;
mod file_name;
mod frame;
mod index;
mod inflate;
mod java;
mod json;
mod legacy;
mod log;
mod options;
mod out;
mod pairs;
mod parser;
mod producers;
mod record_line;
mod records;
mod remote;
mod run;
mod source;
mod stop;
mod streamed;
mod summary;
mod time_index;

use std::io::Write;

use file_name::FileName;
pub(crate) use options::Options;
pub(crate) use parser::{Coordinator, Decoder, Parser};
use run::Dump;
use stop::Result;

/// Prints the files. Returns whether Kafka's tool would have exited with 0.
pub(crate) fn dump(options: &Options, stdout: &mut dyn Write, stderr: &mut dyn Write) -> bool {
    let mut dump = Dump::new(options, stdout, stderr);
    let ended = dump.all();
    dump.console.end(ended)
}

impl Dump<'_> {
    fn all(&mut self) -> Result<()> {
        for typed in &self.options.files {
            self.file(&FileName::new(typed))?;
        }
        self.console.out.flush();
        self.summary.print(&mut self.console.err)
    }

    fn file(&mut self, name: &FileName) -> Result<()> {
        let shown = name.to_string();
        self.console.out.text("Dumping ").text(&shown).line_end();
        match name.suffix() {
            Some(".log" | ".checkpoint") => self.log(name),
            Some(".index") => self.index(name),
            Some(".timeindex") => self.time_index(name),
            Some(".snapshot") => self.producer_snapshot(name),
            Some(".txnindex") => self.transaction_index(name),
            _ => {
                self.console
                    .complain(&format!("Ignoring unknown file {shown}"));
                Ok(())
            }
        }
    }
}

//! What can be typed behind `klog dump-log`. It is read as Kafka's option parser reads it (one dash or two, `=`, optional
//! arguments), so that command lines go on working; the table for clap is what help and completions are made of.

mod dump;

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;

use self::dump::{Coordinator, Decoder, Options, Parser, dump};
use crate::output::{Exit, Failure};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog dump-log --print-data-log --files data/orders-0/00000000000000000000.log
  klog dump-log --offsets-decoder --files data/__consumer_offsets-7/00000000000000000000.log
  klog dump-log --verify-index-only --files data/orders-0/00000000000000000000.index";

/// Print files exactly as Kafka 4.4.0's kafka-dump-log.sh does (read-only).
///
/// Reads .log, .index, .timeindex, .snapshot, .txnindex and .checkpoint files, and takes the same options. Where
/// Kafka's tool throws an exception, klog prints its first line to standard error and exits with 1. The only key
/// and value decoders are StringDecoder, IntegerDecoder and LongDecoder of org.apache.kafka.tools.api.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
#[allow(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct Listed {
    /// Read these comma-separated files: .log, .index, .timeindex, .snapshot, .txnindex, .checkpoint.
    #[arg(long, value_name = "FILE,...")]
    files: Option<OsString>,
    /// Print keys and values of records.
    #[arg(long)]
    print_data_log: bool,
    /// Also print one line per record; implied by options that print keys and values.
    #[arg(long)]
    deep_iteration: bool,
    /// Check indexes against their log without printing them.
    #[arg(long)]
    verify_index_only: bool,
    /// Run only the index check that a broker runs at startup.
    #[arg(long)]
    index_sanity_check: bool,
    /// Limit the size of a batch that an index entry points to.
    #[arg(long, value_name = "BYTES", default_value_t = 5_242_880)]
    max_message_size: i32,
    /// Read at most this many bytes of each log.
    #[arg(long, value_name = "BYTES", default_value_t = i32::MAX)]
    max_bytes: i32,
    /// Print only keys and values, without metadata or control records.
    #[arg(long)]
    skip_record_metadata: bool,
    /// Decode keys with StringDecoder, IntegerDecoder or LongDecoder of org.apache.kafka.tools.api.
    #[arg(long, value_name = "CLASS")]
    key_decoder_class: Option<String>,
    /// Decode values with one of the same classes.
    #[arg(long, value_name = "CLASS")]
    value_decoder_class: Option<String>,
    /// Decode records of __consumer_offsets.
    #[arg(long)]
    offsets_decoder: bool,
    /// Decode records of __transaction_state.
    #[arg(long)]
    transaction_log_decoder: bool,
    /// Decode records of __cluster_metadata.
    #[arg(long)]
    cluster_metadata_decoder: bool,
    /// Decode records of __remote_log_metadata.
    #[arg(long)]
    remote_log_metadata_decoder: bool,
    /// Decode records of __share_group_state.
    #[arg(long)]
    share_group_state_decoder: bool,
    /// Print the Kafka version whose output is reproduced.
    #[arg(long)]
    version: bool,
}

impl Verb for Listed {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[])
    }

    fn run(&self) -> Exit {
        // As the first argument, it has run before clap read the command line.
        Err(Failure::Usage(klog::Error::invalid_argument(
            "dump-log must be the first argument",
        )))
    }
}

/// The version of Kafka whose output this is.
const KAFKA_VERSION: &str = "4.4.0";

/// Runs the command with what was typed behind its name.
pub(super) fn run(args: impl Iterator<Item = OsString>, help: impl FnOnce()) -> ExitCode {
    let options = match parse(args) {
        Ok(Asked::Dump(options)) => options,
        Ok(Asked::Help) => {
            help();
            return ExitCode::SUCCESS;
        }
        Ok(Asked::Version) => {
            let _ = writeln!(std::io::stdout(), "{KAFKA_VERSION}");
            return ExitCode::SUCCESS;
        }
        Err(e) => {
            let _ = writeln!(std::io::stderr(), "klog: dump-log: {e}");
            return ExitCode::from(2);
        }
    };
    // A check continues when its reader has closed the pipe. A dump stops.
    let mut stdout: Box<dyn Write> = if options.verifies_only || options.checks_sanity {
        Box::new(crate::output::terminal::raw_stdout())
    } else {
        Box::new(std::io::stdout().lock())
    };
    let mut stderr = std::io::stderr().lock();
    if dump(&options, &mut stdout, &mut stderr) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// What is to be done.
pub(crate) enum Asked {
    Help,
    Version,
    Dump(Options),
}

/// Whether an option has an argument.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Argument {
    None,
    Optional,
    Required,
}

const OPTIONS: &[(&str, Argument)] = &[
    ("cluster-metadata-decoder", Argument::None),
    ("deep-iteration", Argument::None),
    ("files", Argument::Required),
    ("help", Argument::None),
    ("index-sanity-check", Argument::None),
    ("key-decoder-class", Argument::Optional),
    ("max-bytes", Argument::Required),
    ("max-message-size", Argument::Required),
    ("offsets-decoder", Argument::None),
    ("print-data-log", Argument::None),
    ("remote-log-metadata-decoder", Argument::None),
    ("share-group-state-decoder", Argument::None),
    ("skip-record-metadata", Argument::None),
    ("transaction-log-decoder", Argument::None),
    ("value-decoder-class", Argument::Optional),
    ("verify-index-only", Argument::None),
    ("version", Argument::None),
];

const DECODERS: &str = "org.apache.kafka.tools.api.";

/// The options that were typed, each with its argument.
struct Typed(Vec<(&'static str, Option<Vec<u8>>)>);

/// Reads the command line.
pub(crate) fn parse(args: impl Iterator<Item = OsString>) -> Result<Asked, String> {
    let typed = typed(args.map(OsString::into_vec).collect())?;
    if typed.has("help") {
        return Ok(Asked::Help);
    }
    if typed.has("version") {
        return Ok(Asked::Version);
    }
    let files = typed.one("files")?.ok_or("--files FILE,... is required")?;
    let parser = typed.parser()?;
    let decodes = [
        "print-data-log",
        "offsets-decoder",
        "transaction-log-decoder",
        "cluster-metadata-decoder",
        "remote-log-metadata-decoder",
        "value-decoder-class",
        "key-decoder-class",
        "share-group-state-decoder",
    ];
    let mut options = Options::new(split(files), parser);
    options.prints_contents = decodes.iter().any(|name| typed.has(name));
    options.deep = typed.has("deep-iteration");
    options.verifies_only = typed.has("verify-index-only");
    options.checks_sanity = typed.has("index-sanity-check");
    options.max_message_size = typed.number("max-message-size", options.max_message_size)?;
    options.max_bytes = typed.number("max-bytes", options.max_bytes)?;
    options.skips_record_metadata = typed.has("skip-record-metadata");
    Ok(Asked::Dump(options))
}

fn typed(args: Vec<Vec<u8>>) -> Result<Typed, String> {
    let mut found = Vec::new();
    let mut args = args.into_iter().peekable();
    while let Some(arg) = args.next() {
        let name = match arg.as_slice() {
            b"--" => break,
            b"-h" => b"help",
            [b'-', b'-', name @ ..] | [b'-', name @ ..] if !name.is_empty() => name,
            // Kafka's tool looks at no argument that belongs to no option.
            _ => continue,
        };
        let (name, value) = match name.iter().position(|&byte| byte == b'=') {
            Some(at) => (&name[..at], Some(name[at + 1..].to_vec())),
            None => (name, None),
        };
        let (name, argument) = recognize(name)
            .ok_or_else(|| format!("{} is not an option", String::from_utf8_lossy(&arg)))?;
        let value = match argument {
            Argument::None => None,
            Argument::Required => match value.filter(|value| !value.is_empty()) {
                Some(value) => Some(value),
                None => Some(
                    args.next()
                        .ok_or_else(|| format!("--{name} wants an argument"))?,
                ),
            },
            Argument::Optional => {
                value.or_else(|| args.next_if(|next| !next.starts_with(b"-") || next == b"-"))
            }
        };
        found.push((name, value));
    }
    Ok(Typed(found))
}

fn recognize(name: &[u8]) -> Option<(&'static str, Argument)> {
    let known = OPTIONS.iter().find(|(known, _)| known.as_bytes() == name);
    known.copied()
}

impl Typed {
    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(known, _)| *known == name)
    }

    fn one(&self, name: &str) -> Result<Option<&[u8]>, String> {
        let mut values = self.0.iter().filter(|(known, _)| *known == name);
        let first = values.next().and_then(|(_, value)| value.as_deref());
        if values.next().is_some() {
            return Err(format!("--{name} was given more than once"));
        }
        Ok(first)
    }

    fn number(&self, name: &str, default: i32) -> Result<i32, String> {
        let Some(text) = self.one(name)? else {
            return Ok(default);
        };
        let text = String::from_utf8_lossy(text);
        text.parse()
            .or_else(|_| crate::options::values::size(&text))
            .map_err(|_| format!("--{name} wants a number of 32 bits, not {text:?}"))
    }

    fn parser(&self) -> Result<Parser, String> {
        let named = [
            ("offsets-decoder", Parser::Coordinator(Coordinator::Group)),
            (
                "transaction-log-decoder",
                Parser::Coordinator(Coordinator::Transaction),
            ),
            ("cluster-metadata-decoder", Parser::ClusterMetadata),
            ("remote-log-metadata-decoder", Parser::RemoteLogMetadata),
            (
                "share-group-state-decoder",
                Parser::Coordinator(Coordinator::Share),
            ),
        ];
        for (name, parser) in named {
            if self.has(name) {
                return Ok(parser);
            }
        }
        Ok(Parser::Plain {
            key: self.decoder("key-decoder-class")?,
            value: self.decoder("value-decoder-class")?,
        })
    }

    fn decoder(&self, name: &str) -> Result<Decoder, String> {
        let Some(class) = self.one(name)? else {
            return Ok(Decoder::Text);
        };
        let class = String::from_utf8_lossy(class);
        match class.strip_prefix(DECODERS) {
            Some("StringDecoder") => Ok(Decoder::Text),
            Some("IntegerDecoder") => Ok(Decoder::Int),
            Some("LongDecoder") => Ok(Decoder::Long),
            _ => Err(format!(
                "--{name} {class}: klog runs no Java classes; it has {DECODERS}StringDecoder, IntegerDecoder and LongDecoder"
            )),
        }
    }
}

/// As Java splits at commas: nothing behind the last one is no file.
fn split(files: &[u8]) -> Vec<Vec<u8>> {
    let mut parts: Vec<Vec<u8>> = files
        .split(|&byte| byte == b',')
        .map(<[u8]>::to_vec)
        .collect();
    if !files.is_empty() {
        while parts.last().is_some_and(Vec::is_empty) {
            parts.pop();
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_all(args: &[&str]) -> Result<Asked, String> {
        parse(args.iter().map(OsString::from))
    }

    fn options(args: &[&str]) -> Options {
        match parse_all(args) {
            Ok(Asked::Dump(options)) => options,
            Ok(_) => panic!("no dump"),
            Err(e) => panic!("{e}"),
        }
    }

    #[test]
    fn command_lines_for_kafka_are_understood() {
        let found = options(&[
            "--files",
            "a.log,b.index,,",
            "--print-data-log",
            "--max-bytes=17",
            "extra",
        ]);
        assert_eq!(found.files, [b"a.log".to_vec(), b"b.index".to_vec()]);
        assert!(found.prints_contents && found.is_deep() && !found.verifies_only);
        assert_eq!((found.max_bytes, found.max_message_size), (17, 5_242_880));
        let found = options(&["-files=a.log", "--value-decoder-class", "--deep-iteration"]);
        assert!(found.prints_contents);
    }

    #[test]
    fn wrong_usage_is_refused() {
        for args in [
            &["--deep-iteration"][..],
            &["--files"],
            &["--files", "a", "--files", "b"],
            &["--files", "a", "--max-b", "1"],
            &["--files", "a", "--max-bytes", "many"],
            &["--files", "a", "--nothing"],
            &["--files", "a", "--key-decoder-class", "org.example.Decoder"],
        ] {
            assert!(parse_all(args).is_err(), "{args:?}");
        }
    }

    #[test]
    fn clap_lists_what_is_understood() {
        use clap::Args;
        let listed = Listed::augment_args(clap::Command::new("dump-log").disable_help_flag(true));
        let mut names: Vec<&str> = listed
            .get_arguments()
            .filter_map(clap::Arg::get_long)
            .collect();
        names.push("help");
        names.sort_unstable();
        let known: Vec<&str> = OPTIONS.iter().map(|(name, _)| *name).collect();
        assert_eq!(names, known);
    }
}

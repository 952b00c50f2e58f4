//! Separates faults that pass from those that need the operator, and retries the former.

use std::cell::Cell;
use std::fmt::Display;
use std::process::ExitCode;
use std::time::Duration;

use indicatif::ProgressBar;
use klog::{Clock, Error, ErrorKind, SystemClock};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};

use super::args::ConnectArgs;
use super::reach::unreachable_broker;
use super::settings::Settings;
use crate::output::units;

const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(15);
/// The remedy for records that take too long.
pub(crate) const SLOW_LINK: &str = "If the link is slow, raise --timeout";

pub(crate) enum Fault {
    /// A new session may succeed.
    Transient(String),
    Fatal(Error),
}

pub(crate) type Outcome<T> = Result<T, Fault>;

impl Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Transient(text) => text.fmt(f),
            Self::Fatal(error) => error.fmt(f),
        }
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

pub(crate) fn fatal<T>(kind: ErrorKind, text: String) -> Outcome<T> {
    Err(Error::new(kind, text).into())
}

/// The error for a missing ACL, such as "Write on topic orders".
pub(crate) fn denied(what: impl Display, acl: impl Display) -> Fault {
    Fault::Fatal(Error::new(
        ErrorKind::InvalidConfig,
        format!("{what}; the user needs the ACL {acl}"),
    ))
}

impl Fault {
    /// As [`Self::of`], for an action that needs `acl`.
    pub(crate) fn needing(action: impl Display, error: &KafkaError, acl: impl Display) -> Self {
        match code_of(error) {
            Code::TopicAuthorizationFailed
            | Code::GroupAuthorizationFailed
            | Code::ClusterAuthorizationFailed => {
                denied(format_args!("cannot {action}: {error}"), acl)
            }
            Code::TransactionalIdAuthorizationFailed => Self::Fatal(Error::new(
                ErrorKind::Unsupported,
                format!("cannot {action}: {error}; the user needs the ACL {acl}"),
            )),
            _ => Self::of(action, error),
        }
    }

    /// Classifies the error of a refresh. The owner may be creating, deleting or truncating a log just now.
    pub(crate) fn of_refresh(error: Error) -> Self {
        if error.is_changed_meanwhile() {
            Self::Transient(error.to_string())
        } else {
            Self::Fatal(error)
        }
    }

    /// Classifies the error of an `action` such as "create topic orders".
    pub(crate) fn of(action: impl Display, error: &KafkaError) -> Self {
        let text = format!("cannot {action}: {error}");
        let (kind, remedy) = match code_of(error) {
            Code::MessageSizeTooLarge | Code::MessageBatchTooLarge => (
                ErrorKind::MessageTooLarge,
                "raise max.message.bytes of the target topic",
            ),
            Code::InvalidTimestamp => (
                ErrorKind::InvalidTimestamp,
                "raise the target topic's message.timestamp.before.max.ms or after.max.ms",
            ),
            Code::InvalidRecord => (
                ErrorKind::InvalidRecord,
                "if the topic is compacted, each record needs a key",
            ),
            Code::BadMessage | Code::BadCompression | Code::NotImplemented => (
                ErrorKind::CorruptMessage,
                "if a batch is over 100 MB uncompressed, raise -X receive.message.max.bytes; otherwise check the broker's log with `klog verify`",
            ),
            Code::TransactionalIdAuthorizationFailed
            | Code::UnsupportedFeature
            | Code::UnsupportedVersion => (
                ErrorKind::Unsupported,
                "if the cluster does not allow transactions, push with --at-least-once",
            ),
            Code::TopicAuthorizationFailed
            | Code::GroupAuthorizationFailed
            | Code::ClusterAuthorizationFailed => {
                (ErrorKind::InvalidConfig, "check the user's ACLs")
            }
            Code::UnknownMemberId | Code::IllegalGeneration | Code::RebalanceInProgress => {
                (ErrorKind::Busy, "stop the group's consumers first")
            }
            Code::GroupIdNotFound => (
                ErrorKind::InvalidConfig,
                "the cluster has another type of group with this name, such as a share group; delete that, or give the local group another name",
            ),
            Code::InvalidTransactionTimeout => {
                (ErrorKind::InvalidConfig, "lower -X transaction.timeout.ms")
            }
            Code::InvalidReplicationFactor
            | Code::InvalidConfig
            | Code::InvalidPartitions
            | Code::InvalidTopic
            | Code::PolicyViolation => (
                ErrorKind::InvalidConfig,
                "check --replication-factor, or create the topic with kafka-topics.sh",
            ),
            Code::MessageTimedOut => {
                return Self::Transient(format!(
                    "{text}. {SLOW_LINK} and -X transaction.timeout.ms"
                ));
            }
            // Including fencing, which a timed-out transaction causes too. The next session finds out which it was.
            _ => return Self::Transient(text),
        };
        Self::Fatal(Error::new(kind, format!("{text}; {remedy}")))
    }
}

pub(crate) fn code_of(error: &KafkaError) -> Code {
    match error {
        KafkaError::AdminOp(code) => *code,
        other => other.rdkafka_error_code().unwrap_or(Code::Unknown),
    }
}

/// Measures monotonic time.
#[derive(Clone, Copy)]
pub(crate) struct Stopwatch(i64);

impl Stopwatch {
    pub(crate) fn start() -> Self {
        Self(SystemClock.monotonic().0)
    }

    pub(crate) fn elapsed(self) -> Duration {
        Duration::from_millis(SystemClock.monotonic().0.abs_diff(self.0))
    }
}

/// Tracks the progress of all sessions, and shows it on a terminal.
pub(crate) struct Activity {
    spinner: ProgressBar,
    since_progress: Cell<Stopwatch>,
    backoff: Cell<Duration>,
}

impl Activity {
    /// Records that the session works, has copied more `records`, and has `left` offsets to go.
    pub(crate) fn advance(&self, records: u64, left: i64) {
        self.since_progress.set(Stopwatch::start());
        if self.backoff.replace(BACKOFF_MIN) > BACKOFF_MIN {
            self.spinner.suspend(|| eprintln!("klog: resumed"));
        }
        self.spinner.inc(records);
        self.spinner.set_message(format!(
            "{} records copied, {} offsets left",
            units::count(self.spinner.position()),
            units::signed(left.max(0))
        ));
    }
}

/// Runs sessions until one succeeds or fails for good.
pub(crate) fn with_retries<T>(
    args: &ConnectArgs,
    settings: &Settings,
    mut session: impl FnMut(&Activity) -> Outcome<T>,
) -> Result<T, Error> {
    let activity = Activity {
        spinner: ProgressBar::new_spinner(),
        since_progress: Cell::new(Stopwatch::start()),
        backoff: Cell::new(BACKOFF_MIN),
    };
    loop {
        let text = match session(&activity) {
            Ok(done) => return Ok(done),
            Err(Fault::Fatal(error)) => return Err(error),
            Err(Fault::Transient(text)) => text,
        };
        let text = match unreachable_broker(settings) {
            Some(cause) => format!("{text}; {cause}"),
            None => text,
        };
        if !args.follow && activity.since_progress.get().elapsed() >= args.timeout {
            return Err(Error::new(
                ErrorKind::TimedOut,
                format!("{text}; run the command again to resume"),
            ));
        }
        let pause = activity.backoff.get();
        activity.backoff.set(BACKOFF_MAX.min(pause * 2));
        activity
            .spinner
            .suspend(|| eprintln!("klog: {text}; retrying in {pause:?}"));
        std::thread::park_timeout(pause);
    }
}

/// Prints the error of a command that may succeed later, and returns `--retry-exit-code` for it.
pub(crate) fn exit_code(
    args: &ConnectArgs,
    outcome: Result<ExitCode, Error>,
) -> Result<ExitCode, Error> {
    match outcome {
        Err(e) if e.kind() == ErrorKind::TimedOut => {
            eprintln!("klog: {}: {e}", e.kind());
            Ok(args.retry_exit_code.into())
        }
        outcome => outcome,
    }
}

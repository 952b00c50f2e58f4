//! Why a dump ends early. What Kafka's tool throws has the class and the message of its exception here, because scripts look
//! for that line on standard error.

pub(crate) use klog::unstable::format::schema::Thrown;
use klog::{Error, ErrorKind};

/// Why nothing more is printed.
#[derive(Debug)]
pub(crate) enum Stop {
    /// What Kafka's tool would have thrown.
    Thrown(Thrown),
    /// Standard output takes no more.
    Output(std::io::Error),
    /// A failure of klog's own: a file that cannot be read, memory.
    Failed(Error),
}

pub(crate) type Result<T> = std::result::Result<T, Stop>;

impl From<Thrown> for Stop {
    fn from(thrown: Thrown) -> Self {
        Self::Thrown(thrown)
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// What is wrong with a batch is what Kafka throws.
pub(crate) fn thrown(error: Error) -> Stop {
    match error.kind() {
        ErrorKind::NoMemory => Stop::Failed(error),
        ErrorKind::UnsupportedCompressionType => Thrown::illegal_argument(error.message()).into(),
        ErrorKind::CorruptMessage => Thrown::kafka(error.message()).into(),
        _ => Thrown::invalid_record(error.message()).into(),
    }
}

//! A decoding failure, as the exception that Kafka throws for the same bytes.

/// An exception of Kafka's: what the first line of its stack trace says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Thrown {
    /// The class, with its package.
    pub class: &'static str,
    /// What it says; some say nothing.
    pub message: Option<String>,
}

impl Thrown {
    pub fn new(class: &'static str, message: impl Into<String>) -> Self {
        Self {
            class,
            message: Some(message.into()),
        }
    }

    pub fn runtime(message: impl Into<String>) -> Self {
        Self::new("java.lang.RuntimeException", message)
    }

    pub fn illegal_argument(message: impl Into<String>) -> Self {
        Self::new("java.lang.IllegalArgumentException", message)
    }

    pub fn corrupt_record(message: impl Into<String>) -> Self {
        Self::new(
            "org.apache.kafka.common.errors.CorruptRecordException",
            message,
        )
    }

    pub fn invalid_record(message: impl Into<String>) -> Self {
        Self::new("org.apache.kafka.common.InvalidRecordException", message)
    }

    pub fn kafka(message: impl Into<String>) -> Self {
        Self::new("org.apache.kafka.common.KafkaException", message)
    }

    /// A read behind the end of a buffer, which says nothing.
    pub fn underflow() -> Self {
        Self {
            class: "java.nio.BufferUnderflowException",
            message: None,
        }
    }

    /// An access by index behind the end of a buffer.
    pub fn out_of_bounds() -> Self {
        Self {
            class: "java.lang.IndexOutOfBoundsException",
            message: None,
        }
    }

    pub fn is_out_of_bounds(&self) -> bool {
        *self == Self::out_of_bounds()
    }

    /// The message as Java puts it into other text: `null` for none.
    pub fn message_or_null(&self) -> &str {
        self.message.as_deref().unwrap_or("null")
    }
}

impl std::fmt::Display for Thrown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Exception in thread \"main\" {}", self.class)?;
        match &self.message {
            Some(message) => write!(f, ": {message}"),
            None => Ok(()),
        }
    }
}

//! librdkafka properties from the command line, and clients that never print their secrets.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use klog::unstable::config::parse_properties;
use klog::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{ClientConfig, ClientContext};

use super::args::ConnectArgs;
use super::java::{self, Translation};
use super::secrets::{self, is_secret};

/// Properties that the guarantees depend on.
const RESERVED: [&str; 10] = [
    "acks",
    "request.required.acks",
    "transactional.id",
    "isolation.level",
    "auto.offset.reset",
    "enable.auto.commit",
    "enable.partition.eof",
    "allow.auto.create.topics",
    "delivery.report.only.error",
    "queuing.strategy",
];
/// Alternative names of the properties that klog reads or sets.
const ALIASES: [(&str, &str); 5] = [
    ("sasl.mechanisms", "sasl.mechanism"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("compression.codec", "compression.type"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("max.in.flight.requests.per.connection", "max.in.flight"),
];

type Pairs<'a> = &'a [(&'a str, &'a str)];

const EXPECTED: &str = "expected KEY=VALUE, with a librdkafka property as KEY";

/// One property as the user wrote it.
struct Entry {
    /// The option, or the file and line.
    place: String,
    /// `None` if the text is not a property.
    pair: Option<(String, String)>,
    is_in_java_file: bool,
}

impl Entry {
    fn new(place: String, text: &str) -> Self {
        let pair = text.split_once('=');
        Self {
            place,
            pair: pair.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())),
            is_in_java_file: false,
        }
    }

    fn of_file(path: &Path) -> Result<Vec<Self>> {
        let place = |line: usize| format!("{}, line {line}", path.display());
        let content = crate::select::read_properties(path)?;
        let content = content.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&content);
        if !content.contains(&0) && java::is_java_file(content) {
            let found = parse_properties(content).map_err(|e| e.context(path.display()))?;
            let entries = found.into_iter().map(|found| Self {
                place: place(found.line),
                // Any text is a key in Java, also a password on a line of its own.
                pair: (found.key.contains('.') || !found.value.is_empty())
                    .then(|| (found.key, found.value.trim().to_owned())),
                is_in_java_file: true,
            });
            return Ok(entries.collect());
        }
        let text = str::from_utf8(content).ok();
        let text = text.filter(|text| !text.contains('\0')).ok_or_else(|| {
            Error::invalid_argument(format!(
                "{} is not UTF-8; convert it with iconv",
                path.display()
            ))
        })?;
        let text = text.replace("\r\n", "\n");
        let lines = text.split(['\n', '\r']).map(str::trim).enumerate();
        Ok(lines
            .filter(|(_, line)| !(line.is_empty() || line.starts_with('#')))
            .map(|(index, line)| Self::new(place(index + 1), line))
            .collect())
    }
}

/// The user's properties. It has no `Debug`, because they include passwords.
pub(crate) struct Settings {
    properties: BTreeMap<String, String>,
    pub(crate) timeout: Duration,
    /// The brokers' addresses, as the cluster reported them to the current session.
    pub(crate) advertised: RefCell<Vec<String>>,
}

impl Settings {
    pub(crate) fn read(args: &ConnectArgs) -> Result<Self> {
        let mut settings = Self {
            properties: BTreeMap::new(),
            timeout: args.timeout,
            advertised: RefCell::default(),
        };
        let pairs = secrets::hide(&args.client_property)?;
        let mut entries = Vec::new();
        for path in &args.client_config {
            entries.extend(Entry::of_file(path)?);
        }
        entries.extend(pairs.iter().map(|pair| Entry::new("-X".to_owned(), pair)));
        entries.extend(
            args.bootstrap_server.iter().map(|servers| {
                Entry::new("-b".to_owned(), &format!("bootstrap.servers={servers}"))
            }),
        );
        settings.set_all(&entries)?;
        let is_security = |key: &&String| {
            key.starts_with("sasl.") || key.starts_with("ssl.") || key.contains(".ssl.")
        };
        if settings.get("security.protocol").is_none()
            && let Some(key) = settings.properties.keys().find(is_security)
        {
            let text = format!(
                "{key} is set without security.protocol, so the connection would be in plaintext; set it to SASL_SSL, SSL, \
                 SASL_PLAINTEXT or PLAINTEXT"
            );
            return Err(Error::new(ErrorKind::InvalidConfig, text));
        }
        // librdkafka would read an empty host as localhost.
        if settings
            .servers()
            .split(',')
            .map(str::trim)
            .any(|server| server.is_empty() || server.starts_with(':'))
        {
            return Err(Error::invalid_argument(
                "no broker address was given; pass --bootstrap-server HOST:PORT",
            ));
        }
        Ok(settings)
    }

    /// Lists all invalid entries in one error. It quotes no value, and no text that could be part of one.
    fn set_all(&mut self, entries: &[Entry]) -> Result<()> {
        let is_key = |key: &str| {
            key.bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_'))
        };
        // Each problem has the property that resolves it if it is set later.
        let (mut problems, mut unused) = (Vec::new(), Vec::new());
        for Entry {
            place,
            pair,
            is_in_java_file,
        } in entries
        {
            let Some((key, value)) = pair.as_ref().filter(|(key, _)| is_key(key)) else {
                problems.push((None, format!("{place}: {EXPECTED}")));
                continue;
            };
            let pairs = match java::translate(key, value, *is_in_java_file) {
                Translation::Into(pairs) => pairs,
                Translation::Unchanged => vec![(key.as_str(), value.clone())],
                Translation::Unused => {
                    unused.push(key.as_str());
                    continue;
                }
                Translation::Impossible { why, replacement } => {
                    problems.push((replacement, format!("{place}: {key}: {why}")));
                    continue;
                }
            };
            for (key, value) in pairs {
                problems.retain(|(replacement, _)| *replacement != Some(key));
                if let Err(why) = self.set(key, &value) {
                    problems.push((None, format!("{place}: {key}: {why}")));
                }
            }
        }
        let problems: Vec<_> = problems.into_iter().map(|(_, text)| text).collect();
        let text = match &problems[..] {
            [] if unused.is_empty() => return Ok(()),
            [] => {
                eprintln!(
                    "klog: warning: these properties of Java clients are ignored: {}",
                    unused.join(", ")
                );
                return Ok(());
            }
            [only] => only.clone(),
            all => format!(
                "{} properties cannot be used:\n  {}",
                all.len(),
                all.join("\n  ")
            ),
        };
        Err(Error::new(ErrorKind::InvalidConfig, text))
    }

    fn set(&mut self, key: &str, value: &str) -> std::result::Result<(), String> {
        if RESERVED.contains(&key.trim_start_matches("topic.")) {
            eprintln!("klog: warning: {key} is ignored, because klog sets it");
            return Ok(());
        }
        if let Err(error) = ClientConfig::new().set(key, value).create_native_config() {
            let why = match &error {
                KafkaError::ClientConfig(_, why, ..) if !why.contains(value) => why,
                _ => "unknown property or invalid value",
            };
            return Err(format!("{why}; correct or remove it"));
        }
        let key = ALIASES
            .iter()
            .find(|(alias, _)| *alias == key)
            .map_or(key, |(_, name)| name);
        self.properties.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    pub(crate) fn servers(&self) -> &str {
        self.get("bootstrap.servers").unwrap_or_default()
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(String::as_str)
    }

    pub(crate) fn observer(&self) -> Observer {
        let secrets = self
            .properties
            .iter()
            .filter(|(key, value)| is_secret(key) && !value.is_empty());
        Observer {
            secrets: secrets.map(|(_, value)| value.clone()).collect(),
            is_verbose: self.get("debug").is_some(),
            last_error: Mutex::default(),
        }
    }

    /// Creates a client. The user's properties override `defaults`, and `fixed` overrides both.
    pub(crate) fn client<C: ClientContext, T: FromClientConfigAndContext<C>>(
        &self,
        context: C,
        defaults: Pairs<'_>,
        fixed: Pairs<'_>,
    ) -> Result<T> {
        let mut config = ClientConfig::new();
        config
            .set("client.id", "klog")
            .set("allow.auto.create.topics", "false");
        // Keeps librdkafka from writing to standard error itself.
        config.set("log.queue", "true");
        // A statically linked OpenSSL does not know where this system keeps its CA certificates.
        if cfg!(feature = "cluster-static")
            && ["SSL_CERT_FILE", "SSL_CERT_DIR"]
                .iter()
                .all(|name| std::env::var_os(name).is_none())
        {
            config.set("ssl.ca.location", "probe");
        }
        let own = self
            .properties
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()));
        for (key, value) in defaults
            .iter()
            .copied()
            .chain(own)
            .chain(fixed.iter().copied())
        {
            config.set(key, value);
        }
        if self.get("debug").is_some() {
            config.set_log_level(RDKafkaLogLevel::Debug);
        }
        config.create_with_context(context).map_err(|e| {
            let mut text = self.observer().redact(&e.to_string());
            // It is librdkafka's default mechanism.
            if text.contains("mechanism GSSAPI") {
                "set sasl.mechanism to PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512; GSSAPI is not supported".clone_into(&mut text);
            }
            Error::new(ErrorKind::InvalidConfig, text)
        })
    }
}

/// Receives a client's log lines and connection errors.
pub(crate) struct Observer {
    secrets: Vec<String>,
    is_verbose: bool,
    pub(crate) last_error: Mutex<Option<(Code, String)>>,
}

impl Observer {
    fn redact(&self, text: &str) -> String {
        self.secrets.iter().fold(text.to_owned(), |text, secret| {
            text.replace(secret, "[redacted]")
        })
    }
}

impl ClientContext for Observer {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, line: &str) {
        if self.is_verbose {
            eprintln!("klog: librdkafka: {facility}: {}", self.redact(line));
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        if let Some(code) = error
            .rdkafka_error_code()
            .filter(|code| !matches!(code, Code::AllBrokersDown | Code::PartitionEOF))
        {
            *self.last_error.lock() = Some((code, self.redact(reason)));
        }
    }
}

impl ConsumerContext for Observer {}

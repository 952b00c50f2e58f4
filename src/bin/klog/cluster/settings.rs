//! librdkafka properties from the command line, and clients that never print their secrets.

use std::collections::BTreeMap;
use std::time::Duration;

use klog::error::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{ClientConfig, ClientContext};

use super::args::ConnectArgs;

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
/// Alternative names of the properties for which klog has a value.
const ALIASES: [(&str, &str); 4] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("compression.codec", "compression.type"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("max.in.flight.requests.per.connection", "max.in.flight"),
];

type Pairs<'a> = &'a [(&'a str, &'a str)];

/// The user's properties. It has no `Debug`, because they include passwords.
pub(super) struct Settings {
    properties: BTreeMap<String, String>,
    pub(super) timeout: Duration,
}

impl Settings {
    pub(super) fn read(args: &ConnectArgs) -> Result<Self> {
        let mut settings = Self {
            properties: BTreeMap::new(),
            timeout: args.timeout,
        };
        for path in &args.client_config {
            let text = String::from_utf8(crate::select::read_properties(path)?)
                .ok()
                .filter(|text| !text.contains('\0'));
            let text = text.ok_or_else(|| {
                Error::invalid_argument(format!(
                    "{} is not UTF-8; convert it with iconv",
                    path.display()
                ))
            })?;
            let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
            for (index, line) in text.split(['\n', '\r']).map(str::trim).enumerate() {
                if !(line.is_empty() || line.starts_with('#')) {
                    settings.set(line).map_err(|e| {
                        e.context(format_args!("{}, line {}", path.display(), index + 1))
                    })?;
                }
            }
        }
        for pair in &args.client_property {
            settings.set(pair).map_err(|e| e.context("-X"))?;
        }
        if let Some(servers) = &args.bootstrap_server {
            settings.set(&format!("bootstrap.servers={servers}"))?;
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

    /// Errors quote no value, and no text that could be part of one.
    fn set(&mut self, pair: &str) -> Result<()> {
        let is_key = |key: &str| {
            key.bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_'))
        };
        let pair = pair
            .split_once('=')
            .map(|(key, value)| (key.trim(), value.trim()));
        let (key, value) = pair.filter(|(key, _)| is_key(key)).ok_or_else(|| {
            Error::invalid_argument("expected KEY=VALUE, with a librdkafka property as KEY")
        })?;
        if RESERVED.contains(&key.trim_start_matches("topic.")) {
            eprintln!("klog: warning: {key} is ignored, because klog sets it");
            return Ok(());
        }
        if let Err(error) = ClientConfig::new().set(key, value).create_native_config() {
            let why = match error {
                KafkaError::ClientConfig(_, why, ..) if !why.contains(value) => why,
                _ => "unknown property or invalid value".to_owned(),
            };
            return Err(Error::new(
                ErrorKind::InvalidConfig,
                format!("{key}: {why}"),
            ));
        }
        let key = ALIASES
            .iter()
            .find(|(alias, _)| *alias == key)
            .map_or(key, |(_, name)| name);
        self.properties.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    pub(super) fn servers(&self) -> &str {
        self.get("bootstrap.servers").unwrap_or_default()
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(String::as_str)
    }

    pub(super) fn observer(&self) -> Observer {
        let is_secret = |key: &str| {
            [
                "password",
                "secret",
                "passphrase",
                "key.pem",
                "oauthbearer.config",
            ]
            .iter()
            .any(|part| key.contains(part))
        };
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
    pub(super) fn client<C: ClientContext, T: FromClientConfigAndContext<C>>(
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
pub(super) struct Observer {
    secrets: Vec<String>,
    is_verbose: bool,
    pub(super) last_error: Mutex<Option<(Code, String)>>,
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

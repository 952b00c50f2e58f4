//! Translates the properties of Kafka's Java clients into librdkafka's.
//!
//! Errors quote no value, because values include passwords.

use std::path::Path;

use klog::unstable::config::parse_properties;

/// Java properties that are translated, or that librdkafka rejects with advice of its own.
const TRANSLATED: [&str; 5] = [
    "sasl.jaas.config",
    "ssl.truststore.location",
    "ssl.truststore.certificates",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
];
/// A store's type is recognised by its content, and a PEM trust store has no password.
const IMPLIED: [&str; 3] = [
    "ssl.truststore.type",
    "ssl.truststore.password",
    "ssl.keystore.type",
];
const RENAMED: [(&str, &str); 1] = [("fetch.max.wait.ms", "fetch.wait.max.ms")];
/// Java properties that do not affect whether a client can connect. One that ends in a dot is a prefix.
const UNUSED: [&str; 34] = [
    "auto.include.jmx.reporter",
    "auto.register.schemas",
    "basic.auth.",
    "buffer.memory",
    "default.api.timeout.ms",
    "exclude.internal.topics",
    "interceptor.classes",
    "key.deserializer",
    "key.serializer",
    "max.block.ms",
    "max.request.size",
    "metadata.max.idle.ms",
    "metric.reporters",
    "metrics.",
    "partitioner.",
    "receive.buffer.bytes",
    "sasl.kerberos.ticket.",
    "sasl.login.refresh.",
    "schema.registry.",
    "send.buffer.bytes",
    "socket.connection.setup.timeout.max.ms",
    "specific.avro.reader",
    "ssl.enabled.protocols",
    "ssl.keymanager.algorithm",
    "ssl.protocol",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "use.latest.version",
    "value.deserializer",
    "value.serializer",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
];
/// librdkafka has these too, but the values of a Java application do not fit klog's clients.
const UNUSED_IN_FILE: [&str; 5] = [
    "delivery.timeout.ms",
    "group.protocol",
    "max.poll.records",
    "partition.assignment.strategy",
    "retries",
];
const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// What becomes of one property.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Translation {
    Into(Vec<(&'static str, String)>),
    /// It is librdkafka's own, or unknown.
    Unchanged,
    Unused,
    /// `why` includes the remedy. Setting the property `replacement` later also resolves it.
    Impossible {
        why: String,
        replacement: Option<&'static str>,
    },
}

/// Whether a file is in Java's syntax, with escapes and continued lines. In kcat's, a backslash is an ordinary character.
pub(super) fn is_java_file(text: &[u8]) -> bool {
    let has_java_syntax = text
        .split(|byte| matches!(byte, b'\n' | b'\r'))
        .any(|line| {
            let mut line = line.trim_ascii_start().iter();
            let end = line.find(|byte| !(byte.is_ascii_alphanumeric() || b"._- \t".contains(byte)));
            matches!(end, Some(b':' | b'!'))
        });
    let is_java_key = |key: &str| {
        TRANSLATED.contains(&key)
            || IMPLIED.contains(&key)
            || RENAMED.iter().any(|(java, _)| *java == key)
            || is_unused(key)
    };
    has_java_syntax
        || parse_properties(text).is_ok_and(|all| all.iter().any(|found| is_java_key(&found.key)))
}

fn is_unused(key: &str) -> bool {
    let matches = |name: &&str| *name == key || (name.ends_with('.') && key.starts_with(name));
    UNUSED.iter().any(matches)
}

pub(super) fn translate(key: &str, value: &str, is_in_java_file: bool) -> Translation {
    let into = |key, value: &str| Translation::Into(vec![(key, value.to_owned())]);
    let impossible = |replacement, why: &str| Translation::Impossible {
        why: why.to_owned(),
        replacement,
    };
    match key {
        "sasl.jaas.config" => match credentials(value) {
            Ok([user, password]) => {
                Translation::Into(vec![("sasl.username", user), ("sasl.password", password)])
            }
            Err(why) => impossible(Some("sasl.password"), why),
        },
        "ssl.truststore.location" => match read(value) {
            Some(store) if is_pem(&store) => into("ssl.ca.location", value),
            Some(_) => impossible(
                Some("ssl.ca.location"),
                "only a PEM trust store is supported. Convert it with `keytool -list -rfc -keystore FILE > ca.pem`, and name ca.pem here",
            ),
            None => impossible(
                Some("ssl.ca.location"),
                "cannot read the file; check the path",
            ),
        },
        "ssl.keystore.location" => match read(value) {
            Some(store) if is_pem(&store) => Translation::Into(vec![
                ("ssl.key.location", value.to_owned()),
                ("ssl.certificate.location", value.to_owned()),
            ]),
            Some(store) if store.starts_with(&JKS_MAGIC) => impossible(
                Some("ssl.keystore.location"),
                "a JKS key store is not supported. Convert it with `keytool -importkeystore -srckeystore FILE -destkeystore client.p12 -deststoretype PKCS12`, and name client.p12 here",
            ),
            _ => Translation::Unchanged,
        },
        "ssl.truststore.certificates" => into("ssl.ca.pem", &with_line_breaks(value)),
        "ssl.keystore.key" => into("ssl.key.pem", &with_line_breaks(value)),
        "ssl.keystore.certificate.chain" => into("ssl.certificate.pem", &with_line_breaks(value)),
        "ssl.endpoint.identification.algorithm" if value.is_empty() => {
            into("ssl.endpoint.identification.algorithm", "none")
        }
        "ssl.cipher.suites" if is_in_java_file && value.starts_with("TLS_") => impossible(
            Some("ssl.cipher.suites"),
            "Java's names are not supported. Remove it, or use the names that `openssl ciphers` prints",
        ),
        "config.providers" => impossible(
            None,
            "providers are not supported. Write the values into the file, or pass a second file with -F",
        ),
        _ if key.rsplit('.').next() == Some("class")
            && (key.starts_with("sasl.") || key.starts_with("ssl.")) =>
        {
            impossible(
                None,
                "klog cannot load Java classes. Remove it, and log in with PLAIN, SCRAM or a client certificate",
            )
        }
        _ if IMPLIED.contains(&key) => Translation::Into(Vec::new()),
        _ if is_unused(key) || (is_in_java_file && UNUSED_IN_FILE.contains(&key)) => {
            Translation::Unused
        }
        _ => match RENAMED.iter().find(|(java, _)| *java == key) {
            Some((_, name)) => into(name, value),
            None => Translation::Unchanged,
        },
    }
}

fn read(path: &str) -> Option<Vec<u8>> {
    // Not a pipe, which librdkafka could not read again.
    klog::unstable::io::read_file(&klog::RealFs, Path::new(path)).ok()?
}

fn is_pem(store: &[u8]) -> bool {
    store.windows(11).any(|found| found == b"-----BEGIN ")
}

/// Restores the lines of PEM text, which a properties file joins.
fn with_line_breaks(pem: &str) -> String {
    let mut lines = Vec::new();
    for (index, part) in pem.split("-----").enumerate() {
        if index % 2 == 1 {
            lines.push(format!("-----{part}-----\n"));
        } else {
            let base64: Vec<_> = part.chars().filter(|c| !c.is_whitespace()).collect();
            lines.extend(
                base64
                    .chunks(64)
                    .map(|line| line.iter().chain(&['\n']).collect()),
            );
        }
    }
    lines.concat()
}

/// The user name and password in `MODULE FLAG NAME=VALUE...;`.
fn credentials(jaas: &str) -> Result<[String; 2], &'static str> {
    const EXPECTED: &str = "expected `...PlainLoginModule required username=\"NAME\" password=\"PASSWORD\";` or the same with ScramLoginModule. End each line but the last with a backslash";
    let words = words(jaas).ok_or(EXPECTED)?;
    let [module, _flag, options @ ..] = &words[..] else {
        return Err(EXPECTED);
    };
    if !(module.ends_with(".PlainLoginModule") || module.ends_with(".ScramLoginModule")) {
        return Err(
            "only PlainLoginModule and ScramLoginModule are supported. Use a PLAIN or SCRAM user, or a client certificate",
        );
    }
    let (options, []) = options.as_chunks::<3>() else {
        return Err(EXPECTED);
    };
    let option = |name: &str| {
        let found = options
            .iter()
            .rfind(|[key, is, _]| key == name && is == "=");
        found.map(|[.., value]| value.clone())
    };
    if option("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err("delegation tokens are not supported. Use a SCRAM user");
    }
    Ok([
        option("username").ok_or(EXPECTED)?,
        option("password").ok_or(EXPECTED)?,
    ])
}

/// Splits one JAAS entry into words, quoted strings and equals signs. Returns `None` if a quote is not closed, or if a
/// second entry follows.
fn words(jaas: &str) -> Option<Vec<String>> {
    let (mut words, mut rest, mut has_ended) = (Vec::new(), jaas.trim_start(), false);
    while let Some(first) = rest.chars().next() {
        rest = match first {
            '/' if rest.starts_with("/*") => rest.split_once("*/")?.1,
            '/' if rest.starts_with("//") => rest.split_once('\n').map_or("", |(_, rest)| rest),
            _ if has_ended => return None,
            ';' => {
                has_ended = true;
                &rest[1..]
            }
            '"' | '\'' => {
                let (mut word, mut chars) = (String::new(), rest[1..].chars());
                loop {
                    word.push(match chars.next()? {
                        quote if quote == first => break,
                        '\\' => match chars.next()? {
                            'n' => '\n',
                            'r' => '\r',
                            't' => '\t',
                            other => other,
                        },
                        other => other,
                    });
                }
                words.push(word);
                chars.as_str()
            }
            _ => {
                let end = rest.find(|c: char| c.is_whitespace() || "=;\"'".contains(c));
                let (word, rest) = rest.split_at(end.unwrap_or(rest.len()).max(1));
                words.push(word.to_owned());
                rest
            }
        }
        .trim_start();
    }
    Some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_read_in_every_spelling() {
        for (options, password) in [
            (r#"username="u" password="p";"#, "p"),
            (
                "password = 'a\"; b=' /* note */ username=u ; // end",
                "a\"; b=",
            ),
            (
                r#"username="u" password="a\\b\"c//" serviceName="kafka""#,
                r#"a\b"c//"#,
            ),
            (r#"username="u" password="";"#, ""),
        ] {
            let found = credentials(&format!("a.ScramLoginModule required {options}"));
            assert_eq!(found, Ok(["u".to_owned(), password.to_owned()]));
        }
        for (jaas, why) in [
            ("", "expected"),
            ("a.PlainLoginModule required", "expected"),
            (
                "a.PlainLoginModule required username=u password=\"p;",
                "expected",
            ),
            (
                "a.PlainLoginModule required username=u password=p; b required;",
                "expected",
            ),
            ("a.Krb5LoginModule required useKeyTab=true;", "only Plain"),
            (
                "a.ScramLoginModule required username=u password=p tokenauth=true;",
                "tokens",
            ),
        ] {
            assert!(credentials(jaas).unwrap_err().contains(why), "{jaas}");
        }
    }

    #[test]
    fn only_a_file_that_kcat_would_reject_is_read_as_java() {
        assert!(!is_java_file(
            b"# note: x!\nsasl.password=a\\b:!\\\nbootstrap.servers=h:1\n"
        ));
        for java in [
            "! note",
            "client.id: a",
            "ssl.truststore.type=PEM",
            "a=h:1,\\\n  i-2:1",
        ] {
            assert!(is_java_file(java.as_bytes()), "{java}");
        }
    }
}

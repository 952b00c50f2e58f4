//! Creating and describing the cluster's topics.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use klog::ErrorKind;
use rdkafka::admin::{AdminClient, AdminOptions, ConfigEntry, ConfigSource, ResourceSpecifier};
use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::metadata::MetadataTopic;

use super::client::{Client, POLL};
use super::fault::{Fault, Outcome, Stopwatch, fatal};
use super::native::{Change, Rejection, change_topic};
use super::new_topic::{Pairs, joined};
use super::settings::{Observer, Settings};

/// How long a new configuration may take to reach the brokers.
const SPREAD: Duration = Duration::from_secs(5);

/// Whether a topic key means the same on another cluster or in a local directory.
pub(crate) fn is_portable(key: &str) -> bool {
    let is_local = ["klog.", "internal.", "remote.", "local."]
        .iter()
        .any(|prefix| key.starts_with(prefix));
    !is_local && !key.ends_with(".replicas")
}

/// A topic's configuration. It is empty if the user may not describe it.
pub(crate) struct TopicConfig(pub(crate) Vec<ConfigEntry>);

impl TopicConfig {
    pub(crate) fn get(&self, key: &str) -> Option<String> {
        self.0.iter().find(|entry| entry.name == key)?.value.clone()
    }

    pub(crate) fn number(&self, key: &str) -> Option<i64> {
        self.get(key)?.parse().ok()
    }
}

pub(crate) struct Topics {
    admin: AdminClient<Observer>,
    timeout: Duration,
}

impl Topics {
    pub(crate) fn new(settings: &Settings) -> Outcome<Self> {
        Ok(Self {
            admin: settings.client(settings.observer(), &[], &[])?,
            timeout: settings.timeout,
        })
    }

    /// Creates a topic unless it exists, and waits until `client` sees it. Returns its partition count. Fails with INVALID_TOPIC if
    /// the name collides with another.
    pub(crate) fn create(
        &self,
        client: &Client,
        name: &str,
        partitions: i32,
        replicas: Option<i32>,
        config: &[(&str, String)],
    ) -> Outcome<i32> {
        let change = Change::Create {
            partitions,
            replicas: replicas.unwrap_or(-1),
            config,
        };
        match change_topic(self.admin.inner(), name, change, self.timeout) {
            Err(rejection) if rejection.code == Code::TopicAlreadyExists => {}
            Err(rejection) => {
                let other = (rejection.code == Code::InvalidTopic).then(|| colliding(client, name));
                let Some(other) = other.flatten() else {
                    return Err(rejection.fault("create", name, "Create"));
                };
                let text = format!(
                    "cannot create topic {name}: it collides with {other}, because Kafka takes '.' and '_' for the same; pass --rename {name}=TARGET"
                );
                return fatal(ErrorKind::InvalidTopic, text);
            }
            _ if config.is_empty() => eprintln!("klog: created topic {name}"),
            _ => eprintln!("klog: created topic {name} with {}", joined(config)),
        }
        wait_for(client, name, 1)
    }

    pub(crate) fn grow(&self, client: &Client, name: &str, partitions: i32) -> Outcome<i32> {
        let change = Change::Grow {
            partitions: partitions.unsigned_abs() as usize,
        };
        match change_topic(self.admin.inner(), name, change, self.timeout) {
            // Another source was faster.
            Err(rejection) if rejection.code == Code::InvalidPartitions => {}
            Err(rejection) => return Err(rejection.fault("add partitions to", name, "Alter")),
            _ => eprintln!("klog: topic {name} now has {partitions} partitions"),
        }
        wait_for(client, name, partitions)
    }

    /// Sets some keys of a topic that has the configuration `present`. Returns the new one, once a broker shows the change.
    pub(crate) fn alter(
        &self,
        name: &str,
        present: &TopicConfig,
        changes: &[(&str, String)],
    ) -> Outcome<TopicConfig> {
        let mut overrides = changes.to_vec();
        for entry in &present.0 {
            if entry.source == ConfigSource::DynamicTopic
                && changes.iter().all(|(key, _)| *key != entry.name)
            {
                overrides.extend(entry.value.clone().map(|value| (&*entry.name, value)));
            }
        }
        change_topic(
            self.admin.inner(),
            name,
            Change::Configure(&overrides),
            self.timeout,
        )
        .map_err(|rejection| rejection.fault("configure", name, "AlterConfigs"))?;
        let waiting = Stopwatch::start();
        while waiting.elapsed() < SPREAD {
            let config = self.config(name)?;
            if changes
                .iter()
                .all(|(key, value)| config.get(key).as_ref() == Some(value))
            {
                eprintln!("klog: topic {name} now has {}", joined(changes));
                return Ok(config);
            }
            std::thread::park_timeout(POLL);
        }
        Err(Fault::Transient(format!(
            "the cluster has accepted {} for topic {name}, but does not apply it",
            joined(changes)
        )))
    }

    pub(crate) fn config(&self, name: &str) -> Outcome<TopicConfig> {
        // The result is also empty while a broker has not learnt of a new topic.
        for _ in 0..10 {
            let described = block_on(self.admin.describe_configs(
                [&ResourceSpecifier::Topic(name)],
                &AdminOptions::new().request_timeout(Some(self.timeout)),
            ));
            match described
                .map_err(|e| Fault::of(format_args!("describe topic {name}"), &e))?
                .pop()
            {
                Some(Ok(found)) if !found.entries.is_empty() => {
                    return Ok(TopicConfig(found.entries));
                }
                _ => std::thread::park_timeout(POLL),
            }
        }
        crate::output::terminal::warn_once(
            name,
            format_args!(
                "the configuration of topic {name} is neither checked nor copied: the user needs the ACL DescribeConfigs on it"
            ),
        );
        Ok(TopicConfig(Vec::new()))
    }
}

impl Rejection {
    /// The error of an `action` on a topic, which needs the ACL for `operation`.
    fn fault(&self, action: &str, name: &str, operation: &str) -> Fault {
        let reason = match &*self.reason {
            "" => String::new(),
            reason => format!(" ({reason})"),
        };
        Fault::needing(
            format_args!("{action} topic {name}{reason}"),
            &KafkaError::AdminOp(self.code),
            format_args!("{operation} on topic {name}"),
        )
    }
}

/// Applies the first of some configurations that the cluster allows. A managed one has bounds that no request reveals.
pub(crate) fn first_allowed<T>(
    configs: &[Pairs],
    apply: impl Fn(&Pairs) -> Outcome<T>,
) -> Outcome<T> {
    let mut outcome = apply(&configs[0]);
    for config in &configs[1..] {
        if matches!(&outcome, Err(Fault::Fatal(e)) if e.kind() == ErrorKind::InvalidConfig) {
            outcome = apply(config);
        }
    }
    outcome
}

/// The topic whose name differs from `name` only in dots and underscores.
fn colliding(client: &Client, name: &str) -> Option<String> {
    let all = client.consumer.fetch_metadata(None, client.timeout).ok()?;
    let mut names = all.topics().iter().map(MetadataTopic::name);
    let found =
        names.find(|other| *other != name && other.replace('.', "_") == name.replace('.', "_"));
    found.map(str::to_owned)
}

fn wait_for(client: &Client, name: &str, partitions: i32) -> Outcome<i32> {
    let waiting = Stopwatch::start();
    while waiting.elapsed() < client.timeout {
        if let Some(count) = client
            .partitions(name)?
            .filter(|count| *count >= partitions)
        {
            return Ok(count);
        }
        std::thread::park_timeout(POLL);
    }
    Err(Fault::Transient(format!(
        "topic {name} is not available yet"
    )))
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(std::thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    #[allow(
        clippy::disallowed_methods,
        reason = "the command has no key destructors"
    )]
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut future = std::pin::pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => std::thread::park(),
        }
    }
}

//! Creating and describing the cluster's topics.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use klog::error::ErrorKind;
use rdkafka::admin::{
    AdminClient, AdminOptions, AlterConfig, ConfigEntry, ConfigSource, NewPartitions, NewTopic,
    ResourceSpecifier, TopicReplication,
};
use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::metadata::MetadataTopic;

use super::client::{Client, POLL};
use super::fault::{Fault, Outcome, Stopwatch, fatal};
use super::new_topic::joined;
use super::settings::{Observer, Settings};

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
    options: AdminOptions,
}

impl Topics {
    pub(crate) fn new(settings: &Settings) -> Outcome<Self> {
        let timeout = Some(settings.timeout);
        Ok(Self {
            admin: settings.client(settings.observer(), &[], &[])?,
            options: AdminOptions::new()
                .request_timeout(timeout)
                .operation_timeout(timeout),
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
        let acl = format!("Create on topic {name}");
        let fault = |e| Fault::needing(format_args!("create topic {name}"), &e, &acl);
        let topic = NewTopic::new(
            name,
            partitions,
            TopicReplication::Fixed(replicas.unwrap_or(-1)),
        );
        let topic = config
            .iter()
            .fold(topic, |topic, (key, value)| topic.set(key, value));
        match block_on(self.admin.create_topics([&topic], &self.options))
            .map_err(fault)?
            .pop()
        {
            Some(Err((_, Code::TopicAlreadyExists))) => {}
            Some(Err((_, code))) => {
                let other = (code == Code::InvalidTopic).then(|| colliding(client, name));
                let Some(other) = other.flatten() else {
                    return Err(fault(KafkaError::AdminOp(code)));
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
        let acl = format!("Alter on topic {name}");
        let fault = |e| Fault::needing(format_args!("add partitions to topic {name}"), &e, &acl);
        let request = NewPartitions::new(name, partitions.unsigned_abs() as usize);
        match block_on(self.admin.create_partitions([&request], &self.options))
            .map_err(fault)?
            .pop()
        {
            // Another source was faster.
            Some(Err((_, Code::InvalidPartitions))) => {}
            Some(Err((_, code))) => return Err(fault(KafkaError::AdminOp(code))),
            _ => eprintln!("klog: topic {name} now has {partitions} partitions"),
        }
        wait_for(client, name, partitions)
    }

    /// Sets some keys of a topic that has the configuration `present`.
    pub(crate) fn alter(
        &self,
        name: &str,
        present: &TopicConfig,
        changes: &[(&str, String)],
    ) -> Outcome<()> {
        let acl = format!("AlterConfigs on topic {name}");
        let fault = |e| Fault::needing(format_args!("configure topic {name}"), &e, &acl);
        // The request replaces all overrides.
        let overrides = (present.0.iter())
            .filter(|entry| entry.source == ConfigSource::DynamicTopic)
            .filter_map(|entry| Some((&*entry.name, entry.value.as_ref()?)));
        let request = overrides
            .chain(changes.iter().map(|(key, value)| (*key, value)))
            .fold(
                AlterConfig::new(ResourceSpecifier::Topic(name)),
                |request, (key, value)| request.set(key, value),
            );
        let altered = block_on(self.admin.alter_configs([&request], &self.options));
        if let Some(Err((_, code))) = altered.map_err(fault)?.pop() {
            return Err(fault(KafkaError::AdminOp(code)));
        }
        eprintln!("klog: topic {name} now has {}", joined(changes));
        Ok(())
    }

    pub(crate) fn config(&self, name: &str) -> Outcome<TopicConfig> {
        // The result is also empty while a broker has not learnt of a new topic.
        for _ in 0..10 {
            let described = block_on(
                self.admin
                    .describe_configs([&ResourceSpecifier::Topic(name)], &self.options),
            );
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

//! The arguments that `klog push` and `klog pull` share.

use std::path::PathBuf;
use std::time::Duration;

use klog::unstable::format::names::check_topic;

use crate::options::values;

/// How to reach the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct ConnectArgs {
    /// Connect to these brokers, separated by commas. Required unless -F or -X sets bootstrap.servers.
    #[arg(long, short = 'b', value_name = "HOST:PORT")]
    pub(crate) bootstrap_server: Option<String>,
    /// Read librdkafka properties from this file, one KEY=VALUE per line, or a Java client's properties.
    #[arg(long, short = 'F', value_name = "FILE")]
    pub(crate) client_config: Vec<PathBuf>,
    /// Set a librdkafka property. A password leaves the process's arguments at its start; a file keeps it out of the shell's history too.
    #[arg(long, short = 'X', value_name = "KEY=VALUE")]
    pub(crate) client_property: Vec<String>,
    /// Give up when the cluster makes no progress for this long; with --follow, reconnect. A single run also waits this long for
    /// an open transaction that holds records back.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = timeout)]
    pub(crate) timeout: Duration,
    /// Keep copying new records and partitions, and wait out outages, until interrupted.
    #[arg(long, short = 'f')]
    pub(crate) follow: bool,
    /// Exit with this status if the cluster was unavailable, so that running the command again may succeed.
    #[arg(long, value_name = "N", default_value = "1", conflicts_with = "follow", value_parser = clap::value_parser!(u8).range(1..=125))]
    pub(crate) retry_exit_code: u8,
}

pub(crate) fn name(text: &str) -> Result<String, String> {
    check_topic(text)
        .map(|()| text.to_owned())
        .map_err(|e| e.to_string())
}

fn timeout(text: &str) -> Result<Duration, String> {
    let timeout =
        Some(values::duration(text)?).filter(|timeout| (1..=3600).contains(&timeout.as_secs()));
    timeout.ok_or_else(|| "expected between 1s and 1h".to_owned())
}

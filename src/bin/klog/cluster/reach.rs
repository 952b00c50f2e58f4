//! Explains why brokers do not answer. librdkafka reports a wrong address or protocol only as a timeout.

use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use super::settings::Settings;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Bounds the time that an explanation takes in a large cluster.
const PROBES_MAX: usize = 3;

/// What to check if no bootstrap server answers.
pub(super) fn bootstrap_remedy(settings: &Settings) -> String {
    let mut servers = bootstrap_servers(settings).take(PROBES_MAX);
    let Some(server) = servers.find(|server| probe(server).is_ok()) else {
        return "check that a broker listens there".to_owned();
    };
    format!(
        "{server} accepts connections, so check that security.protocol={} matches its listener (PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL). On a slow link, raise --timeout",
        settings.get("security.protocol").unwrap_or("PLAINTEXT")
    )
}

/// Names an address that the cluster advertised in this session and that accepts no connection.
pub(super) fn unreachable_broker(settings: &Settings) -> Option<String> {
    let advertised = settings.advertised.take();
    advertised
        .iter()
        .filter(|address| !bootstrap_servers(settings).any(|server| server == *address))
        .take(PROBES_MAX)
        .find_map(|address| {
            let error = probe(address).err()?;
            Some(format!(
                "the cluster advertises the broker {address}, which is unreachable from here ({error}); check that it runs, and its advertised.listeners"
            ))
        })
}

fn bootstrap_servers(settings: &Settings) -> impl Iterator<Item = &str> {
    let servers = settings.servers().split(',').map(str::trim);
    servers.map(|server| server.split_once("://").map_or(server, |(_, rest)| rest))
}

fn probe(address: &str) -> std::io::Result<()> {
    let mut outcome = Err(std::io::ErrorKind::AddrNotAvailable.into());
    for address in address.to_socket_addrs()? {
        outcome =
            outcome.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).map(drop));
    }
    outcome
}

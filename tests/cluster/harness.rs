//! Brokers that keep their ports across restarts, and commands in the background. The benchmark uses them too.
#![allow(dead_code, reason = "each binary uses the part it needs")]

use std::net::TcpListener;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::support::broker::Broker;
use crate::support::{command, tree};

/// The command under test. `KLOG_COMMAND` selects another build, such as that of a release archive.
pub(crate) fn klog() -> Command {
    Command::new(std::env::var_os("KLOG_COMMAND").unwrap_or_else(|| command::binary().into()))
}

/// An unused loopback address. Its port is below the ephemeral range, so no connection takes it while a broker is down.
pub(crate) fn free_address() -> String {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    loop {
        let port =
            20_000 + (std::process::id() * 32 + TRIED.fetch_add(1, Ordering::Relaxed)) % 12_000;
        let address = format!("127.0.0.1:{port}");
        if TcpListener::bind(&address).is_ok() {
            return address;
        }
    }
}

pub(crate) struct Cluster {
    brokers: Vec<Option<Broker>>,
    properties: Vec<Vec<String>>,
    pub(crate) servers: String,
    root: TempDir,
}

impl Cluster {
    /// Starts nodes that each replicate everything. `more` is appended to their properties.
    pub(crate) fn start(nodes: usize, more: &[String]) -> Self {
        Self::with_listeners(nodes, "", "", more)
    }

    /// `listeners` and `advertised` are appended to the nodes' own.
    pub(crate) fn with_listeners(
        nodes: usize,
        listeners: &str,
        advertised: &str,
        more: &[String],
    ) -> Self {
        let addresses = || (0..nodes).map(|_| free_address()).collect::<Vec<_>>();
        let (servers, controllers) = (addresses(), addresses());
        let voters: Vec<_> = controllers
            .iter()
            .enumerate()
            .map(|(id, address)| format!("{id}@{address}"))
            .collect();
        let of_node = |id: usize| {
            let own = [
                format!("node.id={id}"),
                format!("controller.quorum.voters={}", voters.join(",")),
                format!(
                    "listeners=PLAINTEXT://{},CONTROLLER://{}{listeners}",
                    servers[id], controllers[id]
                ),
                format!(
                    "advertised.listeners=PLAINTEXT://{}{advertised}",
                    servers[id]
                ),
                format!("default.replication.factor={nodes}"),
                format!("offsets.topic.replication.factor={nodes}"),
                format!("transaction.state.log.replication.factor={nodes}"),
                format!("transaction.state.log.min.isr={}", nodes.min(2)),
                format!("min.insync.replicas={}", nodes.min(2)),
                "log.initial.task.delay.ms=3600000".to_owned(),
            ];
            [&own, more].concat()
        };
        let mut cluster = Self {
            brokers: (0..nodes).map(|_| None).collect(),
            properties: (0..nodes).map(of_node).collect(),
            servers: servers.join(","),
            root: tree::scratch(),
        };
        cluster.start_stopped();
        cluster
    }

    pub(crate) fn start_stopped(&mut self) {
        // Together, because a node waits for the quorum.
        std::thread::scope(|scope| {
            for (id, (broker, properties)) in
                self.brokers.iter_mut().zip(&self.properties).enumerate()
            {
                let dir = self.root.path().join(format!("node{id}"));
                scope.spawn(move || {
                    let properties: Vec<_> = properties.iter().map(String::as_str).collect();
                    broker.get_or_insert_with(|| Broker::start_with(&dir, &properties));
                });
            }
        });
    }

    /// The size of a partition's segments on all nodes.
    pub(crate) fn stored_bytes(&self, partition: &str) -> u64 {
        let dirs = (0..self.brokers.len())
            .map(|id| self.root.path().join(format!("node{id}/{partition}")));
        let files = dirs.flat_map(std::fs::read_dir).flatten().flatten();
        let segments = files.filter(|file| file.path().extension().is_some_and(|end| end == "log"));
        segments
            .flat_map(|file| file.metadata())
            .map(|file| file.len())
            .sum()
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.brokers[id].take().unwrap().kill();
    }

    pub(crate) fn broker(&mut self) -> &mut Broker {
        self.brokers.iter_mut().flatten().next().unwrap()
    }
}

/// A child process that is killed when this is dropped.
pub(crate) struct Background(pub(crate) Child);

impl Background {
    #[track_caller]
    pub(crate) fn wait(&mut self) -> std::process::ExitStatus {
        wait_until(|| self.0.try_wait().unwrap().is_some());
        self.0.wait().unwrap()
    }

    pub(crate) fn signal(&self, name: &str) {
        let kill = format!("kill -{name} {}", self.0.id());
        assert!(
            Command::new("sh")
                .args(["-c", &kill])
                .status()
                .unwrap()
                .success()
        );
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[track_caller]
pub(crate) fn wait_until(mut is_true: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_true() {
        assert!(began.elapsed() < Duration::from_mins(3), "timed out");
        std::thread::sleep(Duration::from_millis(300));
    }
}

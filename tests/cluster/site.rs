//! A working directory for commands, and one broker that the tests share.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tempfile::TempDir;

use crate::harness::{Background, Cluster, free_address, klog, wait_until};
use crate::support::engine::{Home, NOW, Rec, append, log, rec};
use crate::support::{jvm, tree};

pub(crate) const PASSWORD: &str = "correct-horse";

/// A broker with a PLAINTEXT and a SASL_SSL listener, and one that advertises another address than its own. It runs while a
/// test uses it. Of its users, only `limited` needs ACLs.
struct Shared {
    cluster: Mutex<Cluster>,
    secure_address: String,
    far_addresses: [String; 2],
    keys: TempDir,
}

impl Shared {
    fn get() -> Arc<Self> {
        static RUNNING: Mutex<Weak<Shared>> = Mutex::new(Weak::new());
        let mut running = RUNNING.lock();
        let shared = running.upgrade().unwrap_or_else(|| Arc::new(Self::start()));
        *running = Arc::downgrade(&shared);
        shared
    }

    fn start() -> Self {
        let (keys, secure_address) = (tree::scratch(), free_address());
        for action in [
            "-genkeypair -keyalg EC -dname CN=broker -ext san=ip:127.0.0.1",
            "-exportcert -rfc -file ca.pem",
        ] {
            let arguments = format!("{action} -keystore keys.p12 -storepass {PASSWORD}");
            let made = Command::new(jvm::java().with_file_name("keytool"))
                .args(arguments.split(' '))
                .current_dir(&keys)
                .output()
                .unwrap();
            assert!(made.status.success(), "{made:?}");
        }
        let module = "sasl.jaas.config=org.apache.kafka.common.security";
        let properties = [
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL,FAR:PLAINTEXT".to_owned(),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            "create.topic.policy.class.name=io.klog.interop.ManagedPolicy".to_owned(),
            "alter.config.policy.class.name=io.klog.interop.ManagedPolicy".to_owned(),
            "super.users=User:ANONYMOUS;User:app".to_owned(),
            "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN".to_owned(),
            format!("listener.name.sasl_ssl.scram-sha-512.{module}.scram.ScramLoginModule required;"),
            format!("listener.name.sasl_ssl.plain.{module}.plain.PlainLoginModule required user_app=\"{PASSWORD}\" user_limited=\"{PASSWORD}\";"),
            format!("ssl.keystore.location={}/keys.p12", keys.path().display()),
            format!("ssl.keystore.password={PASSWORD}"),
        ];
        let far_addresses = [free_address(), free_address()];
        let [listeners, advertised] = far_addresses
            .each_ref()
            .map(|far| format!(",SASL_SSL://{secure_address},FAR://{far}"));
        let mut cluster = Cluster::with_listeners(1, &listeners, &advertised, &properties);
        cluster.broker().lines(&["scram", "app", PASSWORD]);
        Self {
            cluster: Mutex::new(cluster),
            secure_address,
            far_addresses,
            keys,
        }
    }
}

/// In its command lines, `-b` connects to the broker, and the file `secure` has the properties for SASL_SSL.
pub(crate) struct Site {
    root: TempDir,
    pub(crate) servers: String,
    shared: Option<Arc<Shared>>,
}

impl Site {
    pub(crate) fn of(servers: &str) -> Self {
        Self {
            root: tree::scratch(),
            servers: servers.to_owned(),
            shared: None,
        }
    }

    pub(crate) fn new() -> Self {
        let shared = Shared::get();
        let site = Self::of(&shared.cluster.lock().servers);
        let properties = format!(
            "\u{feff}# As saved on Windows\r\nbootstrap.servers={}\r\nsecurity.protocol = SASL_SSL\r\n\r\nssl.ca.location={}/ca.pem\r\n\
             sasl.mechanism=SCRAM-SHA-512\r\nsasl.username=app\r\nsasl.password={PASSWORD}\r\n",
            shared.secure_address,
            shared.keys.path().display()
        );
        std::fs::write(site.path("secure"), properties).unwrap();
        Self {
            shared: Some(shared),
            ..site
        }
    }

    /// The address of the SASL_SSL listener, and the directory with its `ca.pem` and `keys.p12`.
    pub(crate) fn secure(&self) -> (&str, std::path::Display<'_>) {
        let shared = self.shared.as_ref().unwrap();
        (&shared.secure_address, shared.keys.path().display())
    }

    /// The address of a listener, and the unused one that it advertises.
    pub(crate) fn far_addresses(&self) -> [String; 2] {
        self.shared.as_ref().unwrap().far_addresses.clone()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(crate) fn home(&self, dir: &str) -> Home {
        std::fs::create_dir_all(self.path(dir)).unwrap();
        Home::at(&self.path(dir)).with_klog_defaults()
    }

    /// Appends a batch for each word of `values`.
    pub(crate) fn append(&self, dir: &str, partition: &str, values: &str) {
        let records: Vec<_> = values
            .split(' ')
            .map(|value| rec(NOW, "k", value))
            .collect();
        self.append_records(dir, partition, &records);
    }

    /// Appends a batch for each record.
    pub(crate) fn append_records(&self, dir: &str, partition: &str, records: &[Rec]) {
        let manager = self.home(dir).open();
        for record in records.chunks(1) {
            append(&log(&manager, partition), record);
        }
        manager.close().unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let mut command = klog();
        command
            .args(
                line.replace(" -b", &format!(" -b {}", self.servers))
                    .split(' '),
            )
            .current_dir(&self.root);
        command
    }

    /// Checks the exit status, and that standard output or error contains `part`. Returns standard output.
    #[track_caller]
    pub(crate) fn expect(&self, line: &str, code: i32, part: &str) -> String {
        self.expect_all(line, code, &[part])
    }

    #[track_caller]
    pub(crate) fn expect_all(&self, line: &str, code: i32, parts: &[&str]) -> String {
        let output = self.command(line).output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        let all = format!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
        assert!(
            output.status.code() == Some(code) && parts.iter().all(|part| all.contains(part)),
            "{line}: {}, expected {parts:?}:\n{all}",
            output.status
        );
        assert!(!all.contains(PASSWORD), "{all}");
        stdout
    }

    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        self.expect(line, 0, "")
    }

    #[track_caller]
    pub(crate) fn expect_no_warning(&self, line: &str) {
        let output = self.command(line).output().unwrap();
        assert!(
            output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("warning"),
            "{line}: {output:?}"
        );
    }

    /// Returns standard error of a command that succeeds.
    #[track_caller]
    pub(crate) fn said(&self, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    pub(crate) fn output(&self, line: &str) -> std::process::Output {
        self.command(line).output().unwrap()
    }

    pub(crate) fn succeeds(&self, line: &str) -> bool {
        self.command(line).output().unwrap().status.success()
    }

    /// Standard error goes to the file `errors`.
    pub(crate) fn spawn(&self, line: &str) -> Background {
        let errors = std::fs::File::create(self.path("errors")).unwrap();
        Background(
            self.command(line)
                .stdout(Stdio::null())
                .stderr(errors)
                .spawn()
                .unwrap(),
        )
    }

    pub(crate) fn errors(&self) -> String {
        std::fs::read_to_string(self.path("errors")).unwrap()
    }

    /// Waits until `process`, which keeps running, has printed `part` to standard error.
    #[track_caller]
    pub(crate) fn wait_for_error(&self, process: &mut Background, part: &str) {
        wait_until(|| {
            assert!(process.0.try_wait().unwrap().is_none(), "{}", self.errors());
            self.errors().contains(part)
        });
    }

    /// Repeats a command until it prints `part`, while `other` keeps running.
    #[track_caller]
    pub(crate) fn wait_for(&self, other: &mut Background, line: &str, part: &str) {
        wait_until(|| {
            assert!(other.0.try_wait().unwrap().is_none(), "{}", self.errors());
            String::from_utf8_lossy(&self.command(line).output().unwrap().stdout).contains(part)
        });
    }

    /// Sends a request to the shared broker's Java clients.
    pub(crate) fn kafka(&self, request: &str) -> Vec<String> {
        self.kafka_fields(&request.split(' ').collect::<Vec<_>>())
    }

    pub(crate) fn kafka_fields(&self, fields: &[&str]) -> Vec<String> {
        self.shared
            .as_ref()
            .unwrap()
            .cluster
            .lock()
            .broker()
            .lines(fields)
    }

    /// The overrides of a topic in the cluster, separated by spaces.
    pub(crate) fn overrides(&self, topic: &str) -> String {
        let (lines, prefix) = (self.kafka(&format!("configs {topic}")), format!("{topic} "));
        let pairs = lines.iter().filter_map(|line| {
            line.strip_prefix(&prefix)?
                .strip_suffix(" DYNAMIC_TOPIC_CONFIG")
        });
        pairs.collect::<Vec<_>>().join(" ")
    }

    /// Removes the checkpoint that proves which logs `dir` must have.
    pub(crate) fn forget_logs(&self, dir: &str) {
        std::fs::remove_file(self.path(dir).join("recovery-point-offset-checkpoint")).unwrap();
    }

    /// The values that a request of the Java consumer returns.
    pub(crate) fn consume(&self, request: &str) -> String {
        let lines = self.kafka(&format!("consume {request}"));
        lines
            .iter()
            .filter_map(|line| line.rsplit(' ').next())
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// A commit returns before its markers are written, so this waits while records are only missing.
    #[track_caller]
    pub(crate) fn assert_committed(&self, partition: &str, values: &str) {
        wait_until(|| {
            let found = self.consume(&format!("{partition} read_committed"));
            assert!(
                values.starts_with(&found),
                "{partition} has {found:?}, expected {values:?}"
            );
            found == values
        });
    }
}

/// Text of `len` bytes that does not compress.
pub(crate) fn noise(seed: u64, len: usize) -> String {
    let bytes = crate::support::random::Random::new(seed).bytes(len);
    bytes
        .iter()
        .map(|byte| char::from(b'0' + byte % 64))
        .collect()
}

//! A manager with its background threads for Rust programs, and the printing of warnings.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use super::Background;
use crate::config::ConfigSet;
use crate::error::Result;
use crate::io::print_if_ready;
use crate::log::{Event, EventKind, EventListener};
use crate::manager::{Access, Manager, ManagerOptions, MissingDir};

/// A [`Manager`] that syncs, retains and compacts its logs in its own threads, and prints warnings to standard error. Its logs keep to
/// the limits that are stated, and delete nothing else.
///
/// For other options use [`Manager::open`], which starts no thread and prints nothing. Then add a [`Background`] and an
/// [`EventStream`](super::EventStream).
///
/// ```
/// use klog::{Application, ConfigSet, CreateOptions, TopicPartition};
///
/// # let dir = tempfile::tempdir().expect("a temporary directory");
/// let mut config = ConfigSet::broker();
/// config.set_topic("orders", "retention.bytes", "5000000")?;
/// let manager = Application::open(dir.path(), &config)?;
/// let orders = manager.get_or_create_log(&TopicPartition::new("orders", 0), &CreateOptions::default())?;
/// orders.append_one(None, Some(b"paid"))?;
/// manager.close()?;
/// # Ok::<(), klog::Error>(())
/// ```
#[derive(Debug)]
pub struct Application {
    background: Background,
    manager: Arc<Manager>,
    _printer: WarningPrinter,
}

impl Application {
    /// Opens one log directory, and creates it if necessary. `config` is a set of broker keys. See [`Manager::open`].
    pub fn open(dir: impl Into<PathBuf>, config: &ConfigSet) -> Result<Self> {
        let mut options = ManagerOptions::new(vec![dir.into()], Arc::new(config.resolve()?));
        options.missing_dir = MissingDir::Create;
        let manager = Arc::new(Manager::open(options)?);
        Ok(Self {
            _printer: WarningPrinter::start(&manager)?,
            background: Background::start(&manager, Arc::default())?,
            manager,
        })
    }

    /// Ends the background work, and then runs [`Manager::close`].
    pub fn close(self) -> Result<()> {
        drop(self.background);
        self.manager.close()
    }
}

impl Deref for Application {
    type Target = Arc<Manager>;

    fn deref(&self) -> &Arc<Manager> {
        &self.manager
    }
}

/// Prints a manager's warnings to standard error until it is dropped. It needs no thread.
#[derive(Debug)]
pub(crate) struct WarningPrinter {
    _listener: Arc<dyn EventListener>,
}

#[derive(Debug)]
struct Listener {
    kinds: u64,
}

impl WarningPrinter {
    pub(crate) fn start(manager: &Manager) -> Result<Self> {
        let warnings = EventKind::ALL.iter().filter(|kind| kind.is_warning());
        let mut kinds = warnings.fold(0, |bits, kind| bits | kind.bit());
        if manager.access() == Access::ReadOnly {
            // It recovers in memory whatever a running owner has not flushed yet.
            kinds &= !(EventKind::Recovered.bit() | EventKind::Repaired.bit());
        }
        let listener: Arc<dyn EventListener> = Arc::new(Listener { kinds });
        manager.listen(&listener)?;
        Ok(Self {
            _listener: listener,
        })
    }
}

impl EventListener for Listener {
    fn wanted(&self) -> u64 {
        self.kinds
    }

    fn receive(&self, event: &Arc<Event>) {
        let subject = match (&event.partition, &event.dir) {
            (Some(partition), _) => format!("{partition}: "),
            (None, Some(dir)) => format!("{}: ", dir.display()),
            (None, None) => String::new(),
        };
        let kind = event.kind.name();
        print_if_ready(&format!("klog: {kind}: {subject}{}", event.text));
    }

    fn end(&self) {}
}

//! A directory's `meta.properties`, which is written only on request. Implements manager.md 1.6, klog.h.

use std::path::Path;

use super::{Dirs, LogDir};
use crate::error::{Error, ErrorKind, Result};
use crate::format::meta_properties::{self, MetaProperties};
use crate::format::uuid::Uuid;
use crate::io::{FileSystem, exists, read_file, replace_file};
use crate::manager::report::Report;

impl Dirs {
    /// Writes the `meta.properties` of `dir`, unless an equal file exists. Fails if a different file exists, or if the values contradict
    /// those of another directory.
    pub(crate) fn create_meta(
        &self,
        dir: &Path,
        cluster_id: &str,
        node_id: i32,
        directory_id: Option<Uuid>,
    ) -> Result<()> {
        if node_id < 0 || cluster_id.is_empty() {
            return Err(Error::invalid_argument(format!(
                "cluster.id {cluster_id:?} and node.id {node_id}: cluster.id must not be empty, and node.id must not be negative"
            )));
        }
        if let Some(id) = directory_id.filter(|id| id.is_reserved()) {
            return Err(Error::invalid_argument(format!(
                "the directory.id {id} is reserved by Kafka"
            )));
        }
        let dir = self.named(dir)?;
        dir.health.check()?;
        let (fs, path) = (dir.context.fs(), dir.path.join(meta_properties::FILE));
        let wanted = MetaProperties {
            cluster_id: Some(cluster_id.to_owned()),
            node_id: Some(node_id),
            directory_id,
        };
        let refuse = |what: String| Err(Error::invalid_argument(what).in_file(&path));
        let mut own = dir.meta.write();
        if exists(fs, &path).map_err(|e| dir.record_error(e))? {
            let is_same = own.cluster_id == wanted.cluster_id
                && own.node_id == wanted.node_id
                && (directory_id.is_none() || own.directory_id == directory_id);
            if is_same {
                return Ok(());
            }
            return refuse(format!(
                "{} has different content and was left unchanged; remove it first",
                path.display()
            ));
        }
        for other in self.all.iter().filter(|other| other.path != dir.path) {
            if let Some(what) = contradiction(&wanted, &other.meta.read()) {
                return refuse(format!(
                    "the {what} would contradict that of {}",
                    other.path.display()
                ));
            }
        }
        let id = directory_id.map_or_else(Uuid::random, Ok)?;
        replace_file(fs, &path, &meta_properties::write(cluster_id, node_id, id))
            .map_err(|e| dir.record_error(e))?;
        *own = MetaProperties {
            directory_id: Some(id),
            ..wanted
        };
        Ok(())
    }
}

/// Reads the `meta.properties` of `dir`. Without that file, no property is set.
pub(super) fn read_meta(fs: &dyn FileSystem, dir: &Path) -> Result<MetaProperties> {
    let path = dir.join(meta_properties::FILE);
    match read_file(fs, &path)? {
        Some(content) => {
            meta_properties::parse(&content).map_err(|e| e.context(dir.display()).in_file(&path))
        }
        None => Ok(MetaProperties::default()),
    }
}

/// Checks that the `meta.properties` of the directories fit together, as a broker does (tests/spec/manager.md 1.6). If two contradict each
/// other, the later directory goes offline.
pub(super) fn check_meta_agrees(dirs: &[LogDir], report: &mut Report) {
    for (i, dir) in dirs.iter().enumerate().filter(|(_, dir)| dir.is_online()) {
        let own = &dir.meta.read();
        let mut earlier = dirs.iter().take(i).filter(|other| other.is_online());
        let problem = if own.directory_id.is_some_and(Uuid::is_reserved) {
            Some("its directory.id is reserved".to_owned())
        } else {
            earlier.find_map(|other| {
                let what = contradiction(own, &other.meta.read())?;
                let path = other.path.display();
                Some(format!("its {what} contradicts that of {path}"))
            })
        };
        if let Some(problem) = problem {
            let path = dir.path.join(meta_properties::FILE);
            let text = format!("{}: {problem}", path.display());
            let error = Error::new(ErrorKind::CorruptState, text).in_file(&path);
            dir.fail(error, report);
        }
    }
}

/// The property in which two directories of one broker contradict each other, worded for an error message.
fn contradiction(own: &MetaProperties, other: &MetaProperties) -> Option<&'static str> {
    fn differ<T: PartialEq>(a: Option<&T>, b: Option<&T>) -> bool {
        matches!((a, b), (Some(a), Some(b)) if a != b)
    }
    if own.directory_id.is_some() && own.directory_id == other.directory_id {
        Some("directory.id, which must be its own,")
    } else if differ(own.cluster_id.as_ref(), other.cluster_id.as_ref()) {
        Some("cluster.id")
    } else if differ(own.node_id.as_ref(), other.node_id.as_ref()) {
        Some("node.id")
    } else {
        None
    }
}

//! Checks that `--properties` is the configuration of the broker that owns the directories.

use std::path::{Path, PathBuf};

use klog::unstable::config::parse_properties;
use klog::unstable::format::meta_properties;
use klog::unstable::io::read_file;
use klog::{Error, RealFs, Result};

/// What to do with the properties of another node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OtherNode {
    Refuse,
    Warn,
}

/// A properties file and its content.
pub(crate) type PropertiesFile<'a> = (&'a Path, Vec<u8>);

/// Whether `files` configure the node that owns `dirs`, so that a key which they omit has Kafka's default there. Warns if
/// `dirs` belong to a node and the files do not.
pub(crate) fn is_configured_by(
    dirs: &[PathBuf],
    files: &[PropertiesFile<'_>],
    other_node: OtherNode,
) -> Result<bool> {
    let Some((dir, own)) = owner(dirs).filter(|_| !files.is_empty()) else {
        return Ok(false);
    };
    let mut is_named = false;
    for (path, content) in files {
        match named_in(content)? {
            Some(node) if node != own => {
                let text = format!(
                    "{} configures node {node}, but {} belongs to node {own}; pass the server.properties of node {own}",
                    path.display(),
                    dir.display()
                );
                if other_node == OtherNode::Refuse {
                    return Err(Error::invalid_argument(text).in_file(path));
                }
                eprintln!("klog: warning: {text}");
                return Ok(false);
            }
            node => is_named |= node.is_some(),
        }
    }
    if !is_named {
        eprintln!(
            "klog: warning: --properties names no server.properties with node.id={own}, so the broker's default limits are \
             unknown and only stated limits apply"
        );
    }
    Ok(is_named)
}

/// The first directory whose `meta.properties` has a node id, and that id. Loading reports a file that cannot be read.
fn owner(dirs: &[PathBuf]) -> Option<(&Path, i32)> {
    dirs.iter().find_map(|dir| {
        let content = read_file(&RealFs, &dir.join(meta_properties::FILE)).ok()??;
        Some((&**dir, meta_properties::parse(&content).ok()?.node_id?))
    })
}

/// The node that a properties file configures.
fn named_in(content: &[u8]) -> Result<Option<i32>> {
    let properties = parse_properties(content)?;
    let get = |key: &str| {
        let property = properties.iter().find(|property| property.key == key)?;
        Some(property.value.trim())
    };
    // A meta.properties has a node id too, but says nothing about the node's configuration.
    if get("process.roles").is_none() && get("version").or_else(|| get("directory.id")).is_some() {
        return Ok(None);
    }
    let id = |key| get(key)?.parse().ok().filter(|id| *id >= 0);
    Ok(id("node.id").or_else(|| id("broker.id")))
}

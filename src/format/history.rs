//! `klog.history` in a log directory. The file is empty. It marks a copy that keeps more than its source.

/// The name of the file.
pub(crate) const FILE: &str = "klog.history";

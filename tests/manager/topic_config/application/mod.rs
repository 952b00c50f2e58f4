//! `klog.defaults=application`: a log keeps to the limits that are stated, and deletes nothing else.

mod bounds;
mod lookups;
mod stored;
mod yielding;

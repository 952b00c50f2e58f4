//! What only the `klog` command needs from the library. **Any release may change or remove these items.**
//!
//! The command is a crate of its own, so it can use only public items. Every other public path, hidden or not, stays as it was
//! released. So an item for the command is defined in a private module and exported only here. A method of a released type
//! would be part of that type's interface; use a function instead.

pub use crate::store::owner::backlog_start;

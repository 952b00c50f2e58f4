//! An ordered map, an ordered set and a sort that compile to little code.
//!
//! The compiler copies a `BTreeMap` for each pair of types, and a slice's sort for each call. A copy has about 15 KB and 7 KB of code,
//! and klog would have a hundred of each. So these are the default. Use the standard ones in the public API, for a collection that
//! can have millions of entries, and on the path of every record or job.

mod map;
mod order;
mod set;
mod sort;
#[cfg(test)]
mod tests;

pub use map::SortedMap;
pub use set::SortedSet;
pub use sort::OrderBy;

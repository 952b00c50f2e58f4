//! The structs of klog.h. Layouts are fixed (c-abi.md): fields are added only in place of `reserved` or at the
//! end, and never to structs that travel in arrays.

mod append;
mod basics;
mod manager;
mod read;
mod store;
mod table;
mod upkeep;

pub use append::*;
pub use basics::*;
pub use manager::*;
pub use read::*;
pub use store::*;
pub use table::*;
pub use upkeep::*;

//! Compares file systems with each other and with the limits of the machine, for the scenario `side-by-side`.
//!
//! **Owns**: the workloads, the machine's limit for each task, and the results of all rounds. This code is a library
//! because a bench target cannot have unit tests.
//!
//! **Never knows**: how servers are started, or what they do inside.
//!
//! Read `comparison.rs` first, then `store.rs` for the operations, and `machine.rs` for the limits.

mod comparison;
mod machine;
mod page_cache;
mod peer;
mod results;
mod store;
mod tasks;

pub use comparison::{Comparison, Scale};
pub use page_cache::evict;
pub use peer::Peer;
pub use results::{Report, Spread, format_number};
pub use store::Store;

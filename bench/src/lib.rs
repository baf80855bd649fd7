//! Measures file systems, and the machine that they run on, side by side.
//!
//! **Owns**: the workloads, what processes cost, the limits of the machine, and the comparison of all three. Two
//! programs use it:
//!
//! - `dbfs bench` answers a user: how fast is the installation that I have? It runs one workload against it.
//! - `cargo bench --bench side_by_side` answers who works on DBFS: how fast is this build, and what is in its way? It
//!   runs all workloads against an installation of its own, beside other file systems, and counts the costs of all
//!   processes.
//!
//! **Never knows**: how servers are started, or what they do inside.
//!
//! Read `comparison.rs` first, then `store.rs` for the operations, and `machine.rs` for the limits.

mod comparison;
pub mod disk;
mod error;
mod latency;
pub mod load;
mod machine;
mod peer;
mod processes;
mod results;
mod store;
mod tasks;
pub mod wire;

pub use comparison::{Comparison, Scale};
pub use error::Error;
pub use latency::Latency;
pub use machine::Machine;
pub use peer::Peer;
pub use processes::Processes;
pub use results::{Report, StoreReport};
pub use store::Store;
pub use tasks::{Action, Task, Workload};
pub use wire::congestion_control;

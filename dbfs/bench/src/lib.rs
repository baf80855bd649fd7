//! The measuring code that `dbfs bench` shares with the developers' measurements (`tests/bench/README.md`).
//!
//! **Owns**: running and timing concurrent operations, the resource use of processes, and the rates of the raw disk and
//! network.
//!
//! **Never knows**: which operations it times, or how servers are started.
//!
//! Read `load.rs` first.

pub mod disk;
mod error;
mod latency;
pub mod load;
mod processes;
pub mod wire;

pub use error::Error;
pub use latency::Latency;
pub use processes::Processes;
pub use wire::congestion_control;

//! The harness for fuzz targets ([`fuzz`]) and for end-to-end tests with real processes and faults.
//!
//! **Owns**: starting an installation of the real binary on separate loopback ports in a temporary directory, running
//! commands against it, killing and restarting single processes, cutting the network between them ([`Hosts`],
//! [`Relay`]), failing their disks ([`DiskFaults`]), and cleaning up. In-process tests use [`simulated_disk`].
//!
//! **Does not own**: anything inside a process. Tests observe only commands, exit codes, metrics and files.
//!
//! Read [`Installation`] first.

// The harness may panic: an unexpected value has to fail the test.
#![allow(clippy::indexing_slicing)]

mod allocations;
mod binary;
mod budget;
mod cleanup;
mod disk_faults;
mod files;
mod firewall;
pub mod fuzz;
pub mod history;
mod hosts;
mod installation;
mod isolation;
mod page;
pub mod partition;
mod ports;
mod process;
mod prometheus;
mod relay;
mod released;
mod s3_server;
mod seed;
pub mod simulated_disk;
mod skip;
mod socket_owners;
mod start_up;
mod statements;
mod tier;
mod transfers;
mod wait;

pub use allocations::allocated;
pub use binary::{choose_binary, dbfs_binary};
pub use budget::{Reservation, reserve};
pub use disk_faults::{DiskFault, DiskFaults};
pub use files::{digest_of, write_generated};
pub use firewall::Firewall;
pub use hosts::{Filter, Hosts};
pub use installation::{Caller, Installation, Ran, Shape, http_get, is_ready};
pub use isolation::{Isolation, enter_namespaces, isolate};
pub use page::check_page;
pub use ports::own_ports;
pub use process::{Foreground, Process, Role, interruptible, peak_memory_of, signal, started_by};
pub use prometheus::{Prometheus, promtool};
pub use relay::{Effect, Relay, Rule};
pub use released::check_released;
pub use s3_server::S3Server;
pub use seed::seed;
pub use skip::{Unavailable, skip, skip_unavailable};
pub use statements::{Statement, statements, unbounded};
pub use tier::{by_tier, is_first_tier, seeds_of_tier};
pub use wait::{Polled, eventually, eventually_within, transient, until, within};

//! The parts that every server needs, whether or not it is a member of a Raft group.
//!
//! **Owns**: listeners and their connection limits, the path of a request (admission, metrics, time limit), the count
//! of clients' load, background loops, metric tables, the HTTP endpoint for probes and metrics, and reading the limits
//! of the process's cgroup.
//!
//! **Never knows**: Raft, SQLite, or the meaning of a request. The `raft_server` crate adds those parts.
//!
//! Read [`control`] first, then [`dispatch`].

pub mod cgroup;
pub mod config;
pub mod seams;
pub mod threads;

pub mod certificate;
pub mod control;
pub mod slots;

pub mod admission;
pub mod dispatch;
pub mod fair_queue;
pub mod load;

pub mod background;

pub mod metrics;
pub mod probes;
pub mod readiness;
mod redaction;

//! Server code that both tiers share, on top of their replicated state machines.
//!
//! **Owns**: the process lifecycle (start, threads, supervision, stop), the request path (admission, metrics, task and
//! timeout), the mapping of group errors to RPC errors, background loops, uploads that have no row yet, fail points
//! around commands, and the encoding of numbers and messages in tables.
//!
//! **Never knows**: a request, a command or a table of either tier.
//!
//! Read [`process`] first, then [`dispatch`].

pub mod process;

pub mod config;
pub mod seams;
pub mod threads;

pub mod dispatch;
pub mod inspect;

pub mod admission;
pub mod fair_queue;
pub mod metrics;

pub mod background;
pub mod open_uploads;

pub mod group_error;
pub mod transition;

pub mod counter;
pub mod row;

//! What the servers of both tiers do in the same way, above their replicated state machines.
//!
//! **Owns**: the life of a process (start, threads, watch, stop), the path of a request (admission, metrics, a task and a time
//! limit), the errors that callers get from a group, background loops, uploads that have no row yet, fail points around
//! commands, and how the tables store numbers and messages.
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

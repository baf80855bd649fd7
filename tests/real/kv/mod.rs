//! Key-value stores on real processes.

mod backup;
mod commands;
mod contents;
mod direct;
mod dropped;
mod full_disk;
mod linearizable;
mod loss;
mod moves;
mod operations;
pub(crate) mod redis;
mod retries;
mod revival;
pub(crate) mod setup;
mod stopping;

//! `dbfs mount` and `dbfs unmount`: the process around the crate `mount`.
//!
//! `serve.rs` is the life of a mount process, and `unmount.rs` ends one from outside. They meet in the record of
//! `state.rs`. `fstab.rs` turns a call from mount(8) into a `dbfs mount` command line.

pub(crate) mod args;
pub(crate) mod serve;
pub(crate) mod unmount;

pub(crate) mod checks;
pub(crate) mod detach;
pub(crate) mod fstab;
pub(crate) mod metrics;
mod outcome;
pub(crate) mod state;
pub(crate) mod supervised;
pub(crate) mod system;
pub(crate) mod table;

#[cfg(test)]
mod fuzz;

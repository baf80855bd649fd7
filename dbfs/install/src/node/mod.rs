//! `dbfs node join` and `dbfs node disk`: add a server or a disk, on the server's own machine.

pub mod disk;
mod disk_list;
pub mod join;
pub(crate) mod new_server;

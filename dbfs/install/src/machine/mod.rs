//! `dbfs server`: runs every role that one machine of an installation needs, on the launcher of `dbfs up`.
//!
//! Owns the machine's record, the directories on its disks and the configurations of its processes. The supernodes own
//! the CA, the list of machines and the shared settings, and the Raft groups choose their voters themselves.
//!
//! Read [`record`] first, then [`setup`], then [`supervisor`].

mod ports;
pub(crate) mod record;

pub mod address;
mod configs;
mod data_dir;
mod disks;
mod origin;
mod roles;
mod settings;

pub mod args;
mod founding;
mod join;
mod later_token;
mod master_key;
mod setup;

mod backups;
mod check_in;
mod children;
pub mod hold;
mod inspection;
mod new_cluster;
mod profile;
mod reconfigure;
mod retire;
mod summary;
mod supervisor;

pub(crate) mod command;
pub mod config_command;
pub(crate) mod disk_change;
pub mod local;
mod service;

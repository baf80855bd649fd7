//! A local installation: processes of this binary on loopback, with a persistent CA, users and data.
//!
//! Owns the installation's directory, its processes and the profile of the user who started it. Interacts with the
//! servers only through their configuration and the status that they report.
//!
//! Read [`layout`] first (the files of an installation), then [`launch`], then [`up`].

pub mod layout;

pub(crate) mod clusters;
pub mod encrypt;
mod gateways;
mod ports;
pub mod provision;

pub mod launch;
pub(crate) mod probe;
pub mod process;
pub(crate) mod ready;
pub(crate) mod restarts;
mod running_up;
mod s3_ports;
mod start_status;

pub mod down;
pub mod up;

//! A local installation: processes of this binary on loopback, with a persistent CA, users and data.
//!
//! Owns the installation's directory, its processes and the profile of the user who started it. Interacts with the
//! servers only through their configuration and the status that they report.
//!
//! Read [`layout`] first (the files of an installation), then [`launch`], then [`up`].

pub(crate) mod layout;

pub(crate) mod clusters;
pub(crate) mod encrypt;
mod gateways;
mod ports;
pub(crate) mod provision;

pub(crate) mod launch;
pub(crate) mod probe;
pub(crate) mod process;
pub(crate) mod ready;
pub(crate) mod restarts;
mod running_up;
mod s3_ports;
mod start_status;

pub(crate) mod down;
pub(crate) mod up;

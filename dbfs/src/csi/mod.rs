//! `dbfs csi`: the three processes of the Kubernetes volume driver.
//!
//! `node/` answers the kubelet, and `mounter/` runs one `dbfs mount` per volume. They are separate, so that the first
//! can restart while pods use their volumes. They meet in the files of `state.rs` and the messages of `status.rs`.

pub(crate) mod command;

mod controller;
pub(crate) mod mounter;
mod node;
mod state;
mod status;

//! The RPCs of the file layer, one file each. The services only dispatch.
//!
//! Invariants: a call is admitted or refused at once (P10). An admitted call runs in its own task, so that a client
//! that disconnects never interrupts a commit. Calls between nodes need a certificate of the cluster (P9).

pub(crate) mod manifest_cache;

pub(crate) mod abandon;
mod batches;
pub(crate) mod cluster_metadata;
mod examination;
mod find_unreadable;
mod get_manifest;
mod get_outcome;
pub(crate) mod heartbeat;
pub(crate) mod lease_copies;
pub(crate) mod locate_chunk;
pub(crate) mod plan_chunks;
mod report_copies;
pub(crate) mod report_inventory;
pub(crate) mod seal;
mod verify_versions;

mod formation;
pub(crate) mod kept_chunks;
pub(crate) mod locations;
pub(crate) mod status;
mod strays;
pub(crate) mod ticket;

mod dispatch;

pub(crate) use dispatch::{FilesService, NodesService};

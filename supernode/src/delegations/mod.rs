//! Grants, renews and ends the delegations of shared mounts.
//!
//! Read `proto/proto/mounts.proto` first, then `model/delegations/`, `context/parking.rs` and `background.rs`.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod background;

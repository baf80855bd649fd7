//! The bulk data plane: transfers chunk bytes between clients, this node's disks, and the node of the other replica.
//!
//! [`server`] accepts connections and admits requests, [`write`] receives a chunk and forwards it to the delegate,
//! [`read`] sends a chunk, [`copy`] fetches one from another node and is throttled under client load ([`copy_pace`]).
//! `proto::bulk` specifies the protocol. Read [`server`] first.

pub mod server;

pub(crate) mod copy;
pub(crate) mod copy_pace;
pub(crate) mod read;
pub(crate) mod write;

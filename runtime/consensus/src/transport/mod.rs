//! The transport between members: `raft.proto` over mutual TLS.
//!
//! Invariant: every message names the protocol version, the kind of group, the group, the target node and its sender.
//! The receiver refuses the message if one of them does not match. If the sender's certificate has another role, the
//! receiver refuses the message without reading it. It also refuses a sender that lacks the key of the member it claims
//! to be (`message_filter.rs`).
//!
//! Read `wire.rs` for the conversions, `peers.rs` for the addresses of members, `client.rs` for the calls that
//! openraft makes, and `service.rs` for the server side.
//!
//! This crate has its own peer client and loops, because members know their leader from Raft, authenticate each other
//! by key and react to Raft state. Reusing the shared RPC client would add three modes to it, each with only one
//! caller.

mod chase;
mod client;
pub(crate) mod duplicate_identity;
mod elections;
mod entry_check;
mod heartbeats;
mod history_check;
mod label;
mod member_keys;
mod message_filter;
mod pacing;
mod peers;
mod plausible_progress;
mod probation;
mod receiving;
pub(crate) mod retirement;
mod sending;
mod service;
mod votes;
pub(crate) mod wire;

pub(crate) use client::PeerNetwork;
pub(crate) use elections::{AnnouncedTransfer, Elections};
pub(crate) use entry_check::{EntryCheck, KnownFormats};
pub(crate) use history_check::{Finding, HistoryCheck};
pub(crate) use label::LABEL_HEADER;
pub(crate) use member_keys::{MemberKeys, PeerDescription};
pub(crate) use message_filter::{MessageFilter, RefusalLog};
pub(crate) use pacing::Pacing;
pub(crate) use peers::{Claim, Peers, SeedClient};
pub(crate) use plausible_progress::PlausibleProgress;
pub(crate) use probation::Probation;
pub(crate) use service::{PeerRequestHandler, RaftService};
pub(crate) use wire::{Identity, encode_record};

/// Largest message between members, in both directions: an entry with the largest command fits.
pub(crate) const MESSAGE_BYTES_MAX: usize = proto::CONTROL_MESSAGE_BYTES_MAX;
/// Bytes of a snapshot file per message.
pub(crate) const SNAPSHOT_PART_BYTES: usize = 1 << 20;

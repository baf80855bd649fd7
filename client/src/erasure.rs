//! Erasure coding: the setting of a bucket, and the state of the clusters.
//!
//! [`BucketConfig::erasure`](crate::buckets::BucketConfig::erasure) sets a code, and the clusters convert the chunks in
//! the background. [`Report::erasure`](crate::names::Report::erasure) shows their progress.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use proto::erasure::{Code, InvalidCode, v1 as wire};
use serde::Serialize;
use utoipa::ToSchema;

use crate::json;

/// Whether a bucket's chunks are coded. The text form is `K+M` or `off`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Erasure {
    /// Chunks are replicated. Coded chunks are converted back.
    Off,
    /// Chunks are written as replicas, and coded later.
    On(Code),
}

impl Erasure {
    /// `None` if coding is off.
    pub const fn code(self) -> Option<Code> {
        match self {
            Self::Off => None,
            Self::On(code) => Some(code),
        }
    }

    /// The value in a [`BucketConfig`](crate::buckets::BucketConfig).
    pub fn to_wire(self) -> wire::Code {
        self.code().map(Into::into).unwrap_or_default()
    }

    /// `None` for a code that this build does not support.
    pub(crate) fn from_wire(code: wire::Code) -> Option<Self> {
        if code == wire::Code::default() { Some(Self::Off) } else { code.try_into().ok().map(Self::On) }
    }
}

impl fmt::Display for Erasure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::On(code) => code.fmt(f),
        }
    }
}

impl FromStr for Erasure {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let setting = if text.eq_ignore_ascii_case("off") { Ok(Self::Off) } else { text.parse().map(Self::On) };
        setting.map_err(|error: InvalidCode| format!("{error}; `off` turns coding off"))
    }
}

/// The state of erasure coding in one cluster. Sizes count each chunk once, unless stated otherwise.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct ErasureStatus {
    /// The cluster's name.
    pub name: String,
    /// Whether work is due: policies to apply, chunks to convert, or replaced data to drop.
    pub busy: bool,
    /// The chunks that are stored as fragments.
    pub coded_chunks: u64,
    /// Their size.
    pub coded_bytes: u64,
    /// The size of all their fragments.
    pub fragment_bytes: u64,
    /// The size that their replicas had, minus `fragment_bytes`; at least 0.
    pub saved_bytes: u64,
    /// The chunks that are too young or are being coded.
    pub waiting_chunks: u64,
    /// Their size.
    pub waiting_bytes: u64,
    /// The chunks that are being converted back to replicas.
    pub reverting_chunks: u64,
    /// Their size.
    pub reverting_bytes: u64,
    /// The time until the last of the replaced replicas and fragments are dropped.
    #[serde(rename = "frees_in_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub frees_in: Duration,
    /// Why conversion is on hold, or null.
    pub held_because: Option<String>,
    /// The further failures that every coded chunk survives. Null if no chunk is coded, or the chunks are not counted
    /// yet.
    pub tolerance: Option<Tolerance>,
}

/// How many more failures of each kind every coded chunk survives. Uploads also need a majority of the voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Tolerance {
    /// Failures of single nodes.
    pub nodes: u32,
    /// Failures of whole hosts.
    pub hosts: u32,
    /// Failures of whole zones.
    pub zones: u32,
}

impl ErasureStatus {
    pub(crate) fn new(name: &str, wire: &wire::ClusterReport) -> Self {
        Self {
            name: name.to_owned(),
            busy: wire.busy,
            coded_chunks: wire.coded_chunks,
            coded_bytes: wire.coded_bytes,
            fragment_bytes: wire.fragment_bytes,
            saved_bytes: wire.replica_bytes.saturating_sub(wire.fragment_bytes),
            waiting_chunks: wire.waiting_chunks,
            waiting_bytes: wire.waiting_bytes,
            reverting_chunks: wire.reverting_chunks,
            reverting_bytes: wire.reverting_bytes,
            frees_in: Duration::from_millis(wire.frees_in_millis),
            held_because: Some(wire.held_because.replace(char::is_control, " ")).filter(|reason| !reason.is_empty()),
            tolerance: wire.tolerance.map(|wire::Tolerance { nodes, hosts, zones }| Tolerance { nodes, hosts, zones }),
        }
    }

    /// A sentence that names the cluster and the reason, if conversion is on hold.
    pub fn describe_hold(&self) -> Option<String> {
        self.held_because.as_ref().map(|reason| format!("erasure coding in cluster {} is on hold: {reason}", self.name))
    }
}

//! The effects of losing each site and each cluster, as the supernodes compute them.

use std::fmt;

use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

/// The kind of a failure domain.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum DomainKind {
    /// A cluster with its machines.
    Cluster,
    /// The clusters and supernodes that have the same site.
    Site,
    /// The hosts that have the same zone.
    Zone,
    /// A kind that this build does not know.
    Unknown,
}

/// A site or a cluster, with the machines that it runs on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct FailureDomain {
    /// `site` or `cluster`.
    #[schema(value_type = String)]
    pub kind: DomainKind,
    /// The name of the site or cluster.
    pub name: String,
    /// The names of its clusters.
    pub clusters: Vec<String>,
    /// The names of the supernodes that fail with it.
    pub supernodes: Vec<String>,
    /// How many of these supernodes vote.
    pub voters: u32,
    /// Whether none of its clusters has reported for 10 s. In a silent site, no supernode answers either.
    pub silent: bool,
    /// Whether one of its machines also runs another cluster, so that it does not fail alone.
    pub shares_machines: bool,
    /// Whether the supernodes have a quorum without it. False if it shares machines.
    pub keeps_quorum: bool,
    /// Whether every file and key-value store is readable without it. Null until the files are counted after an
    /// upgrade. For non-administrators, null unless it is silent.
    pub redundant: Option<bool>,
    /// Its file versions that have no intact copy in a reporting cluster elsewhere, including the history, snapshots
    /// and the trash. Null for non-administrators, and until the files are counted.
    pub sole_files: Option<u64>,
    /// How many of `sole_files` are in replicated buckets.
    pub sole_replicated_files: Option<u64>,
    /// The number of its key-value stores. Null if `sole_files` is.
    pub stores: Option<u64>,
}

/// A site, cluster or zone whose loss would stop the supernodes although another cluster survives.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct QuorumDependency {
    pub(crate) kind: DomainKind,
    pub(crate) name: String,
    pub(crate) voters: u32,
}

impl fmt::Display for DomainKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cluster => "cluster",
            Self::Site => "site",
            Self::Zone => "zone",
            Self::Unknown => "failure domain",
        })
    }
}

impl fmt::Display for FailureDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

impl From<wire::DomainKind> for DomainKind {
    fn from(kind: wire::DomainKind) -> Self {
        match kind {
            wire::DomainKind::Cluster => Self::Cluster,
            wire::DomainKind::Site => Self::Site,
            wire::DomainKind::Zone => Self::Zone,
            wire::DomainKind::Unspecified => Self::Unknown,
        }
    }
}

impl From<wire::FailureDomain> for FailureDomain {
    fn from(wire: wire::FailureDomain) -> Self {
        Self {
            kind: wire.kind().into(),
            name: wire.name,
            clusters: wire.clusters,
            supernodes: wire.supernodes,
            voters: wire.voters,
            silent: wire.silent,
            shares_machines: wire.shares_machines,
            keeps_quorum: wire.keeps_quorum,
            redundant: wire.redundant,
            sole_files: wire.sole_content.map(|content| content.files),
            sole_replicated_files: wire.sole_content.map(|content| content.replicated_files),
            stores: wire.sole_content.map(|content| content.stores),
        }
    }
}

impl From<wire::QuorumDependency> for QuorumDependency {
    fn from(wire: wire::QuorumDependency) -> Self {
        Self { kind: wire.kind().into(), name: wire.name, voters: wire.voters }
    }
}

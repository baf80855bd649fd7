//! The damaged copies that scrubbing and reads have found.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::VersionId;
use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Monitoring;
use crate::json;

/// The damaged or missing copies of a cluster: those that await repair, and those repaired under its current leader.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DamageReport {
    /// At most 100 copies, oldest finding first.
    pub copies: Vec<DamagedCopy>,
    /// Whether more copies were found than are listed.
    pub incomplete: bool,
}

/// A copy of a chunk that was found damaged or missing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct DamagedCopy {
    /// The name of its node.
    pub node: String,
    /// The directory of its disk; empty if the node does not report the disk.
    pub disk: String,
    /// The version that the chunk belongs to.
    #[schema(value_type = u64)]
    pub version: VersionId,
    /// The index of the chunk in the version.
    pub chunk: u32,
    /// `waiting` for repair, `repaired`, or `unreadable` if a block is damaged in every replica.
    #[schema(value_type = String)]
    pub state: DamageState,
    /// The time since the cluster's current leader learned of the damage.
    #[serde(rename = "age_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub age: Duration,
}

/// The progress of the repair of a damaged copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum DamageState {
    /// The server sent a state that this build does not know.
    Unknown,
    /// The chunk does not have enough good copies yet.
    Waiting,
    /// The chunk has enough good copies again.
    Repaired,
    /// Repair has found no intact copy of some block of the chunk.
    Unreadable,
}

impl From<wire::DamagedCopy> for DamagedCopy {
    fn from(wire: wire::DamagedCopy) -> Self {
        let state = match wire.state() {
            wire::DamageState::Unspecified => DamageState::Unknown,
            wire::DamageState::Waiting => DamageState::Waiting,
            wire::DamageState::Repaired => DamageState::Repaired,
            wire::DamageState::Unreadable => DamageState::Unreadable,
        };
        Self {
            node: wire.node,
            disk: wire.disk,
            version: VersionId::new(wire.version),
            chunk: wire.index,
            state,
            age: Duration::from_millis(wire.age_millis),
        }
    }
}

impl Monitoring<'_> {
    /// Admin: returns the damaged copies by cluster name. Omits clusters that have not sent a damage report. Returns an
    /// empty map if the caller is not an admin.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn damaged_copies(self) -> Result<BTreeMap<String, DamageReport>, Error> {
        let reply: wire::StatusReply = self.0.survey_supernodes().await?.reply;
        let reports = reply.clusters.into_iter().filter_map(|cluster| {
            let wire::DamageReport { copies, incomplete } = cluster.repair?.damage?;
            let copies = copies.into_iter().map(DamagedCopy::from).collect();
            Some((cluster.name, DamageReport { copies, incomplete }))
        });
        Ok(reports.collect())
    }
}

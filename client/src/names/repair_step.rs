//! One step of a cluster's repair plan.

use common::units::ByteCount;
use proto::names::v1 as wire;
use serde::Serialize;

use crate::json;

/// Chunks that are to be copied and are equally urgent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct RepairStep {
    /// The readable copies of each chunk, including those on draining disks.
    pub copies: u32,
    /// The copies that each chunk should have.
    pub wanted: u32,
    /// The number of chunks.
    pub chunks: u64,
    /// The size of all copies that are to be made.
    #[serde(rename = "bytes", serialize_with = "json::bytes")]
    pub size: ByteCount,
    /// Whether they cannot be copied at present: no copy can be read, or no node can hold another.
    pub blocked: bool,
}

impl From<wire::RepairStep> for RepairStep {
    fn from(wire: wire::RepairStep) -> Self {
        let wire::RepairStep { copies, wanted, chunks, bytes, blocked } = wire;
        Self { copies, wanted, chunks, size: ByteCount::new(bytes), blocked }
    }
}

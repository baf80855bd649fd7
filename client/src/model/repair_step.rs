//! One step of a cluster's repair plan.

use common::units::ByteCount;
use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::json;

/// A group of chunks that need new copies and are equally urgent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct RepairStep {
    /// The readable copies of each chunk, including those on draining disks.
    pub copies: u32,
    /// The copies that each chunk should have.
    pub wanted: u32,
    /// The number of chunks.
    pub chunks: u64,
    /// The size of all copies that are to be made.
    #[serde(rename = "bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// Whether the chunks cannot currently be copied, because no copy is readable or no node can hold another copy.
    pub blocked: bool,
}

impl From<wire::RepairStep> for RepairStep {
    fn from(wire: wire::RepairStep) -> Self {
        let wire::RepairStep { copies, wanted, chunks, bytes, blocked } = wire;
        Self { copies, wanted, chunks, size: ByteCount::new(bytes), blocked }
    }
}

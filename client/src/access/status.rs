//! The part of the installation's status that describes shared access.

use common::units::ByteCount;
use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::json;

/// Totals of the whole installation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct AccessStatus {
    /// The number of buckets.
    pub buckets: u64,
    /// The number of groups of users.
    pub groups: u64,
    /// The number of grants.
    pub grants: u64,
    /// The number of access keys, including expired keys.
    pub access_keys: u64,
    /// The size of the audit log.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub audit_bytes: ByteCount,
    /// The size limit of the audit log.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub audit_bytes_max: ByteCount,
}

impl From<wire::AccessStatus> for AccessStatus {
    fn from(wire: wire::AccessStatus) -> Self {
        Self {
            buckets: wire.buckets,
            groups: wire.groups,
            grants: wire.grants,
            access_keys: wire.access_keys,
            audit_bytes: ByteCount::new(wire.audit_bytes),
            audit_bytes_max: ByteCount::new(wire.audit_bytes_max),
        }
    }
}

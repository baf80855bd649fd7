//! Rows of tiers, and the tier policies of buckets. The queries work at every feature level.

use common::error::Kind;
use common::ids::{BucketId, ClusterId};
use proto::error::ErrorCode;
use proto::tier::v1 as wire;
use raft_server::row::{self, Encoded, TableRow, sql};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::buckets::tier_ownership;
use crate::model::clusters::cluster::Cluster;
use crate::model::counter::{ERASURE_BUCKETS, TIER_POLICY};
use crate::model::error::ApplyError;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::TIERS);

raft_server::row! {
    #[derive(Clone)]
    pub(crate) struct Tier in tiers {
        pub(crate) id: u64 = tier_id,
        pub(crate) name: String,
        pub(crate) location: Encoded<wire::Location>,
        pub(crate) secret: [u8; 32],
        /// The tier is deleted once no cluster uses it.
        pub(crate) removing: bool,
        pub(crate) verify_order: u64,
    }
}

raft_server::row! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct Policy in bucket_tiers {
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) tier: u64 = tier_id,
        pub(crate) moves: bool,
        pub(crate) after_millis: u64,
    }
}

impl Tier {
    /// Builds the tier definition to send to `cluster`. The encryption key in the definition cannot decrypt the objects
    /// of other clusters (P9).
    fn definition(self, cluster: ClusterId, owner: Option<wire::Owner>) -> wire::Definition {
        let key = s3_client::secret::cluster_key(&self.secret, cluster);
        let Self { id, name, location, removing, verify_order, .. } = self;
        wire::Definition {
            id,
            name,
            location: Some(location.0),
            key: key.to_vec().into(),
            removing,
            verify_order,
            owner,
        }
    }
}

/// All tiers, in order of name.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<Tier>> {
    TABLES.all(tables, "SELECT * FROM tiers ORDER BY name", [])
}

pub(crate) fn by_name(tables: &Connection, name: &str) -> rusqlite::Result<Option<Tier>> {
    Ok(all(tables)?.into_iter().find(|tier| tier.name == name))
}

pub(crate) fn require_by_name(tables: &Connection, name: &str) -> Result<Tier, ApplyError> {
    let missing = || Refusal::new(Kind::NotFound, ErrorCode::TierNotFound, format!("there is no tier {name:?}"));
    Ok(by_name(tables, name)?.ok_or_else(missing)?)
}

pub(crate) fn definitions(tables: &Connection, cluster: &Cluster) -> rusqlite::Result<wire::Definitions> {
    let define = |tier: Tier| {
        tier_ownership::owner(tables, tier.id, cluster.number).map(|owner| tier.definition(cluster.id, owner))
    };
    let tiers = all(tables)?.into_iter().map(define).collect::<rusqlite::Result<_>>()?;
    let uses_erasure = ERASURE_BUCKETS.get(tables)? > 0;
    Ok(wire::Definitions { tiers, policy_revision: TIER_POLICY.get(tables)?, uses_erasure })
}

pub(crate) fn set(tables: &Connection, tier: &Tier) -> rusqlite::Result<()> {
    delete(tables, tier.id)?;
    tier.insert(tables)
}

pub(crate) fn delete(tables: &Connection, id: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM tiers WHERE tier_id = ?1", [sql(id)])
}

pub(crate) fn policy(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Policy>> {
    let query = "SELECT * FROM bucket_tiers WHERE bucket_id = ?1";
    TABLES.first(tables, query, [sql(bucket)])
}

/// The policy of `bucket`, with the name of its tier.
pub(crate) fn named_policy(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<wire::Policy>> {
    let Some(Policy { tier, moves, after_millis, .. }) = policy(tables, bucket)? else { return Ok(None) };
    let tier = row::one(tables, "SELECT name FROM tiers WHERE tier_id = ?1", [sql(tier)])?;
    Ok(Some(wire::Policy { tier, moves, after_millis }))
}

pub(crate) fn count_buckets(tables: &Connection, tier: u64) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM bucket_tiers WHERE tier_id = ?1", [sql(tier)])
}

pub(crate) fn set_policy(tables: &Connection, bucket: BucketId, policy: Option<Policy>) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM bucket_tiers WHERE bucket_id = ?1", [sql(bucket)])?;
    policy.map_or(Ok(()), |policy| policy.insert(tables))?;
    TIER_POLICY.next(tables).map(drop)
}

/// Detaches all buckets from `tier`.
pub(crate) fn clear_policies(tables: &Connection, tier: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM bucket_tiers WHERE tier_id = ?1", [sql(tier)])?;
    TIER_POLICY.next(tables).map(drop)
}

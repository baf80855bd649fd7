//! The settings and the status of stores, and the rule that derives a store's state from its replicas.
//!
//! The JSON form of these types is a contract with scripts: see `docs/reference/json.md`.

use std::time::Duration;

use common::units::ByteCount;
use proto::kv::SHARDS_MAX;
use proto::kv::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::json;

/// A store, as of the latest report of its cluster. The usage is 0 for callers without the list right.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = Store)]
#[non_exhaustive]
pub struct StoreInfo {
    /// The name, which is also the path `/NAME` of its grants and access keys.
    pub name: String,
    /// The user who owns the store.
    pub owner: String,
    /// The cluster whose nodes hold the store.
    pub cluster: String,
    /// The number of replicas that each shard should have.
    pub replicas: u32,
    /// The limit for the size of all keys and values. Null if unlimited.
    #[serde(rename = "quota_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = Option<u64>, required)]
    pub quota: Option<ByteCount>,
    /// The number of keys, including expired keys that are not removed yet.
    pub keys: u64,
    /// The size of all keys and values.
    pub bytes: u64,
    /// False if some shard has not been counted recently. `keys` and `bytes` then mean nothing.
    pub usage_known: bool,
    /// `starting`, `healthy`, `degraded` (a shard lacks a replica), `unavailable` (a shard has no leader), `lost` (a
    /// shard is lost), `unregistered` (only its cluster knows the store) or `unknown` (no recent report).
    pub state: StoreState,
    /// The addresses (`host:port`) at which live nodes serve the Redis protocol.
    pub resp: Vec<String>,
    /// Whether these addresses require TLS.
    pub resp_tls: bool,
    /// How long a drop of this store could be undone.
    #[serde(rename = "undo_window_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub undo_window: Duration,
    /// All shards, in order of index.
    pub shards: Vec<ShardInfo>,
}

/// One Raft group of a store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = Shard)]
#[non_exhaustive]
pub struct ShardInfo {
    /// The position in the store, from 0.
    pub index: u32,
    /// The name of the node that leads the shard. Null if there is no leader.
    #[schema(required)]
    pub leader: Option<String>,
    /// The number of keys.
    pub keys: u64,
    /// The size of the keys and values.
    pub bytes: u64,
    /// As for the store.
    pub usage_known: bool,
    /// Whether too few replicas have data for the shard to elect a leader again.
    pub lost: bool,
    /// The node with the most advanced replica of a lost shard, from which `kv rebuild` rebuilds it. Null if there is
    /// none.
    #[schema(required)]
    pub survivor: Option<String>,
    /// If the shard is lost: the nodes whose replicas do not run, and may be ahead of the survivor.
    pub unchecked: Vec<String>,
    /// Its replicas. Empty if the state of the store is `unknown`.
    pub replicas: Vec<ReplicaInfo>,
}

/// The copy of a shard on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = ShardReplica)]
#[non_exhaustive]
pub struct ReplicaInfo {
    /// The name of the node.
    pub node: String,
    /// `leader`, `follower`, `joining` or `down`.
    pub state: ReplicaState,
    /// Whether another replica is replacing this one.
    pub leaving: bool,
    /// Why the replica cannot run; may be empty. Only administrators see this error.
    pub error: String,
}

/// The state of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = ShardReplicaState)]
#[non_exhaustive]
pub enum ReplicaState {
    /// Its node is silent, or the replica has failed.
    Down,
    /// It is starting, has no vote yet, lags behind, or has no leader.
    Joining,
    /// It votes and is up to date.
    Follower,
    /// It serves the shard.
    Leader,
}

/// The state of a store. It is degraded if a shard lacks a replica, unavailable if a shard has no leader, and lost if a
/// shard has lost its data. Only its cluster knows an unregistered store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum StoreState {
    /// The store is empty and its replicas are still joining. None has failed.
    Starting,
    /// Every shard has a leader and all its replicas.
    Healthy,
    /// Every shard has a leader, but some shard lacks a replica.
    Degraded,
    /// Some shard has no leader, so its keys allow only stale reads.
    Unavailable,
    /// The cluster has not reported on the store recently.
    Unknown,
    /// Some shard has lost the data of most replicas, or the store's cluster is retired.
    Lost,
    /// The cluster has the store, but the supernodes were rolled back to a time before its creation.
    Unregistered,
}

/// A store in the status of the installation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct StoreSummary {
    /// The name of the store.
    pub name: String,
    /// The cluster whose nodes hold the store.
    pub cluster: String,
    /// As in `kv info`. It also affects `health`.
    pub state: StoreState,
    /// The number of keys.
    pub keys: u64,
    /// The size of the keys and values.
    pub bytes: u64,
    /// As in `kv info`.
    pub usage_known: bool,
    /// The number of replicas that each shard should have.
    pub replicas: u32,
    /// The number of shards.
    pub shards: u64,
    /// The number of shards that have a leader but lack a replica.
    pub degraded_shards: u64,
    /// The number of shards without a leader.
    pub unavailable_shards: u64,
    /// The number of those shards that are lost.
    pub lost_shards: u64,
}

impl StoreSummary {
    pub(crate) fn new(cluster: &str, status: &wire::StoreStatus) -> Self {
        use wire::ReplicaState::{Down, Follower, Leader};
        let count = |shard: &wire::ShardStatus, state| shard.replicas.iter().filter(|it| it.state() == state).count();
        let (led, leaderless): (Vec<_>, Vec<_>) = status.shards.iter().partition(|shard| count(shard, Leader) > 0);
        let degraded = led.iter().filter(|shard| 1 + count(shard, Follower) < status.replicas as usize).count();
        let keys = status.shards.iter().map(|shard| shard.keys).fold(0, u64::saturating_add);
        let mut replicas = status.shards.iter().flat_map(|shard| &shard.replicas);
        let is_new = keys == 0
            && replicas.all(|replica| replica.state() != Down && !replica.leaving)
            && leaderless.iter().all(|shard| !shard.founded);
        let lost = status.shards.iter().filter(|shard| shard.lost).count();
        let state = match (leaderless.len(), degraded) {
            _ if status.unregistered => StoreState::Unregistered,
            _ if lost > 0 => StoreState::Lost,
            (0, 0) if !led.is_empty() => StoreState::Healthy,
            _ if is_new => StoreState::Starting,
            (0, _) => StoreState::Degraded,
            _ => StoreState::Unavailable,
        };
        Self {
            name: status.name.clone(),
            cluster: cluster.to_owned(),
            state,
            keys,
            bytes: status.shards.iter().map(|shard| shard.bytes).fold(0, u64::saturating_add),
            usage_known: state == StoreState::Starting || status.shards.iter().all(is_counted),
            replicas: status.replicas,
            shards: status.shards.len() as u64,
            degraded_shards: degraded as u64,
            unavailable_shards: leaderless.len() as u64,
            lost_shards: lost as u64,
        }
    }
}

/// Without a leader, a count of 0 may only mean that no replica has reported.
fn is_counted(shard: &wire::ShardStatus) -> bool {
    shard.keys > 0 || shard.replicas.iter().any(|replica| replica.state() == wire::ReplicaState::Leader)
}

impl StoreInfo {
    /// The indices of the lost shards.
    pub fn lost_shards(&self) -> Vec<u32> {
        self.shards.iter().filter(|shard| shard.lost).map(|shard| shard.index).collect()
    }

    /// Describes the data that [`crate::handles::Stores::reset_lost_shards`] replaces.
    pub fn describe_reset(&self) -> String {
        let (name, lost) = (&self.name, self.shards.iter().filter(|shard| shard.lost));
        let shards = format!("{} of {}", lost.clone().count(), common::human::count(self.shards.len() as u64, "shard"));
        let keeps_survivors = !self.undo_window.is_zero() && lost.clone().any(|shard| shard.survivor.is_some());
        let left = match lost.map(|shard| shard.keys).fold(0, u64::saturating_add) {
            keys if keeps_survivors => format!(
                "their surviving replicas are dropped with {}; `dbfs kv rebuild {name}` keeps these keys instead, and \
                 `dbfs kv scan {name} --stale` shows them",
                common::human::count(keys, "key")
            ),
            0 => "any files that are left of them are deleted".to_owned(),
            keys => format!(
                "their surviving replicas are deleted with {}, which `dbfs kv scan {name} --stale` can save first",
                common::human::count(keys, "key")
            ),
        };
        format!("store {name} has lost {shards}; when these are replaced, {left}")
    }
}

impl TryFrom<wire::Store> for StoreInfo {
    type Error = Error;
    fn try_from(wire: wire::Store) -> Result<Self, Error> {
        let definition = checked_definition(wire.definition)?;
        let summary = wire.status.as_ref().map(|status| StoreSummary::new(&wire.cluster, status));
        let usage_known = summary.as_ref().is_some_and(|summary| summary.usage_known);
        let (state, keys, bytes) = summary.map_or((StoreState::Unknown, 0, 0), |it| (it.state, it.keys, it.bytes));
        let status = wire.status.unwrap_or_default();
        let mut reported = status.shards.into_iter();
        let shards = (0..definition.shards).map(|index| ShardInfo::new(index, reported.next().unwrap_or_default()));
        Ok(Self {
            shards: shards.collect(),
            name: definition.name,
            owner: wire.owner,
            cluster: wire.cluster,
            replicas: definition.replicas,
            quota: definition.quota_bytes.map(ByteCount::new),
            keys,
            bytes,
            usage_known,
            state,
            resp: status.resp,
            resp_tls: status.resp_tls,
            undo_window: Duration::from_millis(wire.undo_window_millis),
        })
    }
}

pub(super) fn checked_definition(wire: Option<wire::StoreDefinition>) -> Result<wire::StoreDefinition, Error> {
    let valid = wire.filter(|definition| (1..=SHARDS_MAX).contains(&definition.shards));
    valid.ok_or_else(|| Error::protocol("a store without a valid number of shards"))
}

impl ShardInfo {
    fn new(index: u32, wire: wire::ShardStatus) -> Self {
        let usage_known = is_counted(&wire);
        let replicas: Vec<ReplicaInfo> = wire.replicas.into_iter().map(ReplicaInfo::from).collect();
        let leader = replicas.iter().find(|replica| replica.state == ReplicaState::Leader);
        let leader = leader.map(|leader| leader.node.clone());
        Self {
            index,
            leader,
            keys: wire.keys,
            bytes: wire.bytes,
            usage_known,
            lost: wire.lost,
            survivor: Some(wire.survivor).filter(|node| !node.is_empty()),
            unchecked: wire.unchecked,
            replicas,
        }
    }
}

impl From<wire::ReplicaStatus> for ReplicaInfo {
    fn from(wire: wire::ReplicaStatus) -> Self {
        let state = match wire.state() {
            wire::ReplicaState::Down => ReplicaState::Down,
            wire::ReplicaState::Joining => ReplicaState::Joining,
            wire::ReplicaState::Follower => ReplicaState::Follower,
            wire::ReplicaState::Leader => ReplicaState::Leader,
        };
        Self { node: wire.node, state, leaving: wire.leaving, error: wire.error }
    }
}

#[cfg(test)]
mod tests {
    use wire::ReplicaState::{Down, Follower, Joining, Leader};

    use super::*;

    fn state(keys: u64, shards: &[[wire::ReplicaState; 3]]) -> StoreState {
        let replica = |state: wire::ReplicaState| wire::ReplicaStatus { state: state.into(), ..Default::default() };
        let shards =
            shards.iter().map(|it| wire::ShardStatus { replicas: it.map(replica).into(), keys, ..Default::default() });
        let status = wire::StoreStatus { replicas: 3, shards: shards.collect(), ..Default::default() };
        StoreSummary::new("alpha", &status).state
    }

    #[test]
    fn store_that_has_had_a_leader_is_never_starting_without_one() {
        let state = |lost| {
            let replicas = vec![wire::ReplicaStatus { state: Joining.into(), ..Default::default() }; 3];
            let shards = vec![wire::ShardStatus { replicas, founded: true, lost, ..Default::default() }];
            StoreSummary::new("alpha", &wire::StoreStatus { replicas: 3, shards, ..Default::default() }).state
        };
        assert_eq!([false, true].map(state), [StoreState::Unavailable, StoreState::Lost]);
    }

    #[test]
    fn usage_is_unknown_unless_every_shard_has_a_leader_or_a_count() {
        let is_known = |shards: &[(wire::ReplicaState, u64)]| {
            let shard = |&(state, keys): &(wire::ReplicaState, u64)| {
                let replicas = vec![wire::ReplicaStatus { state: state.into(), ..Default::default() }];
                wire::ShardStatus { replicas, keys, founded: true, ..Default::default() }
            };
            let status = wire::StoreStatus { shards: shards.iter().map(shard).collect(), ..Default::default() };
            StoreSummary::new("alpha", &status).usage_known
        };
        assert!(is_known(&[(Leader, 0), (Joining, 5)]) && is_known(&[]));
        assert!(!is_known(&[(Leader, 5), (Down, 0)]) && !is_known(&[(Joining, 0)]));
    }

    #[test]
    fn worst_shard_decides_the_state_unless_the_store_is_new() {
        let whole = [Follower, Leader, Follower];
        assert_eq!(state(0, &[whole, whole]), StoreState::Healthy);
        assert_eq!(state(0, &[]), StoreState::Starting);
        assert_eq!(state(0, &[[Joining; 3], [Leader, Joining, Joining]]), StoreState::Starting);
        assert_eq!(state(1, &[whole, [Leader, Follower, Joining]]), StoreState::Degraded);
        assert_eq!(state(0, &[whole, [Leader, Follower, Down]]), StoreState::Degraded);
        assert_eq!(state(1, &[[Leader, Follower, Down], [Joining; 3]]), StoreState::Unavailable);
        assert_eq!(state(0, &[[Down; 3]]), StoreState::Unavailable);
    }
}

//! Makes the replicas of this node match the committed placements.
//!
//! Invariant (P6): the files of a replica are deleted only if a placement lists the replica as removed, the undo window
//! has passed, no recovery is unconfirmed, and linearizable reads have shown all three. A directory that no placement
//! mentions is kept, and reported to the leader.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::shutdown::Shutdown;
use common::task;
use consensus::Member;
use futures::future::{BoxFuture, join_all};
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::StoreDefinition;
use proto::kv_log::v1::{Placement, RemovedReplica, ShardPlacement};
use proto::nodes::v1::KvStoredReplica;
use server::background::{PeriodicLoop, Step};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::core::loss;
use crate::node::{Node, ShardView, Store};
use crate::replica::{Assignment, Replica};
use crate::{directory, resp, upkeep};

/// The time limits of a shutdown's steps. Together they are below the 5 s for which the process waits for its replicas.
const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(1);
const CONNECTIONS_TIME_MAX: Duration = Duration::from_secs(3);
const WRITES_TIME_MAX: Duration = Duration::from_millis(500);
/// If several nodes are stopped at once, the commands in progress on the others need this node's votes.
const VOTING_TIME_MIN: Duration = Duration::from_millis(250);

struct Supervisor {
    node: Arc<Node>,
    /// By replica id.
    running: BTreeMap<u64, Arc<Replica>>,
    /// The placements and members at the last update. The next update is skipped if they are unchanged and every
    /// replica has a quorum.
    known: Option<Inputs>,
}

type Inputs = (Arc<Vec<Placement>>, Arc<[Member]>);

/// Starts the replicas of `node`. The returned future keeps them current until `ending` is triggered. Once the cluster
/// has a store, the future also serves the Redis protocol on `resp_runtime`.
#[allow(clippy::async_yields_async, reason = "the caller awaits the start, and then spawns the rest")]
pub fn start(
    node: Arc<Node>,
    mut pace: PeriodicLoop,
    resp_runtime: Handle,
    ending: Shutdown,
) -> BoxFuture<'static, BoxFuture<'static, ()>> {
    Box::pin(async move {
        let mut supervisor = Supervisor { node: Arc::clone(&node), running: BTreeMap::new(), known: None };
        let mut outcome = supervisor.update_replicas().await;
        let supervising = async move {
            let (closing, mut serving) = (Shutdown::new(), None);
            let steps = async {
                loop {
                    if serving.is_none() && !node.stores.read().is_empty() {
                        serving = Some(resp_runtime.spawn(task::boxed(resp::run(Arc::clone(&node), closing.clone()))));
                    }
                    pace.pause(outcome, std::future::pending()).await;
                    outcome = supervisor.update_replicas().await.and(supervisor.delete_removed().await);
                }
            };
            ending.guard(node.seams.shutdown.guard(steps)).await;
            supervisor.stop(&closing, serving).await;
            ending.triggered().await;
        };
        Box::pin(supervising) as BoxFuture<'static, ()>
    })
}

impl Supervisor {
    /// Stops so that every applied command is answered. Leadership moves first, so that a client whose connection
    /// closes finds the new leader in the slot map. The replicas stop last, because a shard may have no other.
    async fn stop(&self, closing: &Shutdown, serving: Option<JoinHandle<()>>) {
        let (clock, replicas) = (&self.node.seams.clock, || self.running.values());
        self.node.announce_stop();
        clock.timeout(HAND_OVER_TIME_MAX, join_all(replicas().map(|replica| upkeep::hand_over(replica)))).await;
        closing.trigger();
        if let Some(serving) = serving {
            let (ended, ()) = tokio::join!(clock.timeout(CONNECTIONS_TIME_MAX, serving), clock.sleep(VOTING_TIME_MIN));
            if ended.is_none() {
                tracing::warn!("some Redis connections have not finished in time; their last replies may be lost");
            }
        }
        // Other nodes may still forward writes. Their replies leave while the control port shuts down.
        let _closed = clock.timeout(WRITES_TIME_MAX, self.node.scripts.close_gates()).await;
        join_all(replicas().map(|replica| replica.stop())).await;
    }

    async fn update_replicas(&mut self) -> Result<Step, RpcError> {
        let placements = self.node.cluster.placements().await?;
        let inputs = (placements, self.node.cluster.members());
        let has_quorums = self.running.values().all(|replica| has_quorum(replica));
        if has_quorums && self.known.as_ref() == Some(&inputs) {
            return Ok(Step::Idle);
        }
        if self.known.as_ref().is_none_or(|known| known.0 != inputs.0) {
            self.find_unplaced(&inputs.0).await;
        }
        let mut stores = BTreeMap::new();
        let mut previous = self.running.clone();
        for placement in inputs.0.iter() {
            let definition = placement.definition.clone().unwrap_or_default();
            let mut shards = Vec::new();
            for (index, shard) in placement.shards.iter().enumerate() {
                let others = self.other_nodes(shard, &inputs.1);
                let mut local = None;
                if let Some(assignment) = self.assignment(&definition, index, shard, &others) {
                    previous.remove(&assignment.id);
                    local = Some(self.ensure_running(assignment, shard).await);
                }
                shards.push(ShardView { placement: shard.clone(), others, local });
            }
            stores.insert(definition.id, Arc::new(Store { definition, shards }));
        }
        *self.node.stores.write() = stores;
        join_all(previous.values().map(|replica| replica.stop())).await;
        self.running.retain(|id, _| !previous.contains_key(id));
        self.known = Some(inputs);
        Ok(Step::Idle)
    }

    async fn find_unplaced(&self, placements: &[Placement]) {
        let parent = self.node.replica_settings.directory.clone();
        let mut found = tokio::task::spawn_blocking(move || directory::find_all(&parent)).await.unwrap_or_default();
        found.retain(|stored| !placements.iter().any(|placement| loss::mentions(placement, stored.replica_id)));
        *self.node.unplaced.lock() = found;
    }

    fn other_nodes(&self, shard: &ShardPlacement, members: &[Member]) -> BTreeMap<u64, String> {
        let holds = |id: u64| id != self.node.cluster.node_id() && shard.replicas.iter().any(|it| it.node_id == id);
        let holders = members.iter().filter(|member| holds(member.node_id.get()));
        holders.map(|member| (member.node_id.get(), member.control.clone())).collect()
    }

    /// The replica of `shard` that should run on this node.
    fn assignment(
        &self,
        store: &StoreDefinition,
        index: usize,
        shard: &ShardPlacement,
        others: &BTreeMap<u64, String>,
    ) -> Option<Assignment> {
        let own = shard.replicas.iter().find(|replica| replica.node_id == self.node.cluster.node_id())?;
        let (definition, founder) = (Some(store.clone()), shard.founder);
        let description = KvStoredReplica { definition, shard: index as u32, replica_id: own.id, founder };
        let rebuilds = shard.rebuild_from == own.id;
        let runs = if shard.founded { shard.rebuild_from == 0 || rebuilds } else { shard.founder == own.id };
        runs.then(|| Assignment {
            id: own.id,
            directory: self.node.replica_settings.directory.join(directory::name_of(&description)),
            description,
            founder: shard.founder,
            timeline: shard.timeline,
            rebuilds,
            // A sole voter can leave only after its successor has become a voter too. Raise the target number of
            // voters, so that the group promotes the successor.
            voters: if store.replicas == 1 && own.leaving { 3 } else { store.replicas as usize },
            join: others.values().cloned().collect(),
        })
    }

    /// Returns the running replica for `assignment`, after starting or restarting it if necessary.
    async fn ensure_running(&mut self, assignment: Assignment, shard: &ShardPlacement) -> Arc<Replica> {
        if let Some(replica) = self.running.get(&assignment.id) {
            let current = &replica.assignment;
            // A member that has a quorum learns new addresses from its group, and so needs no restart.
            let knows_addresses = current.join == assignment.join || has_quorum(replica);
            if knows_addresses && current.has_same_role(&assignment) {
                *replica.placement.lock() = shard.clone();
                return Arc::clone(replica);
            }
        }
        // A process can run only one member of each group, so an earlier replica of the same shard must stop first.
        let is_rival =
            |it: &&Arc<Replica>| it.assignment.id == assignment.id || it.assignment.founder == assignment.founder;
        join_all(self.running.values().filter(is_rival).map(|replica| replica.stop())).await;
        let replica = Replica::start(&self.node, assignment, shard.clone());
        self.running.insert(replica.assignment.id, Arc::clone(&replica));
        replica
    }

    async fn delete_removed(&self) -> Result<Step, RpcError> {
        let Some((placements, _)) = &self.known else {
            return Ok(Step::Idle);
        };
        if self.is_deleted(&self.due_for_deletion(placements)) {
            return Ok(Step::Idle);
        }
        let may_delete = self.node.cluster.may_delete_replicas().await?;
        let mut due = self.due_for_deletion(&self.node.cluster.confirmed_placements().await?);
        due.retain(|removed| may_delete || removed.keep_in.is_some());
        if self.is_deleted(&due) {
            return Ok(Step::Idle);
        }
        let ids = due.iter().map(|removed| removed.id).collect();
        let parent = self.node.replica_settings.directory.clone();
        let deleting = tokio::task::spawn_blocking(move || directory::remove(&parent, &due));
        deleting.await.map_err(io::Error::other).and_then(|outcome| outcome).map_err(|error| {
            RpcError::new(Kind::Fatal, ErrorCode::DataDir, format!("cannot delete a key-value replica: {error}"))
        })?;
        *self.node.deleted.lock() = ids;
        Ok(Step::Idle)
    }

    fn is_deleted(&self, replicas: &[RemovedReplica]) -> bool {
        self.node.deleted.lock().iter().eq(replicas.iter().map(|removed| &removed.id))
    }

    fn due_for_deletion(&self, placements: &[Placement]) -> Vec<RemovedReplica> {
        let (own, now) = (self.node.cluster.node_id(), self.node.cluster.now().as_millis());
        let removed = placements.iter().flat_map(|placement| &placement.removed);
        let due = removed.filter(|it| it.node_id == own && it.delete_after_millis <= now);
        due.filter(|it| !self.running.contains_key(&it.id)).cloned().collect()
    }
}

fn has_quorum(replica: &Replica) -> bool {
    replica.shard().is_some_and(|shard| shard.sees_quorum())
}

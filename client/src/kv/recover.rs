//! Rebuilds and resets lost shards, and adopts unregistered stores.

use std::time::Duration;

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1 as wire;

use super::admin::READY_POLL;
use super::{ReplicaState, ShardInfo, StoreInfo};
use crate::error::Error;
use crate::handles::Stores;

const ORDER_AGAIN: Duration = Duration::from_secs(5);

impl Stores<'_> {
    /// Admin: rebuilds the lost shards among `shards` from their [survivors](ShardInfo::survivor), and waits until they
    /// have leaders. Writes that a survivor has not received are lost. A shard accepts writes again once most of its
    /// replicas run, which may need new nodes.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, those of [`StoreInfo::check_rebuild`], or `E_KV_NOT_READY` after
    /// [`crate::Limits::outcome_wait_max`]. In the last case, the rebuild continues.
    pub async fn rebuild_lost_shards(self, name: &str, shards: &[u32]) -> Result<StoreInfo, Error> {
        self.info(name).await?.check_rebuild(shards)?;
        let request =
            wire::RecoverStoreRequest { name: name.to_owned(), rebuild: shards.to_vec(), ..Default::default() };
        self.recover_shards("rebuild store", request, shards).await
    }

    /// Admin: replaces the lost shards among `shards` with empty ones, and waits until they have leaders. The store
    /// keeps its other shards, its grants and its access keys. Any surviving replicas of the lost shards become a
    /// [dropped store](Stores::list_dropped).
    ///
    /// # Errors
    /// `Denied`, `NotFound`, or `E_KV_NOT_READY` after [`crate::Limits::outcome_wait_max`].
    pub async fn reset_lost_shards(self, name: &str, shards: &[u32]) -> Result<StoreInfo, Error> {
        let request =
            wire::RecoverStoreRequest { name: name.to_owned(), shards: shards.to_vec(), ..Default::default() };
        self.recover_shards("reset store", request, shards).await
    }

    /// Admin: registers the [unregistered](StoreState::Unregistered) store `name` as `new_name`, with the caller as its
    /// owner. If a lost store has `new_name`, the adopted store takes over that store's owner, grants and access keys.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, or `Conflict` if a bucket or an intact store has `new_name`.
    pub async fn adopt(self, name: &str, new_name: &str) -> Result<StoreInfo, Error> {
        let mut all = self.ask_for_stores("").await?.unregistered.into_iter().filter_map(|store| store.definition);
        let found = all.find(|store| store.name == name).ok_or_else(|| {
            let message = format!("there is no unregistered store '{name}'");
            let source = Box::new(RpcError::new(Kind::NotFound, ErrorCode::KvStoreNotFound, message));
            Error::Call { call: "adopt store", source }
        })?;
        let request =
            wire::RecoverStoreRequest { name: new_name.to_owned(), adopt: Some(found.id), ..Default::default() };
        self.0.change("adopt store", request).await?.try_into()
    }

    /// Sends `request`, and waits until `shards` are ready.
    async fn recover_shards(
        self,
        call: &'static str,
        request: wire::RecoverStoreRequest,
        shards: &[u32],
    ) -> Result<StoreInfo, Error> {
        let clock = &self.0.0.settings.seams.clock;
        let name = &request.name;
        let begun = clock.now();
        let mut ordered = None;
        loop {
            // The cluster ignores an order if the store's placement changes at the same time, so repeat it.
            if ordered.is_none_or(|at| clock.now().since(at) >= ORDER_AGAIN) {
                self.0.change(call, request.clone()).await?;
                ordered = Some(clock.now());
            }
            let info = self.info(name).await?;
            let minority = info.replicas as usize / 2;
            let is_ready = |shard: &ShardInfo| {
                let followers = shard.replicas.iter().filter(|it| it.state == ReplicaState::Follower).count();
                // A rebuilt shard serves reads even if too few nodes are left for a majority.
                let lacks_nodes = !request.rebuild.is_empty() && shard.replicas.len() <= minority;
                !shard.lost && shard.leader.is_some() && (followers >= minority || lacks_nodes)
            };
            if info.shards.iter().filter(|shard| shards.contains(&shard.index)).all(is_ready) {
                return Ok(info);
            }
            if clock.now().since(begun) >= self.0.0.settings.limits.outcome_wait_max {
                let message = format!("the new shards of store '{name}' are not ready: too few replicas run");
                let error = RpcError::new(Kind::Retry, ErrorCode::KvNotReady, message);
                return Err(Error::Call { call, source: Box::new(error) });
            }
            clock.sleep(READY_POLL).await;
        }
    }
}

impl StoreInfo {
    /// Checks that the lost shards among `shards` can be rebuilt.
    ///
    /// # Errors
    /// `E_KV_NOT_READY` if a shard has [unchecked](ShardInfo::unchecked) replicas. `E_KV_LOST` if it has no survivor.
    pub fn check_rebuild(&self, shards: &[u32]) -> Result<(), Error> {
        let mut lost = self.shards.iter().filter(|shard| shard.lost && shards.contains(&shard.index));
        match lost.find_map(|shard| find_obstacle(&self.name, shard)) {
            Some(error) => Err(Error::Call { call: "rebuild store", source: Box::new(error) }),
            None => Ok(()),
        }
    }
}

fn find_obstacle(store: &str, shard: &ShardInfo) -> Option<RpcError> {
    let subject = format!("shard {} of store '{store}'", shard.index);
    if !shard.unchecked.is_empty() {
        let nodes = shard.unchecked.join(", ");
        let message = format!("the latest writes of {subject} may be in replicas that do not run, on {nodes}");
        let hint = format!("start or decommission these nodes; `dbfs kv info {store}` shows the errors of replicas");
        return Some(RpcError::new(Kind::Retry, ErrorCode::KvNotReady, message).hint(hint));
    }
    if shard.survivor.is_some() {
        return None;
    }
    let hint =
        format!("restore it with `dbfs backup restore DIR --kv {store}`, or empty it with `dbfs kv reset {store}`");
    Some(RpcError::new(Kind::Corrupt, ErrorCode::KvLost, format!("no replica of {subject} has survived")).hint(hint))
}

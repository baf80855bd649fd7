//! Creates, lists and changes stores.

use std::time::Duration;

use common::error::Kind;
use common::units::ByteCount;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1 as wire;

use super::{StoreInfo, StoreState};
use crate::error::Error;
use crate::handles::Stores;
use crate::routing::CallSpec;

pub(super) const READY_POLL: Duration = Duration::from_millis(100);
/// How long a healthy store may take to report an address for the Redis protocol.
const RESP_WAIT_MAX: Duration = Duration::from_secs(5);

/// The settings of a new store. Only the quota can be changed later.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StoreOptions {
    /// The number of shards, from 1 to 64.
    pub shards: u32,
    /// The number of replicas of each shard: 1, 3 or 5.
    pub replicas: u32,
    /// The limit for the size of all keys and values. Each shard gets an equal part.
    pub quota: Option<ByteCount>,
    /// `None` for the caller.
    pub owner: Option<String>,
    /// `None` lets the supernodes choose.
    pub cluster: Option<String>,
}

impl StoreOptions {
    /// Options for a store that the caller owns and that has no quota.
    pub const fn new(shards: u32, replicas: u32) -> Self {
        Self { shards, replicas, quota: None, owner: None, cluster: None }
    }

    /// Sets the quota.
    #[must_use]
    pub fn quota(self, quota: ByteCount) -> Self {
        Self { quota: Some(quota), ..self }
    }

    /// Sets the owner.
    #[must_use]
    pub fn owner(self, user: impl Into<String>) -> Self {
        Self { owner: Some(user.into()), ..self }
    }

    /// Sets the cluster whose nodes hold the store.
    #[must_use]
    pub fn cluster(self, name: impl Into<String>) -> Self {
        Self { cluster: Some(name.into()), ..self }
    }
}

impl Stores<'_> {
    /// Admin: creates a store, and waits as [`Stores::wait_for`] does.
    ///
    /// # Errors
    /// `Denied`, `Invalid`, `Conflict` if a store or a bucket has the name. With `E_KV_NOT_READY`, the store was still
    /// created.
    pub async fn create(self, name: &str, options: &StoreOptions) -> Result<StoreInfo, Error> {
        let request = wire::CreateStoreRequest {
            name: name.to_owned(),
            owner: options.owner.clone().unwrap_or_default(),
            cluster: options.cluster.clone().unwrap_or_default(),
            shards: options.shards,
            replicas: options.replicas,
            quota_bytes: options.quota.map(ByteCount::get),
        };
        self.0.change("create store", request).await?;
        self.wait_for(name).await
    }

    /// Waits until every shard has a leader and all its replicas, and the addresses for the Redis protocol are known.
    /// If no node can serve that protocol, the store still works, and the call returns an empty [`StoreInfo::resp`].
    ///
    /// # Errors
    /// `NotFound`, `E_KV_LOST`, or `E_KV_NOT_READY` after [`crate::Limits::outcome_wait_max`].
    pub async fn wait_for(self, name: &str) -> Result<StoreInfo, Error> {
        let clock = &self.0.0.settings.seams.clock;
        let wait_max = self.0.0.settings.limits.outcome_wait_max;
        let (begun, mut healthy_since) = (clock.now(), None);
        loop {
            let reason = match self.info(name).await {
                Ok(info) => match info.state {
                    StoreState::Healthy if !info.resp.is_empty() => return Ok(info),
                    StoreState::Healthy => {
                        let since = *healthy_since.get_or_insert(clock.now());
                        if clock.now().since(since) >= RESP_WAIT_MAX {
                            return Ok(info);
                        }
                        "no node serves the Redis protocol yet".to_owned()
                    }
                    StoreState::Lost => {
                        let shard = info.lost_shards().first().copied().unwrap_or(0);
                        let source = Box::new(proto::kv::lost_error(name, shard));
                        return Err(Error::Call { call: "wait for the store", source });
                    }
                    StoreState::Unknown => format!("cluster {} has not started it", info.cluster),
                    _ => "some replicas do not run".to_owned(),
                },
                Err(error) if error.kind().is_passing() => common::error::chain(&error),
                Err(error) => return Err(error),
            };
            if clock.now().since(begun) >= wait_max {
                let message = format!("store '{name}' exists but is not ready: {reason}");
                let source = Box::new(RpcError::new(Kind::Retry, ErrorCode::KvNotReady, message));
                return Err(Error::Call { call: "wait for the store", source });
            }
            clock.sleep(READY_POLL).await;
        }
    }

    /// Lists the stores in which the caller has a right, in order of name. For an administrator, the
    /// [unregistered](StoreState::Unregistered) stores follow.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn list(self) -> Result<Vec<StoreInfo>, Error> {
        self.list_stores("").await
    }

    /// Returns the settings and the status of a store.
    ///
    /// # Errors
    /// `NotFound` if there is no such store, or if the caller has no right in it.
    pub async fn info(self, name: &str) -> Result<StoreInfo, Error> {
        let found = self.list_stores(non_empty(name)?).await?.pop();
        found.ok_or_else(|| Error::protocol("an empty list for one store"))
    }

    /// Admin: sets or removes the quota. Existing keys are kept even if they exceed it. The shards learn the new quota
    /// within a few seconds.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn set_quota(self, name: &str, quota: Option<ByteCount>) -> Result<StoreInfo, Error> {
        let request = wire::UpdateStoreRequest { name: name.to_owned(), quota_bytes: quota.map(ByteCount::get) };
        self.0.change("update store", request).await?.try_into()
    }

    async fn list_stores(self, name: &str) -> Result<Vec<StoreInfo>, Error> {
        let reply = self.ask_for_stores(name).await?;
        reply.stores.into_iter().chain(reply.unregistered).map(StoreInfo::try_from).collect()
    }

    pub(super) async fn ask_for_stores(self, name: &str) -> Result<wire::ListStoresReply, Error> {
        // Only the leader receives the reports of the clusters.
        let spec = CallSpec::leader("list stores", self.0.0.supernodes());
        let request = wire::ListStoresRequest { name: name.to_owned() };
        self.0.0.ask(spec, request).await
    }
}

/// Rejects an empty name, because the servers would interpret it as all stores, or as the store of the access key.
pub(super) fn non_empty(name: &str) -> Result<&str, Error> {
    if name.is_empty() { Err(Error::Invalid("the name of the store is empty".to_owned())) } else { Ok(name) }
}

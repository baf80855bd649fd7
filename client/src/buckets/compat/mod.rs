//! Reads and changes a bucket's configuration on supernodes below feature level 12, with one call per group of
//! settings.
//!
//! Such a change is not atomic. To make a partial change unlikely, all possible checks run before the first commit.

mod methods;

use common::error::Kind;
use common::units::ByteCount;
use futures::{StreamExt, TryStreamExt, stream};
use proto::COPIES_MAX;
use proto::access::v1 as access;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::ListBucketsRequest;

use super::config::{BucketConfig, ConfigureMode};
use super::details::BucketDetails;
use crate::client::Client;
use crate::error::Error;
use crate::names::Role;
use crate::replication::PolicyChange;
use crate::tier::TierPolicyChange;
use crate::versions::{HistoryChange, HistorySettings};

/// The number of buckets whose history settings are requested in parallel.
const LOOKUPS_AT_ONCE: usize = 16;

/// Lists all visible buckets, or only the bucket `name`.
pub(super) async fn list(client: &Client, name: Option<&str>) -> Result<Vec<BucketDetails>, Error> {
    let mut buckets = client.read("list buckets", ListBucketsRequest {}).await?.buckets;
    buckets.retain(|bucket| name.is_none_or(|name| bucket.name == name));
    let lookups = stream::iter(buckets).map(|bucket| async move {
        let history = client.find_history_settings(&bucket.name).await?.unwrap_or_default();
        Ok(BucketDetails { history, ..bucket.into() })
    });
    lookups.buffered(LOOKUPS_AT_ONCE).boxed().try_collect().await
}

/// Returns `None` after a dry run.
pub(super) async fn configure(
    client: &Client,
    name: &str,
    config: &BucketConfig,
    mode: ConfigureMode,
    dry_run: bool,
) -> Result<Option<BucketDetails>, Error> {
    let mut config = config.clone();
    let (owner, quota) = match mode {
        ConfigureMode::Create => (config.owner.take(), config.quota.take().flatten()),
        ConfigureMode::Change => (config.owner.clone(), None),
    };
    let requests = Requests::new(name, config)?;
    if dry_run || mode == ConfigureMode::Create {
        check_users(client, owner.as_deref(), requests.needs_admin()).await?;
    }
    requests.check(client, mode, dry_run).await?;
    if dry_run {
        return Ok(None);
    }
    if mode == ConfigureMode::Create {
        client.create_bucket(name, owner.as_deref(), quota).await?;
    }
    requests.send(client).await.map_err(|error| match error {
        Error::Call { call, source } if mode == ConfigureMode::Create => {
            let hint = format!("the bucket was created without some of its settings: use `dbfs bucket set {name}`");
            Error::Call { call, source: Box::new(source.hint(hint)) }
        }
        error => error,
    })?;
    find(client, name).await.map(Some)
}

/// A [`BucketConfig`], divided among the older RPCs.
struct Requests<'a> {
    name: &'a str,
    update: Option<access::UpdateBucketRequest>,
    copies: Option<u32>,
    policy: Option<PolicyChange>,
    tier: Option<TierPolicyChange>,
    history: Option<HistoryChange>,
    /// No older RPC can ask for this. It succeeds only if the bucket has no object lock.
    disables_lock: bool,
}

impl<'a> Requests<'a> {
    fn new(name: &'a str, config: BucketConfig) -> Result<Self, Error> {
        fn non_empty<T: Default + PartialEq>(request: T) -> Option<T> {
            (request != T::default()).then_some(request)
        }
        // This pattern is exhaustive, so that a new setting cannot be ignored silently.
        let BucketConfig {
            owner,
            quota,
            audit_reads,
            max_file_bytes,
            allowed_extensions,
            copies,
            clusters,
            cluster_ack,
            tier,
            tier_mode,
            tier_after,
            versioning,
            keep_versions,
            keep_versions_for,
            object_lock,
            trash,
            trash_strict,
            links,
            link_max_age,
            public,
            snapshots,
            erasure,
            erasure_after,
            accept_lower_tolerance,
            changes,
        } = config;
        if changes.is_some() {
            let message = "change feeds need feature level 20 of the supernodes";
            return Err(refuse(Kind::Invalid, ErrorCode::FeatureLevel, message.to_owned()));
        }
        if erasure.is_some() || erasure_after.is_some() || accept_lower_tolerance.is_some() {
            let message = "erasure coding needs feature level 19 of the supernodes, and level 9 of the clusters";
            return Err(refuse(Kind::Invalid, ErrorCode::FeatureLevel, message.to_owned()));
        }
        if snapshots.is_some() {
            let message = "snapshots need feature level 18 of the supernodes";
            return Err(refuse(Kind::Invalid, ErrorCode::FeatureLevel, message.to_owned()));
        }
        if public.is_some() {
            let message = "the public access setting of buckets needs feature level 16 of the supernodes";
            return Err(refuse(Kind::Invalid, ErrorCode::FeatureLevel, message.to_owned()));
        }
        if trash.is_some() || trash_strict.is_some() || links.is_some() || link_max_age.is_some() {
            let message = "the trash and link settings of buckets need feature level 13 of the supernodes";
            return Err(refuse(Kind::Invalid, ErrorCode::FeatureLevel, message.to_owned()));
        }
        let update = non_empty(access::UpdateBucketRequest {
            name: String::new(),
            owner,
            quota: quota.map(|quota| access::BucketQuota { bytes: quota.map(ByteCount::get) }),
            audit_reads,
            max_file_size: max_file_bytes.map(|bytes| access::BucketQuota { bytes }),
            allowed_extensions: allowed_extensions.map(|extensions| access::Extensions { extensions }),
        });
        let enable_object_lock = object_lock == Some(true);
        Ok(Self {
            name,
            update: update.map(|update| access::UpdateBucketRequest { name: name.to_owned(), ..update }),
            copies,
            policy: non_empty(PolicyChange { clusters, cluster_ack }),
            tier: non_empty(TierPolicyChange { tier, mode: tier_mode, after: tier_after }),
            history: non_empty(HistoryChange { versioning, keep_versions, keep_versions_for, enable_object_lock }),
            disables_lock: object_lock == Some(false),
        })
    }

    const fn needs_admin(&self) -> bool {
        self.update.is_some() || self.copies.is_some() || self.policy.is_some() || self.tier.is_some()
    }

    async fn check(&self, client: &Client, mode: ConfigureMode, dry_run: bool) -> Result<(), Error> {
        let name = self.name;
        if self.copies.is_some_and(|copies| !(1..=COPIES_MAX).contains(&copies)) {
            return Err(refuse(Kind::Invalid, ErrorCode::Copies, format!("copies must be 1 to {COPIES_MAX}")));
        }
        if dry_run && self.update.is_some() {
            // Listing groups fails unless the supernodes support `UpdateBucket`.
            client.list_groups(None).next_page().await?;
        }
        if self.update.as_ref().is_some_and(|it| it.max_file_size.is_some() || it.allowed_extensions.is_some()) {
            // An older supernode would ignore these fields. Listing shares serves as a feature check: it fails unless
            // all supernodes support the fields.
            client.list_shares(None).await?;
        }
        if mode == ConfigureMode::Create {
            if dry_run && !list(client, Some(name)).await?.is_empty() {
                let message = format!("the bucket {name} already exists");
                return Err(refuse(Kind::Conflict, ErrorCode::BucketExists, message));
            }
            return HistorySettings::default().with_change(self.history.unwrap_or_default()).map(drop);
        }
        if let Some(policy) = self.policy {
            client.set_cluster_policy(name, policy, true).await?;
        }
        if let Some(tier) = self.tier.clone() {
            client.set_tier_policy(name, tier, true).await?;
        }
        if dry_run || self.history.is_some() || self.disables_lock {
            let is_locked = find(client, name).await?.history.object_lock;
            if is_locked && self.disables_lock {
                return Err(refuse(Kind::Conflict, ErrorCode::BucketState, "object lock cannot be turned off".into()));
            }
        }
        if let Some(history) = self.history {
            client.history_settings(name).await?.with_change(history)?;
        }
        Ok(())
    }

    async fn send(self, client: &Client) -> Result<(), Error> {
        // This request goes first, because it is the only one that `check` cannot validate.
        if let Some(update) = self.update {
            client.change("update bucket", update).await?;
        }
        if let Some(copies) = self.copies {
            client.set_bucket_copies(self.name, copies).await?;
        }
        if let Some(policy) = self.policy {
            client.set_cluster_policy(self.name, policy, false).await?;
        }
        if let Some(tier) = self.tier {
            client.set_tier_policy(self.name, tier, false).await?;
        }
        if let Some(history) = self.history {
            client.set_history_settings(self.name, history).await?;
        }
        Ok(())
    }
}

/// Checks that `owner` exists, and that the caller is an administrator if that is needed.
async fn check_users(client: &Client, owner: Option<&str>, needs_admin: bool) -> Result<(), Error> {
    if owner.is_none() && !needs_admin {
        return Ok(());
    }
    let caller = client.whoami().await?;
    let other = owner.filter(|owner| *owner != caller.name);
    if (needs_admin || other.is_some()) && caller.role != Role::Admin {
        return Err(refuse(Kind::Denied, ErrorCode::Denied, format!("'{}' is not an administrator", caller.name)));
    }
    match other {
        Some(name) if client.list_users().await?.iter().all(|user| user.name != name) => {
            Err(refuse(Kind::NotFound, ErrorCode::UserNotFound, format!("there is no user '{name}'")))
        }
        _ => Ok(()),
    }
}

async fn find(client: &Client, name: &str) -> Result<BucketDetails, Error> {
    let missing = || refuse(Kind::NotFound, ErrorCode::BucketNotFound, format!("there is no bucket '{name}'"));
    list(client, Some(name)).await?.pop().ok_or_else(missing)
}

/// The error that a newer supernode would return.
fn refuse(kind: Kind, code: ErrorCode, message: String) -> Error {
    Error::Call { call: "configure bucket", source: Box::new(RpcError::new(kind, code, message)) }
}

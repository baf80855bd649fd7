//! The methods that read or change one group of a bucket's settings. New settings do not get such a method,
//! because [`Client::configure_bucket`] changes them all.

use common::error::Kind;
use common::units::ByteCount;

use proto::objects::v1::change::Action;
use proto::{access, names, objects, replication, tier};

use crate::buckets::details::BucketDetails;
use crate::client::Client;
use crate::error::Error;
use crate::names::Bucket;
use crate::replication::{ClusterAck, PolicyChange};
use crate::tier::{TierMode, TierPolicyChange};
use crate::versions::{HistoryChange, HistorySettings, Versioning};

impl Client {
    /// Creates a bucket for the caller (`owner` is `None`) or, as an admin, for any user.
    ///
    /// # Errors
    /// `Denied`, `NotFound` for the owner, `Conflict` if the name is taken, `Invalid` for a bad name, `Full` if the
    /// owner has too many buckets.
    pub async fn create_bucket(
        &self,
        name: &str,
        owner: Option<&str>,
        quota: Option<ByteCount>,
    ) -> Result<BucketDetails, Error> {
        let request = access::v1::CreateBucketRequest {
            name: name.to_owned(),
            owner: owner.unwrap_or_default().to_owned(),
            quota_bytes: quota.map(ByteCount::get),
        };
        Ok(self.change("create bucket", request).await?.into())
    }

    /// Admin: sets a bucket's replication factor for new uploads.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid` for an unsupported number of copies.
    pub async fn set_bucket_copies(&self, bucket: &str, copies: u32) -> Result<Bucket, Error> {
        let request = names::v1::SetBucketRequest { name: bucket.to_owned(), copies };
        let reply: names::v1::Bucket = self.change("set bucket", request).await?;
        Ok(reply.into())
    }

    /// Admin: changes how a bucket's files, including the existing ones, are spread over clusters. With `dry_run`, only
    /// checks the change.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid` if the installation has too few clusters.
    pub async fn set_cluster_policy(&self, bucket: &str, change: PolicyChange, dry_run: bool) -> Result<(), Error> {
        let sync = change.cluster_ack.map(|ack| ack == ClusterAck::Sync);
        let request = replication::v1::SetClusterPolicyRequest {
            bucket: bucket.to_owned(),
            clusters: change.clusters,
            sync,
            dry_run,
        };
        self.change("set cluster policy", request).await.map(drop)
    }

    /// Changes how a bucket uses a tier, also for its existing files.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid` if the fields contradict each other.
    pub async fn set_tier_policy(&self, bucket: &str, change: TierPolicyChange, dry_run: bool) -> Result<(), Error> {
        let policy = tier::v1::SetPolicy {
            bucket: bucket.to_owned(),
            tier: change.tier.map(Option::unwrap_or_default),
            moves: change.mode.map(|mode| mode == TierMode::Move),
            after_millis: change.after.map(|after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX)),
        };
        self.change_tiers(tier::v1::change::Change::Policy(policy), dry_run).await
    }

    /// Returns the history settings of `bucket`.
    ///
    /// # Errors
    /// `NotFound`, `Denied` if the caller has no right in the bucket.
    pub async fn history_settings(&self, bucket: &str) -> Result<HistorySettings, Error> {
        let request = objects::v1::GetBucketSettingsRequest { bucket: bucket.to_owned(), ..Default::default() };
        Ok(self.objects().bucket_settings(request).await?.settings.unwrap_or_default().into())
    }

    /// Like [`Client::history_settings`], for a bucket that an earlier request has found. Returns `None` if the bucket
    /// no longer exists, or the caller has lost access to it.
    ///
    /// # Errors
    /// No server answers.
    pub async fn find_history_settings(&self, bucket: &str) -> Result<Option<HistorySettings>, Error> {
        match self.history_settings(bucket).await {
            Err(error) if error.kind() == Kind::NotFound || error.is_denied() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Changes the history settings of `bucket`, and returns the new settings. New limits apply to the existing
    /// history too, in the background.
    ///
    /// # Errors
    /// `NotFound`, `Denied` without the right `manage` at the bucket, and the error of
    /// [`HistorySettings::with_change`].
    pub async fn set_history_settings(&self, bucket: &str, change: HistoryChange) -> Result<HistorySettings, Error> {
        let old = self.history_settings(bucket).await?;
        let new = old.with_change(change)?;
        let state = match new.versioning {
            Versioning::Off => None,
            Versioning::On => Some(objects::v1::VersioningState::Enabled),
            Versioning::Suspended => Some(objects::v1::VersioningState::Suspended),
        };
        let sets_versioning = change.versioning.is_some() || change.enable_object_lock;
        let sets_limits = change.keep_versions.is_some() || change.keep_versions_for.is_some();
        let actions = [
            state.filter(|_| sets_versioning).map(|state| Action::SetVersioning(state.into())),
            sets_limits.then(|| Action::SetHistoryLimits(new.limits())),
            // Enabling object lock again would remove the bucket's default retention.
            (new.object_lock && !old.object_lock).then(|| Action::SetObjectLock(objects::v1::ObjectLock::default())),
        ];
        let change =
            |action| objects::v1::Change { bucket: bucket.to_owned(), action: Some(action), ..Default::default() };
        let outcomes = self.objects().change_all(actions.into_iter().flatten().map(change).collect()).await?;
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?;
        Ok(new)
    }
}

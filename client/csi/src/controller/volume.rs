//! Creates, expands and deletes one dynamic volume: a user, that user's bucket, and an access key for the bucket.
//!
//! Creation commits the user with the bucket, then the quota with all settings, and last the key, so nothing can be
//! written without a quota. Deletion removes the content, then the bucket, and last the user with the key, so a volume
//! whose deletion is refused stays usable. A retry continues after the last committed step.

use cli::output::failure::{Exit, Failure};
use client::Client;
use client::access::{KeyCredentials, NewKey, Rights};
use client::buckets::{BucketConfig, BucketDetails, ConfigureMode, difference};
use client::names::{NewUser, Role};
use common::error::Kind;
use common::random::Random;
use common::time::WallTime;
use common::units::ByteCount;
use proto::error::ErrorCode;
use tonic::{Code, Status};

use super::parameters::Capacity;
use super::volume_id::VolumeId;

/// The label of the keys that the controller creates.
pub(super) const KEY_NAME: &str = "csi-volume";

/// A volume that need not exist.
pub(super) struct Volume {
    pub(super) client: Client,
    pub(super) id: VolumeId,
}

impl Volume {
    /// Returns the size.
    pub(super) async fn create(
        &self,
        capacity: Capacity,
        mut settings: BucketConfig,
        seed: &str,
        random: &Random,
    ) -> Result<ByteCount, Status> {
        let Self { client, id } = self;
        let bucket = match self.find_bucket().await? {
            Some(bucket) => bucket,
            None => self.create_bucket(&settings, random).await?,
        };
        if !id.owns(&bucket) {
            return Err(Status::already_exists(format!("the bucket {id} belongs to {}", bucket.owner)));
        }
        let size = bucket.quota.unwrap_or(capacity.preferred());
        if bucket.quota.is_none() {
            settings.quota_bytes = Some(Some(size.get()).into());
            client.buckets().update(id.as_str(), settings).await.map_err(to_unfinished)?;
        } else if !capacity.accepts(size) || !difference(&settings, &bucket.config).is_empty() {
            return Err(Status::already_exists(format!("volume {id} exists with another size or other parameters")));
        }
        self.create_key(seed).await.map_err(to_unfinished)?;
        Ok(size)
    }

    /// Checks `settings` first, so that a wrong StorageClass leaves nothing behind.
    async fn create_bucket(&self, settings: &BucketConfig, random: &Random) -> Result<BucketDetails, Status> {
        let name = self.id.as_str();
        match self.client.buckets().check_config(name, settings, ConfigureMode::Create).await {
            // The check counts the bucket against the controller's account, which will not own it.
            Err(error) if error.error_code() == ErrorCode::AccessLimit => {}
            checked => checked.map_err(to_status)?,
        }
        // Nobody needs this password.
        let password = blake3::Hash::from_bytes(random.bytes()).to_hex().to_string();
        let user = NewUser { name: name.to_owned(), password, role: Role::User, quota: Some(None) };
        match self.client.users().add(user).await {
            Ok(_) => self.require_bucket().await,
            // An interrupted deletion has left the user.
            Err(error) if error.error_code() == ErrorCode::UserExists => {
                let config = BucketConfig { owner: Some(name.to_owned()), ..BucketConfig::default() };
                self.client.buckets().configure(name, &config, ConfigureMode::Create).await.map_err(to_unfinished)
            }
            Err(error) => Err(to_unfinished(error)),
        }
    }

    /// Changes nothing if the key exists.
    pub(super) async fn create_key(&self, seed: &str) -> Result<(), client::Error> {
        let derived = crate::volume::derive_key(seed, self.id.as_str());
        let mut key = NewKey::new(self.id.path(), Rights::ALL.without(Rights::MANAGE));
        key.user = Some(self.id.to_string());
        key.name = KEY_NAME.to_owned();
        key.credentials = Some(KeyCredentials::new(derived.id, derived.secret));
        self.client.keys().create(key).await.map(drop)
    }

    /// Never lowers the quota, and sets none if an administrator has removed it. Returns the size.
    pub(super) async fn expand(&self, capacity: Capacity) -> Result<ByteCount, Status> {
        let wanted = capacity.preferred();
        let current = self.require_bucket().await?.quota.unwrap_or(wanted);
        if current >= wanted {
            return Ok(current);
        }
        let config = BucketConfig { quota_bytes: Some(Some(wanted.get()).into()), ..BucketConfig::default() };
        self.client.buckets().update(self.id.as_str(), config).await.map_err(to_status)?;
        Ok(wanted)
    }

    /// Deletes nothing while the volume is mounted, has a snapshot, or has a locked version.
    pub(super) async fn delete(&self, now: WallTime) -> Result<(), Status> {
        let Self { client, id } = self;
        match self.find_bucket().await? {
            Some(bucket) if id.owns(&bucket) => {
                self.check_unused(&bucket).await?;
                cli::purge_bucket(client, &id.path(), bucket.history(), now).await.map_err(to_status)?;
                // Unlike `Buckets::delete`, this also releases the purged files and unfinished uploads.
                client.objects().delete_bucket(id.as_str()).await.map_err(to_status)?;
            }
            Some(_) => tracing::warn!(volume = %id, "the bucket has another owner, and is kept"),
            None => {}
        }
        match client.users().remove(id.as_str()).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(()),
            removed => removed.map_err(to_status),
        }
    }

    async fn check_unused(&self, bucket: &BucketDetails) -> Result<(), Status> {
        let id = self.id.as_str();
        if bucket.snapshot_count > 0 {
            return Err(Status::failed_precondition(format!(
                "the volume has snapshots; to delete it with them, run `dbfs bucket delete --force {id}`"
            )));
        }
        let mounts = self.client.mounts().list().await.map_err(to_status)?;
        let mut live = mounts.into_iter().filter(|status| status.live).filter_map(|status| status.mount);
        match live.find(|mount| mount.path.split('/').nth(1) == Some(id)) {
            Some(mount) => Err(Status::failed_precondition(format!(
                "volume {id} is still mounted at {}:{}",
                mount.host, mount.directory
            ))),
            None => Ok(()),
        }
    }

    pub(super) async fn require_bucket(&self) -> Result<BucketDetails, Status> {
        let found = self.find_bucket().await?.filter(|bucket| self.id.owns(bucket));
        found.ok_or_else(|| Status::not_found(format!("the bucket {} is missing, or has another owner", self.id)))
    }

    async fn find_bucket(&self) -> Result<Option<BucketDetails>, Status> {
        self.client.buckets().find(self.id.as_str()).await.map_err(to_status)
    }
}

fn to_status(error: impl Into<Failure>) -> Status {
    let failure = error.into();
    let code = match failure.exit {
        Exit::Usage => Code::InvalidArgument,
        Exit::Conflict | Exit::NotFound => Code::FailedPrecondition,
        Exit::Full => Code::ResourceExhausted,
        // This includes a revoked token, which the controller replaces.
        _ => Code::Unavailable,
    };
    Status::new(code, failure.to_string())
}

/// After most other codes, the provisioner assumes that nothing was created, and would not clean up.
fn to_unfinished(error: client::Error) -> Status {
    Status::unavailable(Failure::from(error).to_string())
}

//! The quotas of directories and buckets, and the room that they leave.
//!
//! A directory's quota limits the bytes and the number of the current files below it. A bucket's limit on bytes also
//! counts its history, trash and snapshots. Users have their own quotas, which [`crate::handles::Users`] sets.

use common::error::Kind;
use common::path::RemotePath;
use proto::buckets::v1::room_limit::Holder;
use proto::buckets::v1::{self as wire, Limit};
use proto::error::ErrorCode;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Quotas;
use crate::names::Pages;

/// The limits and the usage of a directory or bucket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct PathQuota {
    /// The directory or bucket.
    pub path: String,
    /// The most bytes. Null if unlimited or hidden.
    #[schema(required)]
    pub limit_bytes: Option<u64>,
    /// The size of the current files. A bucket also counts its trash, history and snapshots. Null if hidden.
    #[schema(required)]
    pub used_bytes: Option<u64>,
    /// The bytes that the caller can add before this quota refuses. Null if unlimited.
    #[schema(required)]
    pub room_bytes: Option<u64>,
    /// The most files. Null if unlimited or hidden.
    #[schema(required)]
    pub limit_files: Option<u64>,
    /// The number of current files, without directories. Null if hidden.
    #[schema(required)]
    pub used_files: Option<u64>,
    /// The files that can be added. Null if unlimited.
    #[schema(required)]
    pub room_files: Option<u64>,
    /// Whether the caller may not list the path. A listing then has only the room, and a change only the limits.
    pub usage_hidden: bool,
}

impl From<wire::PathQuota> for PathQuota {
    fn from(quota: wire::PathQuota) -> Self {
        Self {
            path: quota.path,
            limit_bytes: quota.limit_bytes,
            used_bytes: quota.used_bytes,
            room_bytes: quota.room_bytes,
            limit_files: quota.limit_files,
            used_files: quota.used_files,
            room_files: quota.room_files,
            usage_hidden: quota.usage_hidden,
        }
    }
}

/// The room for new files at a path.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Room {
    /// Whether the caller may write at the path. If not, or if the bucket does not exist, there are no figures.
    pub writable: bool,
    /// The tightest limit on bytes, which may be that of the disks. Null without a quota, until a cluster has reported
    /// its disks.
    #[schema(required)]
    pub bytes: Option<RoomLimit>,
    /// The tightest quota on the number of files. Null if there is none.
    #[schema(required)]
    pub files: Option<RoomLimit>,
    /// The tightest quota on bytes, even if the disks have less room. Null if there is none.
    #[schema(required)]
    pub quota: Option<RoomLimit>,
}

/// The room that one limit leaves, in bytes or in files.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct RoomLimit {
    /// The amount that the caller can add. It includes the trash that a write may purge to fit a quota.
    pub room: u64,
    /// Whose limit it is.
    pub holder: RoomHolder,
    /// The directory's path, the bucket's name, or the owner: a user or `group:NAME`. Null for the disks.
    #[schema(required)]
    pub name: Option<String>,
    /// The quota, or the capacity of the disks. Null unless the caller may list all that the quota counts.
    #[schema(required)]
    pub limit: Option<u64>,
    /// The usage that the limit counts. Null if `limit` is, and for the disks unless the caller is an administrator.
    #[schema(required)]
    pub used: Option<u64>,
}

/// The holder of a limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RoomHolder {
    /// A directory at or above the path.
    Directory,
    /// The bucket.
    Bucket,
    /// The bucket's owner, with all of their buckets. At `/`, the caller.
    Owner,
    /// The disks of the clusters that may hold the files.
    Disks,
    /// A holder that this version does not know.
    Unknown,
}

impl From<wire::Room> for Room {
    fn from(room: wire::Room) -> Self {
        let quota = room.bytes.map(RoomLimit::from);
        let bytes = quota.clone().into_iter().chain(room.disks.map(RoomLimit::from)).min_by_key(|limit| limit.room);
        Self { writable: room.writable, bytes, files: room.files.map(RoomLimit::from), quota }
    }
}

impl From<wire::RoomLimit> for RoomLimit {
    fn from(limit: wire::RoomLimit) -> Self {
        let holder = match limit.holder() {
            Holder::Directory => RoomHolder::Directory,
            Holder::Bucket => RoomHolder::Bucket,
            Holder::Owner => RoomHolder::Owner,
            Holder::Disks => RoomHolder::Disks,
            Holder::Unspecified => RoomHolder::Unknown,
        };
        let name = Some(limit.name).filter(|name| !name.is_empty());
        Self { room: limit.room, holder, name, limit: limit.limit, used: limit.used }
    }
}

/// New limits. One that is `None` stays unchanged, and one without a maximum is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QuotaChange {
    /// The limit on bytes.
    pub bytes: Option<Limit>,
    /// The limit on the number of files.
    pub files: Option<Limit>,
}

impl Quotas<'_> {
    /// Changes the limits of an existing directory or bucket. Files that exceed them stay.
    ///
    /// # Errors
    /// `Denied` without the right `manage` at the directory's parent, or for a bucket unless the caller is an admin.
    /// `NotFound`, `Conflict` for a file, `Full` for too many quotas in the bucket, `E_FEATURE_LEVEL` in an upgrade.
    pub async fn set(self, path: &RemotePath, change: QuotaChange) -> Result<PathQuota, Error> {
        self.send(path, change, false).await
    }

    /// Returns the quota that [`Quotas::set`] would leave, and changes nothing.
    ///
    /// # Errors
    /// The same as for [`Quotas::set`].
    pub async fn check(self, path: &RemotePath, change: QuotaChange) -> Result<PathQuota, Error> {
        self.send(path, change, true).await
    }

    /// Gives a copy of a directory the limits of its original, except those that `path` already has.
    ///
    /// # Errors
    /// The same as for [`Quotas::set`].
    pub async fn adopt(self, path: &RemotePath, bytes: Option<u64>, files: Option<u64>) -> Result<(), Error> {
        let own = self.list(path).find(|quota| quota.path == path.as_str()).await?;
        let has_bytes = own.as_ref().is_some_and(|own| own.room_bytes.is_some());
        let has_files = own.is_some_and(|own| own.room_files.is_some());
        let to_limit = |max| Limit { max: Some(max) };
        let change = QuotaChange {
            bytes: bytes.filter(|_| !has_bytes).map(to_limit),
            files: files.filter(|_| !has_files).map(to_limit),
        };
        if change != QuotaChange::default() {
            self.set(path, change).await?;
        }
        Ok(())
    }

    /// Gives the copy `to` of the tree `from` its quotas, as [`Quotas::adopt`] does, for a move between buckets.
    /// Returns those that the caller may not set, each with its new path. A bucket never gets the quota of a directory.
    ///
    /// # Errors
    /// Those of [`Quotas::list`] and [`Quotas::set`], except `Denied` for a change and `NotFound`.
    pub async fn adopt_tree(self, from: &RemotePath, to: &RemotePath) -> Result<Vec<PathQuota>, Error> {
        let mut refused = Vec::new();
        for quota in self.list_moved(from, to).await? {
            let Ok(target) = quota.path.parse::<RemotePath>() else { continue };
            match self.adopt(&target, quota.limit_bytes, quota.limit_files).await {
                Err(error) if matches!(error.kind(), Kind::Denied | Kind::NotFound) => refused.push(quota),
                result => result?,
            }
        }
        Ok(refused)
    }

    /// Returns the quotas that [`Quotas::adopt_tree`] would set, each with its new path.
    ///
    /// # Errors
    /// The same as for [`Quotas::list_all`].
    pub async fn list_moved(self, from: &RemotePath, to: &RemotePath) -> Result<Vec<PathQuota>, Error> {
        let moved = |quota: PathQuota| {
            let below = quota.path.strip_prefix(from.as_str()).filter(|it| it.is_empty() || it.starts_with('/'))?;
            let target = format!("{to}{below}").parse::<RemotePath>().ok()?;
            (target.components().count() > 1).then(|| PathQuota { path: target.to_string(), ..quota })
        };
        Ok(self.list_all(from).await?.into_iter().filter_map(moved).collect())
    }

    /// Returns all pages of [`Quotas::list`]. The result is empty if `path` is not found, and with a supernode of
    /// 0.4.0, which has no such quotas.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn list_all(self, path: &RemotePath) -> Result<Vec<PathQuota>, Error> {
        match self.list(path).all().await {
            Err(error) if error.error_code() == ErrorCode::FeatureLevel || error.kind() == Kind::NotFound => {
                Ok(Vec::new())
            }
            quotas => quotas,
        }
    }

    /// Lists the quotas above, at and below `path` that the caller may see, by bucket and then by path.
    pub fn list(self, path: &RemotePath) -> Pages<PathQuota> {
        let client = self.0.clone();
        let path = path.to_string();
        Pages::new(move |page_token| {
            let client = client.clone();
            let request = wire::ListPathQuotasRequest { path: path.clone(), page_token };
            async move {
                let reply = client.read("list quotas", request).await?;
                Ok((reply.quotas.into_iter().map(PathQuota::from).collect(), reply.next_page_token))
            }
        })
    }

    /// Returns the room for new files at `path`, which need not exist. `/` means the caller's own quota, or the path of
    /// an access key that has one.
    ///
    /// # Errors
    /// `E_FEATURE_LEVEL` from a supernode of 0.4.0.
    pub async fn room(self, path: &RemotePath) -> Result<Room, Error> {
        let request = wire::GetRoomRequest { path: path.to_string(), ..Default::default() };
        Ok(self.0.read("get room", request).await?.into())
    }

    /// Checks that the quotas at `path` have room for `bytes` and `files` more. Succeeds if the caller may not write
    /// there, and with a supernode of 0.4.0, which cannot tell.
    ///
    /// # Errors
    /// `E_QUOTA`, as for a write.
    pub async fn check_room(self, path: &RemotePath, bytes: u64, files: u64) -> Result<(), Error> {
        let request = wire::GetRoomRequest { path: path.to_string(), added_bytes: bytes, added_files: files };
        match self.0.read("check the room", request).await {
            Err(error) if error.error_code() == ErrorCode::FeatureLevel => Ok(()),
            checked => checked.map(drop),
        }
    }

    async fn send(self, path: &RemotePath, change: QuotaChange, dry_run: bool) -> Result<PathQuota, Error> {
        let QuotaChange { bytes, files } = change;
        let request = wire::SetPathQuotaRequest { path: path.to_string(), bytes, files, dry_run };
        Ok(self.0.change("set quota", request).await?.into())
    }
}

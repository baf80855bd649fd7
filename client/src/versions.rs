//! Version history: the earlier versions of files, and the bucket settings that keep them.
//!
//! In a bucket with versioning, a replaced or deleted file goes to the history instead of the trash, and a deletion
//! adds a delete marker. When a file with a history is renamed, the history stays at its path and ends as after a
//! deletion.

use std::num::NonZeroU32;
use std::time::Duration;

use common::error::Kind;
use common::ids::VersionId;
use common::path::RemotePath;
use common::time::WallTime;
use common::units::ByteCount;
use futures::future::BoxFuture;
use proto::error::ErrorCode;
use proto::objects::v1::{self as wire, change::Action};
use proto::objects::{PAGE_ITEMS_MAX, key_of_path};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::copy::{Copied, CopyOptions, bucket_of};
use crate::error::Error;
use crate::handles::Versions;
use crate::json;
use crate::names::Pages;

/// A version of a file, or a delete marker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = Version)]
#[non_exhaustive]
pub struct FileVersion {
    /// The path of the file.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The S3 key, which identifies the history. It is the path below the bucket, unless the file has a generated name
    /// (an alias) because the key cannot be used as a path.
    pub key: String,
    /// The id of the version or of the delete marker.
    #[schema(value_type = u64)]
    pub version: VersionId,
    /// The length of the content; 0 for a delete marker.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// When the version was written, or the file was deleted.
    #[serde(rename = "modified_millis")]
    #[schema(value_type = u64)]
    pub modified: WallTime,
    /// The owner's name.
    pub owner: String,
    /// Whether this is the current version, or the newest delete marker of a deleted file.
    pub latest: bool,
    /// Whether this records a deletion. A delete marker has no content.
    pub delete_marker: bool,
    /// The object lock retention period, which may have ended. Null if there is none.
    #[schema(required)]
    pub retention: Option<Retention>,
    /// Whether a legal hold prevents the deletion of this version.
    pub legal_hold: bool,
    /// Whether the content is lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// The id that an imported version had in its source. S3 shows and accepts it in place of `version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    pub imported_id: Option<String>,
}

/// The period in which object lock prevents the deletion of a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Retention {
    /// True in compliance mode, in which nobody can shorten the period. False in governance mode, in which a caller
    /// with the right `manage` can shorten it through S3.
    pub compliance: bool,
    /// The end of the period.
    #[serde(rename = "until_millis")]
    #[schema(value_type = u64)]
    pub until: WallTime,
}

impl FileVersion {
    /// Whether object lock protects the version at the time `now`. The supernodes decide by their own clock.
    pub fn is_locked(&self, now: WallTime) -> bool {
        self.legal_hold || self.retention.is_some_and(|retention| now < retention.until)
    }
}

/// Whether a bucket keeps version history. `off`: replaced and deleted files go to the trash. `on`: they go to the
/// history. `suspended`: the history is kept, but files written from now on are not added to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Versioning {
    /// Replaced and deleted files go to the trash. A bucket never returns to this state.
    #[default]
    Off,
    /// Replaced and deleted files go to the history.
    On,
    /// The history is kept, but files written from now on are not added to it.
    Suspended,
}

impl Versioning {
    /// The inverse of [`Versioning::to_wire`]. An unknown state is `Off`.
    pub fn from_wire(state: i32) -> Self {
        wire::VersioningState::try_from(state).unwrap_or_default().into()
    }

    /// The value in a [`BucketConfig`](crate::buckets::BucketConfig).
    pub const fn to_wire(self) -> i32 {
        match self {
            Self::Off => wire::VersioningState::Off as i32,
            Self::On => wire::VersioningState::Enabled as i32,
            Self::Suspended => wire::VersioningState::Suspended as i32,
        }
    }
}

/// The history settings of a bucket. An earlier version is deleted once it exceeds either limit: it moves to the trash,
/// unless that is off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
#[schema(as = History)]
#[non_exhaustive]
pub struct HistorySettings {
    /// Whether the bucket keeps history.
    pub versioning: Versioning,
    /// How many earlier versions of each file are kept; null for all.
    #[schema(required)]
    pub keep_versions: Option<u32>,
    /// How long a version is kept after it was replaced or deleted; null for no limit.
    #[serde(rename = "keep_versions_for_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>, required)]
    pub keep_versions_for: Option<Duration>,
    /// Whether versions can be locked. Versioning then stays on.
    pub object_lock: bool,
}

/// The keys that a listing covers.
#[derive(Clone, Copy)]
enum KeyFilter<'a> {
    AtPath,
    Prefix(&'a str),
}

impl<'a> Versions<'a> {
    /// Returns the history settings of `bucket`.
    ///
    /// # Errors
    /// `NotFound`, `Denied` if the caller has no right in the bucket.
    pub async fn history_settings(self, bucket: &str) -> Result<HistorySettings, Error> {
        let request = wire::GetBucketSettingsRequest { bucket: bucket.to_owned(), ..Default::default() };
        Ok(self.0.objects().bucket_settings(request).await?.settings.unwrap_or_default().into())
    }

    /// Like [`Versions::history_settings`], for a bucket that an earlier request has found. Returns `None` if the
    /// bucket no longer exists, or the caller has lost access to it.
    ///
    /// # Errors
    /// No server answers.
    pub async fn find_history_settings(self, bucket: &str) -> Result<Option<HistorySettings>, Error> {
        match self.history_settings(bucket).await {
            Err(error) if error.kind() == Kind::NotFound || error.is_denied() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Lists the versions and delete markers of the file at `path`, newest first, page by page. The list is empty if
    /// the path has neither a file nor a history. A page has at most `page_entries_max` entries (default 1000).
    pub fn list(self, path: &RemotePath, page_entries_max: Option<NonZeroU32>) -> Pages<FileVersion> {
        let client = self.0.clone();
        let path = path.clone();
        Pages::new(move |token| {
            let (client, path) = (client.clone(), path.clone());
            async move {
                let Some(key) = client.versions().key_of_alias(&path).await? else {
                    return client.versions().version_page(&path, KeyFilter::AtPath, &token, page_entries_max).await;
                };
                let (mut page, next) =
                    client.versions().version_page(&path, KeyFilter::Prefix(&key), &token, page_entries_max).await?;
                let is_last = page.last().is_none_or(|version| version.key != key);
                page.retain(|version| version.key == key);
                Ok((page, if is_last { String::new() } else { next }))
            }
        })
    }

    /// Like [`Versions::list`], for all files below a directory or bucket, in order of key. The directory need not
    /// exist any more.
    pub fn list_below(self, directory: &RemotePath, page_entries_max: Option<NonZeroU32>) -> Pages<FileVersion> {
        let client = self.0.clone();
        let directory = directory.clone();
        Pages::new(move |token| {
            let (client, directory, prefix) = (client.clone(), directory.clone(), key_prefix(&directory));
            async move {
                client.versions().version_page(&directory, KeyFilter::Prefix(&prefix), &token, page_entries_max).await
            }
        })
    }

    /// Returns one page of versions in the bucket of `path`, and the token of the next page.
    async fn version_page(
        self,
        path: &RemotePath,
        keys: KeyFilter<'_>,
        token: &str,
        entries_max: Option<NonZeroU32>,
    ) -> Result<(Vec<FileVersion>, String), Error> {
        let (after_key, after_version) = parse_page_token(token)
            .ok_or_else(|| Error::Invalid("the page token does not belong to a listing of versions".to_owned()))?;
        let limit = entries_max.map_or(PAGE_ITEMS_MAX, |limit| limit.get().min(PAGE_ITEMS_MAX));
        let bucket = bucket_of(path)?;
        let mut request =
            wire::ListObjectsRequest { bucket, after_key, after_version, limit, versions: true, ..Default::default() };
        match keys {
            KeyFilter::AtPath => request.path = path.to_string(),
            KeyFilter::Prefix(prefix) => prefix.clone_into(&mut request.prefix),
        }
        let reply = self.0.objects().list(request).await?;
        let next = if reply.truncated { page_token(&reply.next_key, reply.next_version) } else { String::new() };
        Ok((reply.objects.into_iter().map(FileVersion::try_from).collect::<Result<_, _>>()?, next))
    }

    /// Restores `version` of the file at `path`: a copy of it becomes the current version. No content is moved. This
    /// also undeletes a file. The history keeps all its entries.
    ///
    /// # Errors
    /// `NotFound` if the file has no such version, `Denied`, `Full` if the copy exceeds a quota.
    pub async fn restore(self, path: &RemotePath, version: VersionId) -> Result<Copied, Error> {
        self.0.files().copy(path, path, CopyOptions { version: Some(version), ..CopyOptions::default() }).await
    }

    /// Moves a version of the file at `path` to the trash, or removes a delete marker. If that entry was the latest,
    /// the next older entry takes its place.
    ///
    /// # Errors
    /// `NotFound` if the file has no such version, `Denied`, `Conflict` (`E_LOCKED`) if object lock protects it.
    pub async fn delete(self, path: &RemotePath, version: VersionId) -> Result<(), Error> {
        if path.components().count() < 2 {
            return Err(Error::NotAFile(path.clone()));
        }
        // In a request, 0 would select S3's `null` version.
        if version.get() != 0 {
            let key = self.key_of_alias(path).await?;
            let key = key.unwrap_or_else(|| key_of_path(path));
            let change = deletion(bucket_of(path)?, key, version);
            if self.0.objects().change(change).await?.version != 0 {
                return Ok(());
            }
        }
        Err(Error::Refused {
            code: ErrorCode::NotFound.to_string(),
            message: format!("{path} has no version {version}"),
        })
    }

    /// Deletes each of `versions` in order, like [`Versions::delete`], but batches the requests. A version that
    /// no longer exists is not an error.
    ///
    /// # Errors
    /// The first refusal. The other versions are deleted nevertheless.
    pub async fn delete_all(self, versions: &[FileVersion]) -> Result<(), Error> {
        let change = |listed: &FileVersion| Ok(deletion(bucket_of(&listed.path)?, listed.key.clone(), listed.version));
        let changes = versions.iter().map(change).collect::<Result<_, Error>>()?;
        self.0.objects().change_all(changes).await?.into_iter().try_for_each(|outcome| outcome.map(drop))
    }

    /// The key of the existing or deleted file at `path`, if its name has the form of an alias.
    fn key_of_alias(self, path: &'a RemotePath) -> BoxFuture<'a, Result<Option<String>, Error>> {
        Box::pin(async move {
            let (Some(directory), Some(start)) = (path.parent(), path.name().and_then(start_of_aliased_key)) else {
                return Ok(None);
            };
            if let Some(newest) = self.version_page(path, KeyFilter::AtPath, "", NonZeroU32::new(1)).await?.0.pop() {
                return Ok(Some(newest.key));
            }
            // Without a file, the servers cannot map every alias to its key.
            let (prefix, mut token) = (key_prefix(&directory) + &start, String::new());
            loop {
                let (page, next) = self.version_page(path, KeyFilter::Prefix(&prefix), &token, None).await?;
                let found = page.into_iter().find(|version| version.path == *path);
                if found.is_some() || next.is_empty() {
                    return Ok(found.map(|version| version.key));
                }
                token = next;
            }
        })
    }
}

/// The common prefix of the keys below `directory`.
fn key_prefix(directory: &RemotePath) -> String {
    directory.components().skip(1).flat_map(|name| [name, "/"]).collect()
}

/// An alias ([`proto::objects::alias`]) stands for the end of an S3 key. Returns the first characters of that key
/// suffix, or `None` if `name` is not an alias.
fn start_of_aliased_key(name: &str) -> Option<String> {
    let (stem, suffix) = name.rsplit_once('~')?;
    let hash = suffix.split('.').next()?;
    let is_alias = hash.len() == 8 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_alias.then(|| stem.replace("%2F", "/").split('%').next().unwrap_or_default().to_owned())
}

fn deletion(bucket: String, key: String, version: VersionId) -> wire::Change {
    let action = Some(Action::Delete(wire::Unit {}));
    wire::Change { bucket, key, version: Some(version.get()), action, ..wire::Change::default() }
}

fn page_token(key: &str, version: Option<u64>) -> String {
    format!("{}.{}", hex::encode(key), version.map(|version| version.to_string()).unwrap_or_default())
}

fn parse_page_token(token: &str) -> Option<(String, Option<u64>)> {
    let (key, version) = if token.is_empty() { ("", "") } else { token.split_once('.')? };
    let version = if version.is_empty() { None } else { Some(version.parse().ok()?) };
    Some((String::from_utf8(hex::decode(key).ok()?).ok()?, version))
}

impl TryFrom<wire::Object> for FileVersion {
    type Error = Error;
    fn try_from(object: wire::Object) -> Result<Self, Error> {
        let (entry, attributes) = (object.entry.unwrap_or_default(), object.attributes.unwrap_or_default());
        Ok(Self {
            path: entry
                .path
                .parse()
                .map_err(|_| Error::protocol(format!("a version with the path {:?}", entry.path)))?,
            key: object.key,
            version: VersionId::new(entry.version),
            size: ByteCount::new(entry.size),
            modified: WallTime::from_millis(entry.modified_wall_millis),
            owner: entry.owner,
            latest: object.latest,
            delete_marker: object.delete_marker,
            retention: attributes.retention.map(|retention| Retention {
                compliance: retention.compliance,
                until: WallTime::from_millis(retention.until_wall_millis),
            }),
            legal_hold: attributes.legal_hold,
            imported_id: attributes.imported_id().map(str::to_owned),
            lost: entry.metadata.contains_key(proto::metadata::LOST),
        })
    }
}

impl From<wire::VersioningState> for Versioning {
    fn from(state: wire::VersioningState) -> Self {
        match state {
            wire::VersioningState::Off => Self::Off,
            wire::VersioningState::Enabled => Self::On,
            wire::VersioningState::Suspended => Self::Suspended,
        }
    }
}

impl From<wire::BucketSettings> for HistorySettings {
    fn from(settings: wire::BucketSettings) -> Self {
        let limits = settings.history_limits.unwrap_or_default();
        Self {
            versioning: settings.versioning().into(),
            keep_versions: limits.versions_max,
            keep_versions_for: limits.age_millis_max.map(Duration::from_millis),
            object_lock: settings.object_lock.is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_token_keeps_any_key_and_refuses_other_text() {
        for (key, version) in [("a.b/\n", Some(7)), ("é", Some(0)), ("a", None)] {
            assert_eq!(parse_page_token(&page_token(key, version)), Some((key.to_owned(), version)));
        }
        assert_eq!(parse_page_token(""), Some((String::new(), None)));
        assert!(["x", "6.1", "ff.1", "61.x"].iter().all(|token| parse_page_token(token).is_none()));
    }
}

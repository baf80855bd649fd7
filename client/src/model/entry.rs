//! Files, directories and buckets, as the names group describes them.

use std::collections::BTreeMap;

use common::ids::{Digest, VersionId};
use common::path::RemotePath;
use common::time::WallTime;
use common::units::ByteCount;
use proto::metadata::{MODIFIED_NANOS, PATCH_DIGEST};
use proto::names::v1 as wire;
use proto::rights::Rights;
use serde::{Serialize, Serializer};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::right::Right;
use crate::error::Error;
use crate::json;

/// A file, directory or bucket with its path and metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The full path.
    pub path: RemotePath,
    /// The owner's name; empty if the server did not send it.
    pub owner: String,
    /// The time of storing, by the wall clock of a leader. People are shown [`Entry::mtime_millis`] instead.
    pub modified: WallTime,
    /// The metadata stored with the file or directory. [`proto::metadata`] describes the keys.
    pub metadata: BTreeMap<String, String>,
    /// The kind of the entry, with the details of a file.
    pub kind: EntryKind,
    /// `None` unless the call has requested them.
    pub details: Option<Box<EntryDetails>>,
}

/// The totals, rights and sharing state of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct EntryDetails {
    /// The number of files at any depth below a directory or bucket, if the caller may list all of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64)]
    pub files: Option<u64>,
    /// The total size of those files.
    #[serde(rename = "bytes", skip_serializing_if = "Option::is_none", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: Option<ByteCount>,
    /// The caller's rights at the path.
    #[serde(serialize_with = "json::rights")]
    #[schema(value_type = Vec<Right>)]
    pub rights: Rights,
    /// Whether a user or a group has a grant at exactly this path. False without the manage right.
    pub granted: bool,
    /// Whether an unexpired share link that the caller may revoke leads to exactly this path.
    pub linked: bool,
    /// Whether unexpired share links that the caller did not create lead to this path or below it. False without the
    /// delete right, and with the manage right, which allows listing them.
    pub hidden_links: bool,
    /// The same for grants to anyone but the caller.
    pub hidden_grants: bool,
}

/// A file, directory or bucket. Only a file has `version`, `size`, `digest` and `clusters`.
#[derive(Serialize, ToSchema)]
struct JsonEntry<'a> {
    /// The full path.
    path: &'a str,
    /// The owning user.
    owner: &'a str,
    /// The time of storing.
    modified_millis: u64,
    /// The modification time that the writer has recorded, or else the time of storing. Negative before 1970.
    mtime_millis: i64,
    /// The metadata.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: &'a BTreeMap<String, String>,
    /// True if the content is lost. The metadata key `dbfs.lost` has the cause.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lost: bool,
    /// `file`, `directory` or `bucket`.
    kind: JsonKind,
    /// The version of a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64)]
    version: Option<VersionId>,
    /// The size of a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    size: Option<u64>,
    /// The BLAKE3 digest of a file, in hexadecimal. If `metadata` has the key `dbfs.parts`, it is instead a digest of
    /// the parts' digests, or a provisional digest of recent small writes.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "json::optional_text")]
    #[schema(value_type = String)]
    digest: Option<Digest>,
    /// The names of the clusters that store a file.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    clusters: &'a [String],
    /// Present if the request has `details=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = EntryDetails)]
    details: Option<&'a EntryDetails>,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = EntryKind)]
enum JsonKind {
    File,
    Directory,
    Bucket,
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (kind, clusters) = match &self.kind {
            EntryKind::File { clusters, .. } => (JsonKind::File, clusters.as_slice()),
            EntryKind::Directory => (JsonKind::Directory, [].as_slice()),
            EntryKind::Bucket => (JsonKind::Bucket, [].as_slice()),
        };
        let entry = JsonEntry {
            path: self.path.as_str(),
            owner: &self.owner,
            modified_millis: self.modified.as_millis(),
            mtime_millis: self.mtime_millis(),
            metadata: &self.metadata,
            lost: self.is_lost(),
            kind,
            version: self.version(),
            size: self.is_file().then(|| self.size().get()),
            digest: self.digest(),
            clusters,
            details: self.details.as_deref(),
        };
        entry.serialize(serializer)
    }
}

impl PartialSchema for Entry {
    fn schema() -> RefOr<Schema> {
        JsonEntry::schema()
    }
}

impl ToSchema for Entry {
    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        JsonEntry::schemas(schemas);
    }
}

/// The kind of an entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EntryKind {
    /// One version of a file.
    File {
        /// The version.
        version: VersionId,
        /// The length of the content.
        size: ByteCount,
        /// The BLAKE3 digest of the content, unless the file [has parts](Entry::has_parts).
        digest: Digest,
        /// The names of the clusters that store it.
        clusters: Vec<String>,
    },
    /// A directory.
    Directory,
    /// A top-level directory with an owner and a quota.
    Bucket,
}

impl Entry {
    /// Whether it is a file.
    pub const fn is_file(&self) -> bool {
        matches!(self.kind, EntryKind::File { .. })
    }

    /// The modification time, in milliseconds since 1970 and negative before. It is the time that the writer has
    /// recorded, as `cp -p`, `dbfs sync` and rclone do, or else the time of storing. A writer can choose any time, so
    /// base decisions to delete on [`Entry::modified`].
    pub fn mtime_millis(&self) -> i64 {
        proto::metadata::mtime_millis(|key| self.metadata.get(key).map(String::as_str), self.modified.as_millis())
    }

    /// The length of a file; zero for any other entry.
    pub fn size(&self) -> ByteCount {
        match &self.kind {
            EntryKind::File { size, .. } => *size,
            EntryKind::Directory | EntryKind::Bucket => ByteCount::new(0),
        }
    }

    /// The version of a file; `None` for any other entry.
    pub const fn version(&self) -> Option<VersionId> {
        match &self.kind {
            EntryKind::File { version, .. } => Some(*version),
            EntryKind::Directory | EntryKind::Bucket => None,
        }
    }

    /// Whether the digest differs from the BLAKE3 digest of the content. The file then came from an S3 multipart upload
    /// with several parts, and its digest is computed from theirs, or it [has patches](Entry::has_patches).
    pub fn has_parts(&self) -> bool {
        self.metadata.contains_key(proto::metadata::PARTS)
    }

    /// Whether the supernodes hold appends or small writes of this version that are not folded into chunks yet. Its
    /// digest is then provisional, and becomes the BLAKE3 digest with the fold.
    pub fn has_patches(&self) -> bool {
        self.has_parts() && self.patch_digest().is_some()
    }

    /// A digest that identifies the content of a file and, unlike [`Entry::digest`], never changes for one version.
    pub fn stable_digest(&self) -> Option<Digest> {
        self.patch_digest().or(self.digest())
    }

    fn patch_digest(&self) -> Option<Digest> {
        Digest::try_from(hex::decode(self.metadata.get(PATCH_DIGEST)?).ok()?.as_slice()).ok()
    }

    /// Whether the content of the file is lost: no cluster or tier has all of it. The size and the digest still
    /// describe the content that the file had, so they do not prove that the file equals another.
    pub fn is_lost(&self) -> bool {
        self.metadata.contains_key(proto::metadata::LOST)
    }

    /// Checks that the file is not [lost](Entry::is_lost).
    ///
    /// # Errors
    /// `Corrupt`, with the code `E_CONTENT_LOST`.
    pub fn require_content(&self) -> Result<(), Error> {
        if self.is_lost() { Err(Error::content_lost(&self.path)) } else { Ok(()) }
    }

    /// The digest of a file, which is the BLAKE3 digest of its content unless it [has parts](Entry::has_parts); `None`
    /// for any other entry.
    pub const fn digest(&self) -> Option<Digest> {
        match &self.kind {
            EntryKind::File { digest, .. } => Some(*digest),
            EntryKind::Directory | EntryKind::Bucket => None,
        }
    }
}

impl TryFrom<wire::Entry> for Entry {
    type Error = Error;
    fn try_from(wire: wire::Entry) -> Result<Self, Error> {
        let path: RemotePath =
            wire.path.parse().map_err(|_| Error::protocol(format!("an entry with the path {:?}", wire.path)))?;
        let kind = match wire.kind() {
            wire::EntryKind::Directory => EntryKind::Directory,
            wire::EntryKind::Bucket => EntryKind::Bucket,
            wire::EntryKind::File => EntryKind::File {
                version: VersionId::new(wire.version),
                size: ByteCount::new(wire.size),
                digest: Digest::try_from(wire.digest.as_ref())
                    .map_err(|_| Error::protocol(format!("{path} without a digest")))?,
                clusters: wire.clusters,
            },
            wire::EntryKind::Unspecified => {
                return Err(Error::protocol(format!("{path} with an entry kind that this build does not know")));
            }
        };
        let mut metadata: BTreeMap<String, String> = wire.metadata.into_iter().collect();
        if !wire.patch_digest.is_empty() {
            metadata.insert(PATCH_DIGEST.to_owned(), hex::encode(wire.patch_digest));
        }
        metadata.extend(wire.directory_modified_nanos.map(|nanos| (MODIFIED_NANOS.to_owned(), nanos.to_string())));
        let modified = WallTime::from_millis(wire.modified_wall_millis);
        let details = wire.details.map(|details| Box::new(details.into()));
        Ok(Self { path, owner: wire.owner, modified, metadata, kind, details })
    }
}

impl From<wire::EntryDetails> for EntryDetails {
    fn from(wire: wire::EntryDetails) -> Self {
        Self {
            files: wire.files,
            size: wire.bytes.map(ByteCount::new),
            rights: Rights::from_known_bits(wire.rights),
            granted: wire.granted,
            linked: wire.linked,
            hidden_links: wire.hidden_links,
            hidden_grants: wire.hidden_grants,
        }
    }
}

impl From<Entry> for wire::Entry {
    fn from(entry: Entry) -> Self {
        let mut wire = Self {
            path: entry.path.to_string(),
            modified_wall_millis: entry.modified.as_millis(),
            patch_digest: entry.patch_digest().map(|digest| digest.bytes().to_vec().into()).unwrap_or_default(),
            owner: entry.owner,
            metadata: entry.metadata.into_iter().filter(|(key, _)| key != PATCH_DIGEST).collect(),
            ..Self::default()
        };
        match entry.kind {
            EntryKind::Directory => wire.set_kind(wire::EntryKind::Directory),
            EntryKind::Bucket => wire.set_kind(wire::EntryKind::Bucket),
            EntryKind::File { version, size, digest, clusters } => {
                wire.set_kind(wire::EntryKind::File);
                wire.version = version.get();
                wire.size = size.get();
                wire.digest = digest.bytes().to_vec().into();
                wire.clusters = clusters;
            }
        }
        wire
    }
}

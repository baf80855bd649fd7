//! A version or delete marker in DBFS, reduced to the fields that an import compares.

use proto::objects::v1::{Object, Retention};
use s3_client::source::{Listed, Lock};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Provenance {
    /// Written, copied or moved in DBFS. An import neither changes nor hides it.
    #[default]
    Native,
    /// Imported from another endpoint, bucket or key. An import never changes it.
    OtherSource,
    /// Follows the source.
    ThisSource,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Stored {
    /// The key in the source that maps to its key.
    pub(super) source_key: String,
    pub(super) version: u64,
    /// As S3 shows it; `None` for the null version.
    pub(super) version_id: Option<String>,
    pub(super) provenance: Provenance,
    pub(super) is_delete_marker: bool,
    pub(super) modified_millis: u64,
    pub(super) etag: String,
    pub(super) size: u64,
    pub(super) tags_digest: u64,
    pub(super) lock: Lock,
    /// Its tags or its lock were changed in DBFS.
    pub(super) is_edited: bool,
    pub(super) is_lost: bool,
}

impl Stored {
    pub(super) fn new(object: Object, source_key: String, fingerprint: &[u8]) -> Self {
        let entry = object.entry.unwrap_or_default();
        let attributes = object.attributes.unwrap_or_default();
        let imported_id = attributes.imported_id().map(str::to_owned);
        let origin = *attributes.origin.unwrap_or_default();
        let provenance = match origin.source.as_ref() {
            [] => Provenance::Native,
            source if source == fingerprint => Provenance::ThisSource,
            _ => Provenance::OtherSource,
        };
        let retention = attributes.retention.map(|retention| Retention { until_millis: 0, ..retention });
        Self {
            source_key,
            version: entry.version,
            version_id: imported_id.or_else(|| attributes.versioned.then(|| entry.version.to_string())),
            provenance,
            is_delete_marker: object.delete_marker,
            modified_millis: origin.modified_wall_millis,
            etag: origin.etag,
            size: entry.size,
            tags_digest: object.tags_digest,
            lock: Lock { retention, legal_hold: attributes.legal_hold },
            is_edited: origin.edited,
            is_lost: entry.metadata.contains_key(proto::metadata::LOST),
        }
    }

    /// Ignores the fingerprint, so that a new address of the source causes no copies.
    pub(super) fn is_copy_of(&self, listed: &Listed) -> bool {
        self.is_copy_apart_from_etag(listed) && (self.is_delete_marker || self.etag == listed.etag)
    }

    pub(super) fn is_copy_apart_from_etag(&self, listed: &Listed) -> bool {
        self.provenance != Provenance::Native
            && self.version_id == listed.version_id
            && self.is_delete_marker == listed.is_delete_marker
            && self.modified_millis == listed.modified.as_millis()
            && (self.is_delete_marker || self.size == listed.size)
    }
}

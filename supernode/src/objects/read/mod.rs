//! Reads files by S3 key: one version, or a page of a listing.

pub(crate) mod expired;
pub(crate) mod list;

use common::ids::VersionId;
use common::time::ClusterTime;
use proto::objects::path_of_key;
use proto::objects::v1::Attributes;
use raft_server::row::unreadable;
use rusqlite::Connection;

use crate::model::access::heirs;
use crate::model::buckets::bucket::Bucket;
use crate::model::names::entry::{self, Entry, Kind};
use crate::model::names::history::{self, Record};
use crate::model::names::imported;

/// A version of a key, or a delete marker.
#[derive(Clone, Debug)]
pub(crate) struct Object {
    pub(crate) key: String,
    pub(crate) version: VersionId,
    /// Has no `file` for a delete marker.
    pub(crate) entry: Entry,
    pub(crate) attributes: Attributes,
    pub(crate) latest: bool,
    /// When it entered the history; `None` for the current version.
    pub(crate) since: Option<ClusterTime>,
}

impl Object {
    pub(crate) fn current(
        tables: &Connection,
        bucket: &Bucket,
        key: String,
        path: String,
        id: VersionId,
    ) -> rusqlite::Result<Self> {
        let entry =
            entry::of_version(tables, bucket.view, path, id)?.ok_or_else(|| unreadable("a version has no row"))?;
        let mut attributes = entry.file.as_ref().and_then(|file| file.attributes.clone()).unwrap_or_default();
        if let Some(origin) = attributes.origin.as_mut().filter(|_| bucket.view.is_live()) {
            imported::fit_to_key(tables, bucket.id, &key, id, origin)?;
        }
        Ok(Self { key, version: id, entry, attributes: *attributes, latest: true, since: None })
    }

    /// `is_newest` is true if the key has no current version, and no newer row in the history.
    pub(crate) fn from_history(
        tables: &Connection,
        bucket: &Bucket,
        row: Record,
        is_newest: bool,
    ) -> rusqlite::Result<Self> {
        let (path, since) = (path_of_key(&bucket.name, &row.key).map_err(unreadable)?.to_string(), Some(row.since));
        if !row.marker {
            return Ok(Self { latest: false, since, ..Self::current(tables, bucket, row.key, path, row.version)? });
        }
        let owner = heirs::owner_name(tables, row.user)?.unwrap_or_default();
        let modified_wall_millis = row.wall_millis;
        let entry = Entry { kind: Kind::File, path, owner, modified_wall_millis, ..Entry::of_root() };
        let attributes = history::marker_attributes(tables, &row)?;
        Ok(Self { key: row.key, version: row.version, entry, attributes, latest: is_newest, since })
    }

    /// Removes the attributes that a grant to everyone does not reveal.
    pub(crate) fn without_tags_and_locks(mut self) -> Self {
        if let Some(origin) = &mut self.attributes.origin {
            origin.source.clear();
            origin.edited = false;
        }
        Self {
            attributes: Attributes { tags: Vec::new(), retention: None, legal_hold: false, ..self.attributes },
            ..self
        }
    }

    pub(crate) const fn is_marker(&self) -> bool {
        self.entry.file.is_none()
    }
}

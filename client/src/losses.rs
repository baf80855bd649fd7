//! Lost content, and the names that refer to stored content. The calls are for administrators.
//!
//! Every user sees the state of a single file with [`Entry::is_lost`](crate::names::Entry::is_lost).

use std::sync::Arc;
use std::time::Duration;

use common::ids::VersionId;
use common::units::ByteCount;
use proto::loss::v1 as wire;
use proto::loss::v1::list_references_request::Selection as WireSelection;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Losses;
use crate::json;
use crate::routing::{CallSpec, Router};

/// Allows time for the supernodes' leader to ask the clusters.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The amount of lost content in the installation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct LossStatus {
    /// The number of stored versions that no cluster or tier can deliver. Several files can share one, and a multipart
    /// object has one per part. A version that only replaced or deleted files in the trash refer to does not count.
    pub versions: u64,
    /// Their total size.
    #[serde(rename = "bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// The names of the clusters whose files are being checked. If there are any, the counts may still grow.
    pub checking: Vec<String>,
}

impl From<wire::LossStatus> for LossStatus {
    fn from(wire: wire::LossStatus) -> Self {
        Self { versions: wire.versions, size: ByteCount::new(wire.bytes), checking: wire.checking }
    }
}

/// Why content cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Cause {
    /// Only retired clusters stored it.
    Retired,
    /// Its clusters have no record of it, as after a restore from a backup.
    Missing,
    /// A chunk has no intact copy on a disk or in a tier.
    Damaged,
    /// A chunk is only on disks that are offline. The content is not lost.
    Offline,
}

/// The kind of a [`Reference`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ReferenceKind {
    /// The current version of a file.
    Current,
    /// A version in the history.
    Earlier,
    /// A file in the trash, or inside a deleted directory.
    Trash,
    /// An unfinished multipart upload.
    Upload,
    /// A file of a snapshot that was changed, moved or deleted since. The path names the newest such snapshot.
    Snapshot,
}

/// A name that refers to stored content.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Reference {
    /// The path; for the trash, the original one.
    pub path: String,
    /// `current`, `earlier`, `trash`, `upload` or `snapshot`.
    #[schema(value_type = String)]
    pub kind: ReferenceKind,
    /// The version, or the id of the multipart upload.
    #[schema(value_type = u64)]
    pub version: VersionId,
    /// The length of the version, or of the selected parts of the upload.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// Whether the content is lost. False if it is only offline.
    pub lost: bool,
    /// `retired`, `missing`, `damaged` or `offline`. Null if the content is readable, as far as the supernodes know.
    #[schema(value_type = Option<String>)]
    pub cause: Option<Cause>,
    /// A cluster that stores or stored the content.
    pub cluster: String,
    /// Whether object lock protects the version.
    pub locked: bool,
    /// The S3 tier of its bucket, or null.
    pub tier: Option<String>,
    /// The selected stored versions that it refers to.
    #[serde(skip)]
    pub stored: Vec<VersionId>,
    /// Identifies the reference for [`Losses::write_off`].
    #[serde(skip)]
    pub holder: wire::Holder,
}

impl From<wire::Reference> for Reference {
    fn from(wire: wire::Reference) -> Self {
        let kind = match wire.kind() {
            wire::Kind::Current => ReferenceKind::Current,
            wire::Kind::Earlier => ReferenceKind::Earlier,
            wire::Kind::Trash => ReferenceKind::Trash,
            wire::Kind::Upload => ReferenceKind::Upload,
            wire::Kind::Snapshot => ReferenceKind::Snapshot,
        };
        let cause = match wire.cause() {
            wire::Cause::Unspecified => None,
            wire::Cause::Retired => Some(Cause::Retired),
            wire::Cause::Missing => Some(Cause::Missing),
            wire::Cause::Damaged => Some(Cause::Damaged),
            wire::Cause::Offline => Some(Cause::Offline),
        };
        let holder = wire.holder.unwrap_or_default();
        Self {
            path: wire.path,
            kind,
            version: VersionId::new(holder.version),
            size: ByteCount::new(wire.size),
            lost: cause.is_some_and(|cause| cause != Cause::Offline),
            cause,
            cluster: wire.cluster,
            locked: wire.locked,
            tier: Some(wire.tier).filter(|name| !name.is_empty()),
            stored: wire.blobs.into_iter().map(VersionId::new).collect(),
            holder,
        }
    }
}

/// The content whose names [`Losses::references`] lists.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Selection {
    /// Content that is known to be lost or offline.
    Unreadable,
    /// The same, but the clusters are asked about all content now. Fails if one of them does not answer.
    UnreadableNow,
    /// Content of which only these clusters have an intact copy.
    OnlyIn(Vec<String>),
    /// Content that waits for a copy in another cluster, or is lost.
    Behind,
    /// Up to 10,000 stored versions, such as those of a damage report.
    Stored(Vec<VersionId>),
}

/// A listing of references. The servers walk all names, so many pages may be empty.
pub struct References {
    router: Arc<Router>,
    next: Option<wire::ListReferencesRequest>,
    incomplete_because: Vec<String>,
}

impl References {
    /// Returns the next page; `None` after the last.
    ///
    /// # Errors
    /// `Denied`, or a server does not answer.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Reference>>, Error> {
        let Some(request) = self.next.clone() else { return Ok(None) };
        let spec = CallSpec::leader("list references", self.router.supernodes()).within(CALL_TIMEOUT);
        let reply = self.router.ask(spec, request.clone()).await?;
        self.next = reply.next.map(|after| wire::ListReferencesRequest { after: Some(after), ..request });
        for reason in reply.incomplete_because {
            if !self.incomplete_because.contains(&reason) {
                self.incomplete_because.push(reason);
            }
        }
        Ok(Some(reply.references.into_iter().map(Reference::from).collect()))
    }

    /// Why more content may be unreadable than the pages so far have listed.
    pub fn incomplete_because(&self) -> &[String] {
        &self.incomplete_because
    }
}

impl std::fmt::Debug for References {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("References").field("next", &self.next).finish_non_exhaustive()
    }
}

impl Losses<'_> {
    /// Admin: lists every file, earlier version, trash item, multipart upload and file of a snapshot that refers to the
    /// selected content.
    pub fn references(self, selection: Selection) -> References {
        let selection = Some(match selection {
            Selection::Unreadable => WireSelection::Unreadable(false),
            Selection::UnreadableNow => WireSelection::Unreadable(true),
            Selection::OnlyIn(names) => match names.as_slice() {
                // Release 0.4.0 knows only this form.
                [name] => WireSelection::OnlyIn(name.clone()),
                _ => WireSelection::OnlyAmong(wire::ClusterNames { names }),
            },
            Selection::Behind => WireSelection::Behind(true),
            Selection::Stored(ids) => {
                WireSelection::Blobs(wire::Blobs { ids: ids.iter().map(|id| id.get()).collect() })
            }
        });
        let next = Some(wire::ListReferencesRequest { after: None, selection });
        References { router: Arc::clone(&self.0.0), next, incomplete_because: Vec::new() }
    }

    /// Admin: permanently deletes up to 100 versions whose content is lost, even if object lock protects them, and
    /// removes them from all snapshots. Skips those that are readable again, have moved or are already removed, and
    /// returns the number of the others.
    ///
    /// # Errors
    /// `Denied`, `Conflict` while a recovery is unconfirmed, or one of their clusters does not answer.
    pub async fn write_off(self, holders: Vec<wire::Holder>) -> Result<u64, Error> {
        let spec = CallSpec::leader("write off", self.0.0.supernodes()).within(CALL_TIMEOUT);
        Ok(self.0.change_with(spec, wire::WriteOffRequest { holders }).await?.written_off)
    }
}

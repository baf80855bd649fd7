//! Folds: uploads without a user that store the content at one position of a chain as a new base.
//!
//! Invariant (P1, P2): one command switches the members to the new base, once as many clusters store it as their bucket
//! asks for. The command changes no path and no content, so a fold never undoes a write.

use common::error::Kind;
use common::ids::{BucketId, Digest, UploadId, VersionId};
use common::lifecycle::Version as State;
use common::units::CHUNK_BYTES_MAX;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::{self, Encoded, NUMBER_MAX, TableRow, sql};
use rusqlite::Connection;

use super::base::{self, Base};
use super::chain::{self, Position, TABLES};
use super::layers::Layers;
use super::member::{self, Member};
use super::ranges::Span;
use super::{blob, trim};
use crate::core::difference::Changed;
use crate::core::next_step::ClusterPolicy;
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::held::HeldUpload;
use crate::model::clusters::replicate::{self, Progress};
use crate::model::clusters::{location, policy, reconcile};
use crate::model::error::ApplyError;
use crate::model::safeguard::{self, Target};
use crate::model::trash::trash_item;
use crate::model::uploads::session::UploadSession;
use crate::model::versions::version::{self, Version};
use crate::model::versions::{content, edited, extents, release};
use crate::model::{counter, levels};

raft_server::row! {
    /// A chain has at most one fold at a time.
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Fold in folds {
        pub(crate) upload: UploadId = upload_id,
        pub(crate) cluster: ClusterNumber,
        pub(crate) chain: u64 = chain_id,
        pub(crate) sequence: u64,
        pub(crate) size_bytes: u64,
    }
}

pub(crate) fn by_upload(tables: &Connection, upload: UploadId) -> rusqlite::Result<Option<Fold>> {
    TABLES.first(tables, "SELECT * FROM folds WHERE upload_id = ?1", [sql(upload)])
}

pub(crate) fn of_chain(tables: &Connection, chain: u64) -> rusqlite::Result<Option<Fold>> {
    row::first(tables, "SELECT * FROM folds WHERE chain_id = ?1", [sql(chain)])
}

pub(crate) fn of_cluster(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<Vec<Fold>> {
    row::all(tables, "SELECT * FROM folds WHERE cluster = ?1 ORDER BY upload_id", [sql(cluster)])
}

/// The version below the patches that `upload` is folding.
pub(crate) fn base_of_upload(tables: &Connection, upload: UploadId) -> rusqlite::Result<Option<VersionId>> {
    by_upload(tables, upload)?.map(|fold| Ok(base::below(tables, fold.position())?.version)).transpose()
}

/// The position whose content `blob` has, if it is a base or the result of a fold that waits for its copies.
pub(crate) fn position_of_blob(tables: &Connection, blob: VersionId) -> rusqlite::Result<Option<Position>> {
    let running = by_upload(tables, blob.upload())?.map(Fold::position);
    Ok(running.or(base::of_version(tables, blob)?.map(Base::position)))
}

/// The policy under which a fold is published. Content that is already in several clusters must not depend on a single
/// one because of a fold, so it waits for its copies if they can be made.
fn publication_policy(tables: &Connection, bucket: BucketId) -> rusqlite::Result<ClusterPolicy> {
    let configured = policy::of(tables, bucket)?;
    let waiting = ClusterPolicy { sync: true, ..configured };
    Ok(if policy::find_obstacle(tables, bucket, waiting)?.is_none() { waiting } else { configured })
}

/// Whether a fold may share chunks with `base`, and so leave them unread. It may not if fewer clusters will store its
/// result than store the base, whose other copies are then given up (P6).
pub(crate) fn may_keep_chunks(tables: &Connection, base: &Version) -> rusqlite::Result<bool> {
    let policy = publication_policy(tables, base.bucket)?;
    let clusters = if policy.waits_for_copies() { policy.clusters } else { 1 };
    Ok(location::of(tables, base.id, base.cluster)?.len() <= clusters as usize)
}

impl Fold {
    pub(crate) const fn position(self) -> Position {
        Position { chain: self.chain, sequence: self.sequence }
    }

    pub(crate) fn remove(self, tables: &Connection) -> rusqlite::Result<()> {
        row::execute(tables, "DELETE FROM folds WHERE upload_id = ?1", [sql(self.upload)])
    }

    /// Publishes the upload of the fold.
    pub(crate) fn finish(
        self,
        at: ApplyContext<'_>,
        session: &UploadSession,
        item: &log::PublishItem,
    ) -> Result<Progress, ApplyError> {
        let digest = Digest::try_from(item.digest.as_ref()).ok().filter(|_| item.size == self.size_bytes);
        let wrong = || Refusal::new(Kind::Invalid, ErrorCode::Digest, "the folded content differs from the file");
        let base = Layers::at(at.tables, self.position())?.base;
        if item.kept.is_some() && reconcile::verifies_copies(at.tables)? && !may_keep_chunks(at.tables, &base)? {
            let message = "the fold shares unread chunks with content that more clusters store";
            return Err(Refusal::new(Kind::Conflict, ErrorCode::NotEnoughClusters, message).into());
        }
        let blob = Version {
            id: self.upload.version(),
            cluster: self.cluster,
            size_bytes: self.size_bytes,
            digest: digest.ok_or_else(wrong)?,
            ..base
        };
        let policy = publication_policy(at.tables, blob.bucket)?;
        let upload = HeldUpload { id: blob.id, bucket: blob.bucket, size_bytes: blob.size_bytes, digest: blob.digest };
        if replicate::hold_under_policy(at, session, upload, policy)? {
            return Ok(Progress::Held);
        }
        self.remove(at.tables)?;
        add_base(at, self.position(), blob, item.kept.as_ref().map(|kept| kept.chunk_bytes))?;
        replicate::record_copies(at, self.upload, self.upload.version())
    }
}

/// Folds `member` into an inline blob, if it is small. Returns whether it did.
pub(crate) fn finish_inline(at: ApplyContext<'_>, member: Member) -> rusqlite::Result<bool> {
    let layers = Layers::at(at.tables, member.position())?;
    let Some(bytes) = layers.read_small(at.tables, member.size_bytes)? else { return Ok(false) };
    let id = counter::next_upload_id(at.tables)?.version();
    let digest = Digest::new(*blake3::hash(&bytes).as_bytes());
    content::insert(at.tables, id, &bytes)?;
    let blob = Version { id, cluster: ClusterNumber::NONE, size_bytes: member.size_bytes, digest, ..layers.base };
    add_base(at, member.position(), blob, None)?;
    Ok(true)
}

/// Stores `blob` as the base at `position`, and moves the later members onto it. `chunk_bytes` is the size of the
/// chunks that `blob` shares with the earlier base, if its cluster has reported that.
pub(crate) fn add_base(
    at: ApplyContext<'_>,
    position: Position,
    blob: Version,
    chunk_bytes: Option<u64>,
) -> rusqlite::Result<()> {
    let tables = at.tables;
    let blob = Version { state: State::Trashed, metadata: Encoded::default(), trash_id: 0, ..blob };
    blob.insert(tables)?;
    user::adjust_usage(tables, bucket::owner(tables, blob.bucket)?, blob.totals()?)?;
    extents::retain(tables, &blob)?;

    let earlier = base::below(tables, position)?;
    let end = earlier.end(tables)?;
    let folded = Base { chain: position.chain, sequence: position.sequence, version: blob.id, due: None };
    folded.insert(tables)?;
    let moved = member::live(tables, position.chain, position.sequence..end, u32::MAX)?;
    // A fold rewrites whole chunks.
    let chunk_bytes = chunk_bytes.filter(|bytes| (1..CHUNK_BYTES_MAX).contains(bytes)).unwrap_or(CHUNK_BYTES_MAX);
    let span = Span { chain: position.chain, after: earlier.sequence, last: position.sequence };
    let written = Changed::of(span.written(tables, 0..NUMBER_MAX)?.into_iter().map(|(range, _)| range));
    edited::separate(tables, &moved.iter().map(|it| it.version).collect(), &written.widened_to(chunk_bytes))?;
    for member in moved {
        let later = Span { chain: position.chain, after: position.sequence, last: member.sequence };
        extents::replace(tables, member.version, blob.id, later)?;
        if member.sequence == position.sequence {
            version::set_digest(tables, member.version, blob.digest)?;
        }
    }
    let mut chain = chain::referenced(tables, position.chain)?;
    if end > chain.head && chain.pending_bytes > 0 {
        let pending = Span { chain: chain.id, after: position.sequence, last: chain.head };
        chain.set_pending(blob::pending_bytes(tables, pending)?, at.now);
    }
    chain.failures = 0;
    chain.store(tables)?;
    release_copied_blobs(tables, earlier, folded)?;
    trim::schedule(tables, earlier, folded, at.now)
}

/// Releases the blobs that the new base `folded` has copied, except those of earlier versions that are not released.
/// `earlier` was the base below it.
fn release_copied_blobs(tables: &Connection, earlier: Base, folded: Base) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < levels::FOLD_RULES || !safeguard::allows(tables, Target::SurplusCopy)? {
        return Ok(());
    }
    let after = member::last_live_sequence(tables, folded.chain, folded.sequence)?.unwrap_or(0).max(earlier.sequence);
    let span = Span { chain: folded.chain, after, last: folded.sequence };
    for copied in blob::replace_with_fold(tables, span, folded.version)? {
        extents::review_retained(tables, copied)?;
        // In the trash, the blob would count against the quota a second time.
        let trash_id = version::referenced(tables, copied)?.trash_id;
        if trash_id != 0 && safeguard::allows(tables, Target::Deleted)? {
            trash_item::remove(tables, trash_id)?;
            release::release(tables, copied)?;
        }
    }
    Ok(())
}

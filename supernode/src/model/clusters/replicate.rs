//! The steps of a publication that concern copies in other clusters.
//!
//! Invariant (P1): in a bucket with synchronous replication, an upload stays undecided until the required number of
//! clusters store it, in as many sites as possible. The publication itself is delayed, not only its acknowledgement. A
//! version stored in only one cluster therefore never replaces a version stored in two clusters.

use std::time::Duration;

use common::ids::{UploadId, VersionId};
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::TableRow;

use crate::core::next_step::ClusterPolicy;
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::clusters::backlog::{self, Task, TaskKind};
use crate::model::clusters::held::{self, HeldUpload};
use crate::model::clusters::location::{self, Location};
use crate::model::clusters::policy;
use crate::model::clusters::reconcile::{Reconciler, StoredFile};
use crate::model::error::ApplyError;
use crate::model::upgrade::old_levels;
use crate::model::uploads::session::UploadSession;
use crate::model::versions::loss;

/// A held upload (one whose publication waits for copies) is refused after this many failed attempts to copy it.
const FAILURES_MAX: u32 = 4;

/// How long the copy of a version waits if a mount is rewriting the file, and will probably discard this version too.
const REWRITE_DELAY: Duration = Duration::from_secs(10);

/// The result of a publication that was not refused.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Published,
    /// The session stays open, and its cluster repeats the request to publish.
    Held,
}

/// Whether the publication must wait for copies. If so, adds the upload to the backlog.
/// Errors: the copies cannot be made.
pub(crate) fn hold_for_copies(
    at: ApplyContext<'_>,
    session: &UploadSession,
    upload: HeldUpload,
) -> Result<bool, ApplyError> {
    hold_under_policy(at, session, upload, policy::of(at.tables, upload.bucket)?)
}

/// Like [`hold_for_copies`], with `policy` in place of the bucket's.
pub(crate) fn hold_under_policy(
    at: ApplyContext<'_>,
    session: &UploadSession,
    upload: HeldUpload,
    policy: ClusterPolicy,
) -> Result<bool, ApplyError> {
    let earlier = held::find(at.tables, session.id)?;
    // Compare the bucket ids, because the bucket may have been deleted and recreated since the upload was first held.
    let is_held = earlier.is_some_and(|row| row.bucket == upload.bucket && row.digest == upload.digest);
    if earlier.is_some() && !is_held {
        held::discard(at.tables, session.id)?;
    }
    if !policy.waits_for_copies() {
        return Ok(false);
    }
    if !is_held {
        upload.insert(at.tables)?;
        let original = Location { version: upload.id, cluster: session.cluster, stored_as: upload.id, damaged: false };
        location::set(at.tables, original)?;
    }
    let reconciler = Reconciler::new(at.tables, at.now)?;
    let why = match reconciler.reconcile(upload.id)? {
        None | Some(Task { need: TaskKind::Release, .. }) => return Ok(false),
        Some(task) if !reconciler.accepts_copies(task.target) => {
            policy::find_obstacle(at.tables, upload.bucket, policy)?.unwrap_or(policy::TOO_FEW_CLUSTERS)
        }
        Some(task) if task.failures >= FAILURES_MAX => "the copy to another cluster failed repeatedly",
        Some(_) => return Ok(true),
    };
    held::discard(at.tables, session.id)?;
    Err(Refusal::not_enough_clusters(policy.clusters, why).into())
}

/// Runs after `upload` has stored `version` in a cluster. Records the version's existing and missing copies.
pub(crate) fn record_copies(
    at: ApplyContext<'_>,
    upload: UploadId,
    version: VersionId,
) -> Result<Progress, ApplyError> {
    if level_of_tables(at.tables)? >= old_levels::REPLICATION {
        held::publish(at.tables, upload, version)?;
        Reconciler::new(at.tables, at.now)?.reconcile(version)?;
    }
    Ok(Progress::Published)
}

/// Delays the asynchronous copy of a version that has replaced a discarded one.
pub(crate) fn postpone_copy(at: ApplyContext<'_>, version: VersionId) -> rusqlite::Result<()> {
    match backlog::find(at.tables, version)? {
        Some(task) if task.need == TaskKind::Copy && task.upload.is_none() => {
            backlog::set(at.tables, Task { due: at.now + REWRITE_DELAY, ..task })
        }
        _ => Ok(()),
    }
}

/// Publishes the upload of a copy, which adds a location and changes no path (P2). Returns false if no version waits
/// for this upload.
pub(crate) fn finish_copy(
    at: ApplyContext<'_>,
    session: &UploadSession,
    item: &log::PublishItem,
) -> Result<bool, ApplyError> {
    let task = backlog::by_upload(at.tables, session.cluster, session.id)?;
    let file = task.map(|task| StoredFile::find(at.tables, task.version)).transpose()?.flatten();
    let Some((task, file)) = task.zip(file) else {
        return Ok(false);
    };
    if file.size_bytes != item.size || file.digest.bytes() != item.digest.as_ref() {
        return Err(Refusal::invalid(ErrorCode::Digest, "the copy differs from the file").into());
    }
    for earlier in file.locations {
        if earlier.cluster == session.cluster {
            location::release(at.tables, earlier)?;
        } else {
            // Write the row, because a version's first location has no row until the version is first copied.
            location::set(at.tables, earlier)?;
        }
    }
    let (version, stored_as) = (task.version, session.id.version());
    location::set(at.tables, Location { version, cluster: session.cluster, stored_as, damaged: false })?;
    if loss::of_blob(at.tables, version)?.is_some() {
        loss::clear(at.tables, version)?;
        loss::announce_change(at.tables)?;
    }
    backlog::set(at.tables, Task { upload: None, failures: 0, ..task })?;
    Reconciler::new(at.tables, at.now)?.reconcile(version)?;
    Ok(true)
}

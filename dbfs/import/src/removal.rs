//! Moves imported versions that the source has deleted to the trash.
//!
//! Invariant (P6): a version is removed only if it came from this source, every listing lacks it, and the source
//! confirms its absence. A listing alone is no proof: MinIO does not list `a/b` while an object `a` exists.

use std::sync::Arc;

use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use common::human::count;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Change, Unit};
use s3_client::source::Lock;
use serde::{Deserialize, Serialize};

use super::attributes;
use super::error::Error;
use super::jobs::Jobs;
use super::report::{Outcome, Subject};
use super::session::Session;
use super::stored::{Provenance, Stored};

/// A removal needs confirmation if it exceeds both limits, or if the source is empty.
const UNCONFIRMED_VERSIONS_MAX: u64 = 100;
const UNCONFIRMED_PERCENT_MAX: u64 = 10;

#[derive(Serialize, Deserialize)]
struct Candidate {
    subject: Subject,
    version: u64,
    has_lock: bool,
    /// The reason why the version must stay.
    obstacle: Option<String>,
}

/// Keeps `stored` in the ledger, from which a later listing may still take it.
pub(super) fn add(session: &Session, stored: Stored) -> Result<(), Failure> {
    if stored.provenance != Provenance::ThisSource || session.options.keep_removed {
        return Ok(());
    }
    let obstacle = match stored.lock.retention {
        _ if stored.is_edited => Some("its tags or its lock were changed in DBFS"),
        Some(it) if it.compliance && it.until_wall_millis > session.began.as_millis() => {
            Some("it has a compliance retention")
        }
        _ => None,
    };
    let candidate = Candidate {
        subject: Subject {
            bucket: session.mapping.source_bucket.clone(),
            key: stored.source_key,
            version_id: stored.version_id,
            delete_marker: stored.is_delete_marker,
            size: stored.size,
            is_latest: false,
        },
        version: stored.version,
        has_lock: stored.lock != Lock::default(),
        obstacle: obstacle.map(str::to_owned),
    };
    session.ledger.add_unlisted(&candidate.subject.key, candidate.subject.version_id.as_deref(), &candidate)
}

pub(super) async fn apply(context: &Context, session: &Arc<Session>) -> Result<(), Failure> {
    let candidates = session.ledger.count_unlisted()?;
    if candidates == 0 || !session.options.dry_run && !confirm(context, session, candidates).await? {
        return Ok(());
    }
    let _display = session.report.show_progress(&context.seams.clock);
    let mut jobs = Jobs::new(session);
    while let Some(candidate) = session.ledger.take_unlisted::<Candidate>()? {
        jobs.start(candidate.subject.clone(), Box::pin(remove(Arc::clone(session), candidate))).await?;
    }
    jobs.finish().await
}

async fn confirm(context: &Context, session: &Session, candidates: u64) -> Result<bool, Failure> {
    let counts = session.report.counts();
    let imported = counts.unchanged + counts.updated + candidates;
    let is_large = candidates > UNCONFIRMED_VERSIONS_MAX.max(imported * UNCONFIRMED_PERCENT_MAX / 100);
    if !is_large && counts.handled() > 0 {
        return Ok(true);
    }
    let fact = format!("no longer lists {candidates} of {}", count(imported, "imported version"));
    match context.confirm(format!("The source {fact}. Move them to the trash?")).await {
        Ok(()) => Ok(true),
        Err(failure) if failure.exit == Exit::Interrupted => Err(failure),
        Err(_) => {
            let advice = "-n lists them, --yes moves them to the trash, and --keep-removed keeps them";
            session.report.omit_setting("deletions", &format!("the source {fact}; {advice}"));
            Ok(false)
        }
    }
}

async fn remove(session: Arc<Session>, candidate: Candidate) -> Result<Outcome, Error> {
    let _slot = session.budgets.slots.reserve(1).await;
    let Subject { key, version_id, .. } = &candidate.subject;
    if session.source.exists(key, version_id.as_deref()).await? {
        return Ok(Outcome::Unchanged);
    }
    if let Some(obstacle) = candidate.obstacle {
        return Err(Error::Omitted(format!("the source has deleted it, but {obstacle}")));
    }
    if !session.options.dry_run {
        if candidate.has_lock {
            attributes::unlock(&session, key, candidate.version).await?;
        }
        let change = Change { version: Some(candidate.version), ..session.build_change(key, Action::Delete(Unit {})) };
        session.client.objects().change(change).await?;
    }
    Ok(Outcome::Removed)
}

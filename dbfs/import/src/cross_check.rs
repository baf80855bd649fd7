//! Compares what a run has handled with independent listings of the source.
//!
//! Invariant (P6): a version that any listing shows is copied or reported, and so is the version that a reader of its
//! key gets. People delete the source after a run that has reported nothing.

use std::sync::Arc;

use cli::output::failure::Failure;
use futures::{TryStreamExt, stream};
use s3_client::source::{self, Listed};

use super::error::{Error, source_failure};
use super::jobs;
use super::ledger::{Mark, Seen};
use super::report::Outcome;
use super::schedule;
use super::session::Session;

const KEYS_AT_ONCE_MAX: usize = 16;
const NOT_SERVED: &str = "the source lists it, but does not serve it";
const NOT_LISTED: &str = "the source has it, but omits it from the versions of its key";
const OTHER_CURRENT: &str = "the source serves another current version of this key than it lists";

pub(super) async fn run(session: &Arc<Session>, is_versioned: bool) -> Result<(), Failure> {
    let (source, ledger, prefix) = (&session.source, &session.ledger, &session.mapping.source_prefix);
    if compare(session, source.list_current(prefix), compare_current).await? {
        ledger.doubt_unconfirmed()?;
    }
    // A server without version listings may lack ListObjectsV2 too, so the listing above may have been the first again.
    if is_versioned || ledger.has_version_ids()? || !source.lists_versions() {
        compare(session, source.list_by_directory(prefix), compare_version).await?;
    }
    let keys = stream::try_unfold(String::new(), |after| async move {
        Ok::<_, Failure>(ledger.next_doubted_key(&after)?.map(|key| (key.clone(), key)))
    });
    keys.try_for_each_concurrent(KEYS_AT_ONCE_MAX, |key| Box::pin(resolve(session, key))).await?;
    // A version has been deleted during the run only if the listing that showed it no longer does.
    if ledger.has_any(Mark::Unserved)? {
        compare(session, source.list_by_directory(prefix), |session, it| report_if_marked(session, Mark::Unserved, it))
            .await?;
    }
    if ledger.has_any(Mark::Absent)? {
        compare(session, source.list_current(prefix), |session, it| report_if_marked(session, Mark::Absent, it))
            .await?;
    }
    Ok(())
}

/// Returns false if the source has refused the listing, which is an omission.
async fn compare(
    session: &Session,
    mut listing: stream::BoxStream<'_, Result<Listed, source::Error>>,
    compare_entry: fn(&Session, &Listed) -> Result<(), Failure>,
) -> Result<bool, Failure> {
    loop {
        match listing.try_next().await {
            Ok(Some(listed)) if session.needs_copy(&listed) => compare_entry(session, &listed)?,
            Ok(Some(_)) => {}
            Ok(None) => return Ok(true),
            Err(
                source::Error::Denied(reason) | source::Error::Refused(reason) | source::Error::Unsupported(reason),
            ) => {
                session.report.omit_setting("second listing", &format!("the copy may be incomplete: {reason}"));
                return Ok(false);
            }
            Err(error) => return Err(source_failure(error)),
        }
    }
}

fn compare_current(session: &Session, listed: &Listed) -> Result<(), Failure> {
    let ledger = &session.ledger;
    let Some(current) = ledger.current(&listed.key)?.filter(|current| current.is_same_write(listed)) else {
        return ledger.doubt_current(&listed.key);
    };
    if current.version_id.is_none() {
        compare_version(session, listed)?;
    }
    ledger.confirm_current(&listed.key)
}

fn compare_version(session: &Session, listed: &Listed) -> Result<(), Failure> {
    match session.ledger.find(&listed.key, listed.version_id.as_deref())? {
        Some(Seen { version, has_vanished }) if version.is_same_write(listed) => {
            if has_vanished {
                session.report.record(&session.subject(listed), &Outcome::Omitted(NOT_SERVED.to_owned()));
                session.ledger.add(listed)?;
            }
            Ok(())
        }
        _ => session.ledger.doubt_version(listed),
    }
}

fn report_if_marked(session: &Session, mark: Mark, listed: &Listed) -> Result<(), Failure> {
    if session.ledger.unmark(mark, listed)? {
        session.report.record(&session.subject(listed), &Outcome::Omitted(NOT_SERVED.to_owned()));
    }
    Ok(())
}

/// Copies what a listing of `key` alone adds, and reports what is missing even then.
async fn resolve(session: &Arc<Session>, key: String) -> Result<(), Failure> {
    schedule::copy_key(session, &key).await?;
    while let Some(version_id) = session.ledger.take_missing_version(&key)? {
        let missing = Listed { key: key.clone(), version_id, ..Listed::default() };
        let error = match session.source.exists(&key, missing.version_id.as_deref()).await {
            Ok(true) => Error::Omitted(NOT_LISTED.to_owned()),
            Ok(false) => {
                session.ledger.mark(Mark::Unserved, &missing)?;
                Error::Vanished
            }
            Err(error) => error.into(),
        };
        jobs::conclude(session, &session.subject(&missing), Err(error)).await?;
    }
    let current = session.ledger.current(&key)?;
    let checked = check_current(session, &key, current.as_ref()).await;
    // An empty directory of a server that stores files in a tree may be listed like an object.
    let is_absent = current.is_none() && !key.ends_with('/');
    let version = current.unwrap_or_else(|| Listed { key, ..Listed::default() });
    match checked {
        Ok(()) if is_absent => session.ledger.mark(Mark::Absent, &version).map(drop),
        Ok(()) => Ok(()),
        Err(error) => jobs::conclude(session, &session.subject(&version), Err(error)).await,
    }
}

/// Checks that a reader of `key` gets the version that the run has taken for the current one.
async fn check_current(session: &Session, key: &str, current: Option<&Listed>) -> Result<(), Error> {
    let source = &session.source;
    let size = current.map(|current| current.size);
    let before = source.head_current(key, size).await?;
    let agrees = match &before {
        Some(head) => current.is_some_and(|current| head.describes(current)),
        None => current.is_none_or(|current| current.is_delete_marker),
    };
    if agrees {
        return Ok(());
    }
    // A write explains the difference only if it has changed the listing or the reply.
    let first = source.list_key(key).try_next().await?;
    let after = source.head_current(key, size).await?;
    let is_listed_alike = both(first.as_ref(), current, |a, b| a.version_id == b.version_id && a.is_same_write(b));
    let is_served_alike = both(before.as_ref(), after.as_ref(), source::Head::is_same_write);
    Err(if is_listed_alike && is_served_alike { Error::Omitted(OTHER_CURRENT.to_owned()) } else { Error::Vanished })
}

/// Whether both are absent, or both are present and `are_equal`.
fn both<T>(left: Option<&T>, right: Option<&T>, are_equal: impl Fn(&T, &T) -> bool) -> bool {
    match (left, right) {
        (Some(left), Some(right)) => are_equal(left, right),
        (left, right) => left.is_none() && right.is_none(),
    }
}

//! Reads the state of an upload, and finds the sessions that the leader may end or delete.

use common::ids::{UploadId, UserId};
use common::lifecycle::Session as State;
use common::time::ClusterTime;
use proto::metadata::{EXECUTABLE, NT_ACL, OF_ACCESS, OF_ACLS};
use proto::ticket::Principal;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use super::apply::forget::may_be_forgotten;
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::access::user::{self, TokenHolder};
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::{backlog, held, policy};
use crate::model::delegations::queries::is_being_recalled;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::names::entry::{Entry, of_version};
use crate::model::snapshots::snapshot::View;
use crate::model::uploads::session::{self, UploadSession};

/// How long the upload of a copy or a move may be idle. This limit is longer than the lease of a move.
const INTERNAL_IDLE_MILLIS_MAX: u64 = 20_000;
/// How many idle sessions [`stranded`] examines, newest first. Older ones expire after `session_idle_max`.
const IDLE_EXAMINED_MAX: u32 = 1000;

/// A session, with the entry that it has published.
#[derive(Clone, Debug)]
pub(crate) struct Upload {
    pub(crate) session: UploadSession,
    /// `None` if nothing was published, or the version has been released.
    pub(crate) entry: Option<Entry>,
    /// Whether its publication waits for copies in other clusters.
    pub(crate) held: bool,
    /// Whether its publication must wait for a recalled delegation.
    pub(crate) awaits_recall: bool,
}

/// The upload `id`, if `holder` opened it or is an administrator.
/// Errors: the same as for [`TokenHolder::check_upload`], whether or not the upload exists.
pub(crate) fn get(connection: &Connection, holder: impl Into<TokenHolder>, id: UploadId) -> Result<Upload, ApplyError> {
    let found = session::by_id(connection, id)?;
    holder.into().check_upload(id, found.as_ref().map(UploadSession::opener))?;
    let session = found.ok_or_else(|| Refusal::no_upload(id))?;
    let mut entry = match session.state {
        State::Published => of_version(connection, View::LIVE, session.path.clone(), id.version())?,
        State::Open | State::Refused | State::Aborted => None,
    };
    // The version may have these entries from a file that its writer may not see (P9).
    let is_of_access = |key: &str| OF_ACCESS.contains(&key) || OF_ACLS.contains(&key) || key == NT_ACL;
    if let Some(entry) = entry.as_mut().filter(|it| it.metadata.iter().any(|it| is_of_access(&it.key)))
        && !writer_sees_entry(connection, &session)?
    {
        entry.metadata.retain(|it| !is_of_access(&it.key) && it.key != EXECUTABLE);
    }
    let awaits_recall = session.state == State::Open && is_being_recalled(connection, &session.path)?;
    Ok(Upload { session, entry, held: held::find(connection, id)?.is_some(), awaits_recall })
}

/// Whether `id` is a client's upload to a bucket with synchronous replication.
pub(crate) fn is_synchronous(connection: &Connection, id: UploadId) -> Result<bool, ApplyError> {
    let Some(session) = session::by_id(connection, id)?.filter(|session| !session.is_move()) else { return Ok(false) };
    let Some(bucket) = bucket::resolve(connection, &parse_path(&session.path)?)? else { return Ok(false) };
    Ok(policy::of(connection, bucket.id)?.waits_for_copies())
}

fn writer_sees_entry(connection: &Connection, session: &UploadSession) -> Result<bool, ApplyError> {
    let Some(writer) = user::by_id(connection, session.user)? else { return Ok(false) };
    let caller = writer.caller(connection, session.login)?;
    Ok(rules::rules(connection, caller, &parse_path(&session.path)?)?.1.may_see_entry(caller))
}

/// Returns the sessions that can be deleted once idempotency keys created before `refused_before` are refused. Checks
/// at most `limit` sessions, in order of end time.
pub(crate) fn prunable(
    connection: &Connection,
    refused_before: ClusterTime,
    limit: u32,
) -> rusqlite::Result<Vec<UploadId>> {
    let mut sessions = session::recorded_before(connection, refused_before, limit)?;
    sessions.retain(|session| may_be_forgotten(session, refused_before));
    Ok(sessions.iter().map(|session| session.id).collect())
}

/// Returns the open uploads of copies and moves that `cluster` is no longer expected to finish. Two events leave such
/// an upload open. First, the cluster fails after receiving the order to copy or move a file. Then the file is deleted
/// before the order is resent.
pub(crate) fn stranded(
    connection: &Connection,
    cluster: ClusterNumber,
    now: ClusterTime,
) -> rusqlite::Result<Vec<UploadId>> {
    let since = now.as_millis().saturating_sub(INTERNAL_IDLE_MILLIS_MAX);
    let query = "SELECT upload_id, user_id, cluster FROM uploads WHERE state = 1 AND touched_millis < ?1
                 ORDER BY touched_millis DESC LIMIT ?2";
    let idle: Vec<(UploadId, UserId, ClusterNumber)> = row::all(connection, query, (sql(since), IDLE_EXAMINED_MAX))?;
    let mut stranded = Vec::new();
    for (id, ..) in idle.into_iter().filter(|(_, user, target)| (*user, *target) == (Principal::NOBODY.user, cluster)) {
        if backlog::by_upload(connection, cluster, id)?.is_none() {
            stranded.push(id);
        }
    }
    Ok(stranded)
}

//! Reads the state of an upload, and finds the sessions that the leader may delete.

use common::ids::UploadId;
use common::lifecycle::Session as State;
use common::time::ClusterTime;
use rusqlite::Connection;
use service::row::{self, sql};

use super::entry::{Entry, of_version};
use crate::core::refusal::Refusal;
use crate::store::apply::{ApplyError, may_be_forgotten};
use crate::store::replication::held;
use crate::store::session::{self, UploadSession};
use crate::store::user::Holder;

/// A session, with the entry that it has published.
#[derive(Clone, Debug)]
pub(crate) struct Upload {
    pub(crate) session: UploadSession,
    /// `None` if nothing was published, or the version has been released.
    pub(crate) entry: Option<Entry>,
    /// Whether its publication waits for copies in other clusters.
    pub(crate) held: bool,
}

/// The upload `id`, if `holder` opened it or is an administrator.
/// Errors: the same as for [`Holder::check_upload`], whether or not the upload exists.
pub(crate) fn get(connection: &Connection, holder: impl Into<Holder>, id: UploadId) -> Result<Upload, ApplyError> {
    let found = session::by_id(connection, id)?;
    holder.into().check_upload(id, found.as_ref().map(UploadSession::opener))?;
    let session = found.ok_or_else(|| Refusal::no_upload(id))?;
    let entry = match session.state {
        State::Published => of_version(connection, session.path.clone(), id.version())?,
        State::Open | State::Refused | State::Aborted => None,
    };
    Ok(Upload { session, entry, held: held::find(connection, id)?.is_some() })
}

/// Returns the sessions that can be deleted once idempotency keys created before `refused_before` are refused. Checks
/// at most `limit` sessions, in order of end time.
pub(crate) fn forgettable(
    connection: &Connection,
    refused_before: ClusterTime,
    limit: u32,
) -> rusqlite::Result<Vec<UploadId>> {
    let mut sessions = session::recorded_before(connection, refused_before, limit)?;
    sessions.retain(|session| may_be_forgotten(session, refused_before));
    Ok(sessions.iter().map(|session| session.id).collect())
}

/// The number of open sessions, counted up to `limit`.
pub(crate) fn open_count(connection: &Connection, limit: u64) -> rusqlite::Result<u64> {
    let query = "SELECT count(*) FROM (SELECT 1 FROM uploads WHERE state = 1 LIMIT ?1)";
    row::one(connection, query, [sql(limit)])
}

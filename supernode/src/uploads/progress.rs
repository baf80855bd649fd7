//! Rows with the progress of resumable uploads. Only gateways interpret the header and the parts.
//!
//! Triggers delete the parts when the session ends, and the remaining progress data when the session's row is deleted.

use common::error::Kind;
use common::ids::{UploadId, UserId};
use proto::error::ErrorCode;
use proto::rights::Rights;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::error::ApplyError;
use crate::model::uploads::session::{self, UploadSession};

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Progress in upload_progress {
        pub(crate) upload: UploadId = upload_id,
        pub(crate) user: UserId = user_id,
        pub(crate) offset: u64 = offset_bytes,
        pub(crate) header: Vec<u8>,
    }
}

/// The session `id`, if the calling user opened it and `caller` may write at the session's path.
pub(crate) fn authorize(tables: &Connection, caller: Caller, id: UploadId) -> Result<UploadSession, ApplyError> {
    if let Some(session) = session::by_id(tables, id)?.filter(|session| session.user == caller.id)
        // `RecordUploads` does not check the path, and an error here would stop every member.
        && let Ok(path) = session.path.parse()
        && rules::rights(tables, caller, &path)?.contains(Rights::WRITE)
    {
        return Ok(session);
    }
    Err(Refusal::no_upload(id).into())
}

pub(crate) fn check_offset(stored: u64, expected: u64) -> Result<(), Refusal> {
    if stored == expected {
        return Ok(());
    }
    let message = format!("the upload is at offset {stored}, not {expected}");
    Err(Refusal::new(Kind::Conflict, ErrorCode::UploadOffset, message))
}

pub(crate) fn of_upload(tables: &Connection, id: UploadId) -> rusqlite::Result<Option<Progress>> {
    row::first(tables, "SELECT * FROM upload_progress WHERE upload_id = ?1", [sql(id)])
}

/// At most `limit` parts with their indexes, from index `first` on.
pub(crate) fn parts(
    tables: &Connection,
    id: UploadId,
    first: u32,
    limit: u32,
) -> rusqlite::Result<Vec<(u32, Vec<u8>)>> {
    let query =
        "SELECT number, part FROM progress_parts WHERE upload_id = ?1 AND number >= ?2 ORDER BY number LIMIT ?3";
    row::all(tables, query, (sql(id), first, limit))
}

/// The size of all stored progress of `user`.
pub(crate) fn used_bytes(tables: &Connection, user: UserId) -> rusqlite::Result<u64> {
    Ok(row::first(tables, "SELECT used_bytes FROM progress_totals WHERE user_id = ?1", [sql(user)])?.unwrap_or(0))
}

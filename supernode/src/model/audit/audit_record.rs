//! Writes the audit record of a command in the same transaction as the command, so no change exists without its record.
//!
//! The strings in audit records are replicated state, so changing one needs a new feature level.

use common::ids::UserId;
use consensus::level_of_tables;
use proto::audit::v1::{Record, Source};
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use crate::core::key_id::AccessKeyId;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_log;
use crate::model::error::ApplyError;
use crate::model::upgrade::old_levels;
use crate::model::uploads::session::UploadSession;

/// Adds the caller and the request to `record`.
pub(crate) fn add_caller(
    at: ApplyContext<'_>,
    caller: log::Caller,
    source: Option<Source>,
    record: Record,
) -> rusqlite::Result<Record> {
    Ok(Record { source, user: user_name(at, caller.user_id)?, access_key_id: key_id(caller.login_id), ..record })
}

/// Records the publication of an upload. Call this before ending the session, because ending it deletes the stored
/// audit `Source`.
pub(crate) fn record_publication(
    at: ApplyContext<'_>,
    session: &UploadSession,
    item: &log::PublishItem,
    outcome: &Result<(), ApplyError>,
) -> rusqlite::Result<()> {
    if level_of_tables(at.tables)? < old_levels::AUDIT_LOG || session.is_move() {
        return Ok(());
    }
    let opened = match item.opening.as_ref().and_then(|opening| opening.upload.as_ref()) {
        Some(upload) => upload.source.clone(),
        None => audit_log::load_source(at.tables, session.id)?,
    };
    let record = Record {
        source: Some(Source { wall_millis: item.modified_wall_millis, ..opened.unwrap_or_default() }),
        user: user_name(at, session.user.get())?,
        access_key_id: key_id(session.login),
        ..upload_event(&session.path, item.size)
    };
    store(at, record, outcome.as_ref().err())
}

pub(crate) fn store(at: ApplyContext<'_>, record: Record, error: Option<&ApplyError>) -> rusqlite::Result<()> {
    match error {
        None => audit_log::append(at.tables, record),
        Some(error) if error.is_denial() => audit_log::append(at.tables, Record { denied: true, ..record }),
        Some(_) => Ok(()),
    }
}

pub(crate) fn event(action: &str, path: &str, target: &str, detail: &str) -> Record {
    Record {
        action: action.into(),
        path: path.into(),
        target: target.into(),
        detail: detail.into(),
        ..Record::default()
    }
}

pub(crate) fn bucket_event(action: &str, name: &str, detail: &str) -> Record {
    event(action, &format!("/{name}"), "", detail)
}

pub(crate) fn upload_event(path: &str, size_bytes: u64) -> Record {
    event("upload", path, "", &format!("size={size_bytes}"))
}

pub(crate) fn limit(name: &str, value: Option<u64>) -> String {
    value.map_or_else(|| format!("{name}=none"), |value| format!("{name}={value}"))
}

pub(crate) fn key_id(login: u64) -> String {
    AccessKeyId::of_login(login).map(|id| id.to_string()).unwrap_or_default()
}

/// Empty for a removed user.
pub(crate) fn user_name(at: ApplyContext<'_>, id: u64) -> rusqlite::Result<String> {
    Ok(row::first(at.tables, "SELECT name FROM users WHERE user_id = ?1", [sql(UserId::new(id))])?.unwrap_or_default())
}

//! Writes the audit record of a command in the same transaction as the command, so no change exists without its record.
//!
//! The strings in audit records are replicated state, so changing one needs a new feature level.

use common::ids::UserId;
use consensus::level_of_tables;
use proto::audit::v1::Source;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use crate::core::key_id::AccessKeyId;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_log;
use crate::model::audit::event::{Event, Topic};
use crate::model::error::ApplyError;
use crate::model::upgrade::old_levels;
use crate::model::uploads::session::UploadSession;

/// Adds the caller and the request to `event`.
pub(crate) fn add_caller(
    at: ApplyContext<'_>,
    caller: log::Caller,
    source: Option<Source>,
    mut event: Event,
) -> rusqlite::Result<Event> {
    event.record.access_key_id = key_id(caller.login_id);
    Ok(event.with_user(user_name(at, caller.user_id)?).with_source(source))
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
    let source = Some(Source { wall_millis: item.modified_wall_millis, ..opened.unwrap_or_default() });
    let caller = log::Caller { user_id: session.user.get(), login_id: session.login, ..log::Caller::default() };
    store(at, add_caller(at, caller, source, upload_event(&session.path, item.size))?, outcome.as_ref().err())
}

/// Stores `event` if its change has succeeded or was denied.
pub(crate) fn store(at: ApplyContext<'_>, mut event: Event, error: Option<&ApplyError>) -> rusqlite::Result<()> {
    event.record.denied = error.is_some();
    if error.is_none_or(ApplyError::is_denial) { audit_log::append(at.tables, event) } else { Ok(()) }
}

pub(crate) fn bucket_event(action: &str, name: &str, detail: &str) -> Event {
    Topic::Settings.event(action, &format!("/{name}"), "", detail)
}

pub(crate) fn upload_event(path: &str, size_bytes: u64) -> Event {
    Topic::Data.event("upload", path, "", &format!("size={size_bytes}"))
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

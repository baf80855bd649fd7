//! Creates a directory and its missing parents.

use common::path::RemotePath;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::metadata::{Limits, Metadata};
use crate::core::permission::Caller;
use crate::model::access::rules;
use crate::model::error::ApplyError;
use crate::model::names::entry;

pub(crate) async fn handle(call: Call, request: wire::MakeDirectoryRequest) -> Result<wire::Entry, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    context.require_leader()?;
    let path = convert::parse_path(&request.path)?;
    let existing = request.existing().into();
    let metadata = Metadata::new(request.metadata, Limits::Size)?;
    let command = log::MakeDirectory {
        caller: Some(session.to_log_caller()),
        path: path.as_str().to_owned(),
        wall_millis: context.clock.wall().as_millis(),
        metadata: metadata.into_log(),
        existing,
    };
    session.propose(&call, Command::MakeDirectory(command)).await?;
    read_entry(&call, session, path).await
}

/// The entry at `path`, which the command of `call` has just changed.
pub(crate) async fn read_entry(call: &Call, session: LoginSession, path: RemotePath) -> Result<wire::Entry, RpcError> {
    match call.stored_reply()? {
        Some(entry) => Ok(entry),
        None => call.context.read_local(move |tables| visible_entry(tables, session.caller(tables)?, &path)).await,
    }
}

/// The entry at `path`. A caller who may not see the entry gets only its path.
pub(crate) fn visible_entry(tables: &Connection, caller: Caller, path: &RemotePath) -> Result<wire::Entry, ApplyError> {
    Ok(convert::entry(match rules::rules(tables, caller, path)?.1.may_see_entry(caller) {
        true => entry::stat(tables, caller, path)?,
        false => entry::Entry { path: path.to_string(), ..entry::Entry::of_root() },
    }))
}

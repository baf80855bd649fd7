//! Restores one item from the trash, or a part of a deleted directory.

use common::error::Kind;
use common::lifecycle::VersionEvent;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::Entry;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::trash::v1 as wire;
use raft_server::transition::{after, before};

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;
use crate::files::api::make_directory::read_entry;

pub(crate) async fn handle(call: Call, request: wire::RestoreRequest) -> Result<Entry, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    context.require_leader()?;
    let command = log::RestoreTrash {
        caller: Some(session.to_log_caller()),
        trash_id: request.trash_id,
        to: request.to,
        part: request.part,
        wall_millis: context.clock.wall().as_millis(),
    };
    before(VersionEvent::Restore.transition());
    let Reply::Restored(restored) = session.propose(&call, Command::RestoreTrash(command)).await? else {
        return Err(unexpected_reply());
    };
    after(VersionEvent::Restore.transition());
    if restored.unfinished {
        let message = format!("{} is restored, but not yet all of its files", restored.path);
        return Err(RpcError::new(Kind::Conflict, ErrorCode::Partial, message).hint("restore it again to continue"));
    }
    if restored.incomplete {
        let message = format!("{} is restored, but some of its files are missing", restored.path);
        let error = RpcError::new(Kind::Conflict, ErrorCode::RestoreIncomplete, message);
        return Err(error.hint("look for the missing files in the trash and in snapshots"));
    }
    read_entry(&call, session, convert::parse_path(&restored.path)?).await
}

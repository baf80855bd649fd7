//! Moves a file or directory within one bucket.

use common::lifecycle::VersionEvent;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use raft_server::transition::{after, before};

use super::make_directory::read_entry;
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(call: Call, request: wire::RenameRequest) -> Result<wire::Entry, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    context.require_leader()?;
    let (from, to) = (convert::parse_path(&request.from)?, convert::parse_path(&request.to)?);
    let command = log::Rename {
        caller: Some(session.to_log_caller()),
        from: from.as_str().to_owned(),
        to: to.as_str().to_owned(),
        replace: request.replace,
        trash_keep_millis: context.config.timings.trash_keep.as_millis(),
        wall_millis: context.clock.wall().as_millis(),
    };
    let transition = VersionEvent::Trash.transition();
    if request.replace {
        before(transition);
    }
    let reply = session.propose(&call, Command::Rename(command)).await?;
    if request.replace {
        after(transition);
    }
    let path = if let log::reply::Body::Renamed(renamed) = reply { convert::parse_path(&renamed.path)? } else { to };
    read_entry(&call, session, path).await
}

//! Expires one trash item, or everything in the trash at or below a path. The trash expiry loop then releases the
//! items.

use common::path::RemotePath;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;
use proto::trash::v1 as wire;
use rusqlite::Connection;
use service::row::NUMBER_MAX;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::error::ApplyError;
use crate::model::trash::{trash_item, trash_part};

/// Maximum number of items read for one command.
const ITEMS_PER_STEP: u32 = 500;

pub(crate) async fn handle(call: Call, request: wire::EmptyRequest) -> Result<wire::EmptyReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    context.require_leader()?;
    let path = convert::parse_path(&request.path)?;
    if let Some(id) = request.trash_id {
        return expire_item(&call, session, &path, convert::check_number(id)?).await;
    }
    let mut items = 0_u64;
    // Items that enter the trash later have higher ids, so this loop does not touch them.
    let newest = request.trash_id_max.unwrap_or(NUMBER_MAX);
    let mut next = Some(newest.saturating_add(1).min(NUMBER_MAX));
    while let Some(before) = next {
        let asked = path.clone();
        let found: MatchingItems =
            call.scan(move |tables| find(tables, session.caller(tables)?, &asked, before)).await?;
        next = found.next;
        if found.ids.is_empty() {
            continue;
        }
        let command = log::EmptyTrash {
            caller: Some(session.to_log_caller()),
            path: path.as_str().to_owned(),
            trash_ids: found.ids,
            parts: found.parts,
        };
        let Reply::Worked(worked) = call.propose(Command::EmptyTrash(command), None).await? else {
            return Err(unexpected_reply());
        };
        items = items.saturating_add(worked.count);
        context.trash_due.notify_one();
    }
    Ok(wire::EmptyReply { items })
}

/// Expires one item immediately, or the part of it at `path`.
async fn expire_item(
    call: &Call,
    session: LoginSession,
    path: &RemotePath,
    trash_id: u64,
) -> Result<wire::EmptyReply, RpcError> {
    session.check(&call.context).await?;
    let command = log::EmptyTrash {
        caller: Some(session.to_log_caller()),
        path: path.as_str().to_owned(),
        trash_ids: vec![trash_id],
        parts: true,
    };
    match call.propose(Command::EmptyTrash(command), None).await? {
        Reply::Worked(worked) if worked.count > 0 => {
            call.context.trash_due.notify_one();
            Ok(wire::EmptyReply { items: worked.count })
        }
        Reply::Worked(_) => Err(Refusal::no_trash(trash_id).into()),
        _ => Err(unexpected_reply()),
    }
}

/// The trash items that contain an entry at or below the path, and the position at which the next read begins.
struct MatchingItems {
    ids: Vec<u64>,
    /// Whether one of the items is a deleted directory that contains the path.
    parts: bool,
    next: Option<u64>,
}

fn find(tables: &Connection, caller: Caller, path: &RemotePath, before: u64) -> Result<MatchingItems, ApplyError> {
    let bucket = rules::authorize(tables, caller, path, Rights::DELETE)?.bucket;
    check_read(tables, caller, path, Extent::Tree)?;
    let items = trash_item::items(tables, bucket.id, before, ITEMS_PER_STEP)?;
    let full = items.len() >= ITEMS_PER_STEP as usize;
    let (mut ids, mut parts) = (Vec::new(), false);
    for item in &items {
        if item.was_within(path)? {
            ids.push(item.id);
        } else if trash_part::find(tables, item, path)?.is_some() {
            ids.push(item.id);
            parts = true;
        }
    }
    Ok(MatchingItems { next: items.last().map(|item| item.id).filter(|_| full), ids, parts })
}

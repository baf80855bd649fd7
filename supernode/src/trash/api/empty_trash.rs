//! Expires one trash item, or everything in the trash at or below a path. The trash expiry loop then releases the
//! items.

use common::path::RemotePath;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;
use proto::trash::v1 as wire;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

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
        return expire_item(&call.step(0), session, &path, convert::check_number(id)?).await;
    }
    let mut items = 0_u64;
    // Items that enter the trash later have higher ids, so this loop does not touch them.
    let newest = request.trash_id_max.unwrap_or(NUMBER_MAX);
    let mut before = newest.saturating_add(1).min(NUMBER_MAX);
    for number in 0..u32::MAX {
        let step = expire_page(call.step(number), session, &path, before).await?;
        items = items.saturating_add(step.items);
        before = step.next;
        if before == 0 {
            break;
        }
    }
    Ok(wire::EmptyReply { items })
}

struct ExpiredPage {
    items: u64,
    /// The next step covers the ids below this one. 0 after the last step.
    next: u64,
}

/// Expires the matching items of the first page below the id `before` that has any. The command stores the page's end,
/// so a retry counts the same items and never reaches newer ones (P4).
async fn expire_page(
    mut call: Call,
    session: LoginSession,
    path: &RemotePath,
    before: u64,
) -> Result<ExpiredPage, RpcError> {
    let mut found = MatchingItems { ids: Vec::new(), parts: false, next: before };
    let reply = if let Some(stored) = call.replay(session).await? {
        stored
    } else {
        while found.ids.is_empty() && found.next > 0 {
            let asked = path.clone();
            found = call.scan(move |tables| find(tables, session.caller(tables)?, &asked, found.next)).await?;
        }
        call = call.with_reply(&found.next);
        if found.ids.is_empty() {
            call.store_reply(session).await?
        } else {
            let command = log::EmptyTrash {
                caller: Some(session.to_log_caller()),
                path: path.as_str().to_owned(),
                trash_ids: found.ids,
                parts: found.parts,
            };
            session.propose(&call, Command::EmptyTrash(command)).await?
        }
    };
    call.context.trash_due.notify_one();
    let items = if let Reply::Worked(worked) = reply { worked.count } else { 0 };
    Ok(ExpiredPage { items, next: call.stored_reply()?.unwrap_or(found.next) })
}

/// Expires one item immediately, or the part of it at `path`.
async fn expire_item(
    call: &Call,
    session: LoginSession,
    path: &RemotePath,
    trash_id: u64,
) -> Result<wire::EmptyReply, RpcError> {
    let command = log::EmptyTrash {
        caller: Some(session.to_log_caller()),
        path: path.as_str().to_owned(),
        trash_ids: vec![trash_id],
        parts: true,
    };
    match session.propose(call, Command::EmptyTrash(command)).await? {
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
    /// 0 at the end of the trash.
    next: u64,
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
    Ok(MatchingItems { next: items.last().filter(|_| full).map_or(0, |item| item.id), ids, parts })
}

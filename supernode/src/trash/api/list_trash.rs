//! Returns a page of the trash items that can still be restored, or of the children of a deleted directory.

use common::time::ClusterTime;
use proto::error::RpcError;
use proto::names::v1::EntryKind;
use proto::trash::v1 as wire;
use raft_server::row::NUMBER_MAX;

use crate::context::batch::page_limit;
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::model::delegations::queries::{Extent, check_read};
use crate::trash::read::{ListedItem, Listing, children, list};

pub(crate) async fn handle(call: Call, request: wire::ListRequest) -> Result<wire::ListReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let position = page::position(&request.page_token)?;
    let limit = page_limit(context, request.limit)?;
    let now = context.now();
    if let Some(id) = request.children_of {
        let (id, after) = (convert::check_number(id)?, position.unwrap_or_default());
        let found = call
            .scan(move |tables| children(tables, session.caller(tables)?, (id, &path), (&after, limit), now))
            .await?;
        let last =
            found.last().filter(|_| found.len() >= limit).and_then(|last| last.part.as_ref()?.rsplit('/').next());
        let next_page_token = last.map_or_else(String::new, page::token);
        return Ok(wire::ListReply {
            items: found.into_iter().map(|listed| item_to_wire(listed, now)).collect(),
            next_page_token,
        });
    }
    let before = match position {
        None => NUMBER_MAX,
        Some(text) => {
            text.parse::<u64>().ok().filter(|number| *number <= NUMBER_MAX).ok_or_else(page::invalid_token)?
        }
    };
    let rows_max = context.config.limits.page_rows_max;
    let page = call
        .scan(move |tables| {
            let asked = Listing { path: &path, before, limit, rows_max, parts: request.inside };
            let caller = session.caller(tables)?;
            check_read(tables, caller, &path, Extent::Tree)?;
            list(tables, caller, &asked, now)
        })
        .await?;
    Ok(wire::ListReply {
        items: page.items.into_iter().map(|listed| item_to_wire(listed, now)).collect(),
        next_page_token: page.next.map_or_else(String::new, |next| page::token(&next.to_string())),
    })
}

fn item_to_wire(listed: ListedItem, now: ClusterTime) -> wire::Item {
    let kind = if listed.version.is_some() { EntryKind::File } else { EntryKind::Directory };
    let millis = |later: ClusterTime, earlier: ClusterTime| later.as_millis().saturating_sub(earlier.as_millis());
    let (path, inside) = match listed.part {
        Some(part) => (part, listed.item.path),
        None => (listed.item.path, String::new()),
    };
    wire::Item {
        trash_id: listed.item.id,
        kind: kind.into(),
        version: listed.version.map(|version| version.get()),
        size: listed.size_bytes,
        owner: listed.owner,
        trashed_ago_millis: millis(now, listed.item.trashed),
        due_in_millis: millis(listed.item.due, now),
        merges: listed.merges,
        lost: listed.is_lost,
        held: listed.hold.map(|hold| hold.name().to_owned()).unwrap_or_default(),
        overdue: listed.is_overdue,
        path,
        inside,
    }
}

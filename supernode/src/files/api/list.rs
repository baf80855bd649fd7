//! Lists the entries of a directory, or all files below it, in pages.

use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;

use crate::context::batch::page_limit;
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::core::refusal::Refusal;
use crate::files::read::details::add_details;
use crate::files::read::list::{Listing, flat, recursive};
use crate::files::read::sorted::{Order, sorted};
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::names::entry::add_clusters;
use crate::model::names::walk::Budget;

pub(crate) async fn handle(call: Call, request: wire::ListRequest) -> Result<wire::ListReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let position = page::position(&request.page_token)?;
    let limit = page_limit(context, request.limit)?;
    let order = parse_order(&request)?;
    let (rows_max, clock, now) = (context.config.limits.page_rows_max, context.clock.clone(), context.now());
    let page = call
        .scan(move |tables| {
            let caller = session.caller(tables)?;
            let needs_totals = request.details || request.order() == wire::ListOrder::Size;
            check_read(
                tables,
                caller,
                &path,
                if request.recursive || needs_totals { Extent::Tree } else { Extent::Children },
            )?;
            let asked = Listing {
                path: &path,
                prefix: &request.prefix,
                position: position.as_deref(),
                limit,
                budget: Budget::from_now(rows_max, &clock),
                directories: request.directories,
                markers: request.markers,
            };
            let mut page = match order {
                Some(order) => sorted(tables, caller, &asked, order)?,
                None if request.recursive => recursive(tables, caller, &asked)?,
                None => flat(tables, caller, &asked)?,
            };
            add_clusters(tables, &mut page.entries)?;
            if request.details {
                // Grants to everyone do not count in `/`.
                add_details(tables, caller.with_public(caller.public && !path.is_root()), now, &mut page.entries)?;
            }
            Ok(page)
        })
        .await?;
    let entries = page.entries.into_iter().map(|entry| session.show(entry)).collect();
    Ok(wire::ListReply { entries, next_page_token: page.token, total_entries: page.total })
}

/// Returns `None` for the default order.
pub(crate) fn parse_order(request: &wire::ListRequest) -> Result<Option<Order>, Refusal> {
    let invalid = |message| Err(Refusal::invalid(ErrorCode::Invalid, message));
    match wire::ListOrder::try_from(request.order) {
        Ok(wire::ListOrder::Unspecified) if request.descending => invalid("a descending listing needs a sort order"),
        Ok(wire::ListOrder::Unspecified) => Ok(None),
        Ok(_) if request.recursive => invalid("a recursive listing cannot be sorted"),
        Ok(by) => Ok(Some(Order { by, descending: request.descending })),
        Err(_) => invalid("this supernode does not know the sort order"),
    }
}

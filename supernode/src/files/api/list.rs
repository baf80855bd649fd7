//! Lists the entries of a directory, or all files below it, in pages.

use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;

use crate::access::api::session::LoginSession;
use crate::api::convert;
use crate::api::serve::Call;
use crate::context::Context;
use crate::core::page;
use crate::core::refusal::Refusal;
use crate::files::read::entry::add_clusters;
use crate::files::read::list::{Listing, flat, recursive};
use crate::files::read::walk::Budget;

pub(crate) async fn handle(call: Call, request: wire::ListRequest) -> Result<wire::ListReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let position = page::position(&request.page_token)?;
    let limit = page_limit(context, request.limit)?;
    let (rows_max, clock) = (context.config.limits.page_rows_max, context.clock.clone());
    let page = call
        .scan(move |tables| {
            let caller = session.caller(tables)?;
            let asked = Listing {
                path: &path,
                prefix: &request.prefix,
                position: position.as_deref(),
                limit,
                budget: Budget::from_now(rows_max, &clock),
                directories: request.directories,
                markers: request.markers,
            };
            let mut page =
                if request.recursive { recursive(tables, caller, &asked)? } else { flat(tables, caller, &asked)? };
            add_clusters(tables, &mut page.entries)?;
            Ok(page)
        })
        .await?;
    let entries = page.entries.into_iter().map(|entry| session.show(entry)).collect();
    Ok(wire::ListReply { entries, next_page_token: page.token, ..Default::default() })
}

/// Returns the page size: the requested one, capped at the configured limit.
/// Errors: `Invalid`: the requested size is 0, so the listing would never make progress.
pub(crate) fn page_limit(context: &Context, asked: Option<u32>) -> Result<usize, RpcError> {
    let most = context.config.limits.page_entries_max;
    match asked {
        Some(0) => Err(Refusal::invalid(ErrorCode::Limit, "the page size must be at least 1").into()),
        Some(asked) => Ok(asked.min(most) as usize),
        None => Ok(most as usize),
    }
}

//! Finds files whose name or path matches a pattern, and returns them in pages.

use std::sync::Arc;

use common::glob::Pattern;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;

use super::read::{Filter, search};
use crate::access::api::session::LoginSession;
use crate::api::convert;
use crate::api::serve::Call;
use crate::core::page;
use crate::core::refusal::Refusal;
use crate::files::api::list::page_limit;
use crate::files::read::entry::add_clusters;
use crate::files::read::list::Listing;
use crate::files::read::walk::Budget;

pub(crate) async fn handle(call: Call, request: wire::SearchRequest) -> Result<wire::SearchReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let pattern = Pattern::parse(&request.pattern).map_err(|error| Refusal::invalid(ErrorCode::Pattern, error))?;
    let position = page::position(&request.page_token)?;
    let limit = page_limit(context, request.limit)?;
    let (rows_max, clock) = (context.config.limits.page_rows_max, context.clock.clone());
    let index = Arc::clone(&context.search_index);
    let page = call
        .scan(move |tables| {
            let asked = Listing {
                path: &path,
                prefix: "",
                position: position.as_deref(),
                limit,
                budget: Budget::from_now(rows_max, &clock),
                directories: false,
                markers: false,
            };
            let filter = Filter {
                pattern: &pattern,
                size_min: request.size_min,
                size_max: request.size_max,
                newer_wall_millis: request.newer_wall_millis,
            };
            let mut page = search(tables, session.caller(tables)?, &asked, &filter, |buckets, texts| {
                index.ranges(tables, buckets, texts)
            })?;
            add_clusters(tables, &mut page.entries)?;
            Ok(page)
        })
        .await?;
    Ok(wire::SearchReply {
        entries: page.entries.into_iter().map(convert::entry).collect(),
        next_page_token: page.token,
    })
}

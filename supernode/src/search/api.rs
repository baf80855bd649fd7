//! Finds entries whose name or path matches a pattern, and returns them in pages.

use std::sync::Arc;

use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;

use super::read::{Filter, search};
use crate::context::batch::page_limit;
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::core::refusal::Refusal;
use crate::files::read::details::add_details;
use crate::files::read::list::Listing;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::names::entry::add_clusters;
use crate::model::names::walk::Budget;
use crate::model::search::query::{Matching, Query};

pub(crate) async fn handle(call: Call, request: wire::SearchRequest) -> Result<wire::SearchReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let matching = Matching { ignore_case: request.ignore_case, words: request.words };
    let pattern =
        Query::parse(&request.pattern, matching).map_err(|error| Refusal::invalid(ErrorCode::Pattern, error))?;
    let position = page::position(&request.page_token)?;
    let limit = page_limit(context, request.limit)?;
    let (rows_max, clock) = (context.config.limits.page_rows_max, context.clock.clone());
    let (index, now) = (Arc::clone(&context.search_index), context.now());
    let page = call
        .scan(move |tables| {
            let asked = Listing {
                path: &path,
                prefix: "",
                position: position.as_deref(),
                limit,
                budget: Budget::from_now(rows_max, &clock),
                directories: request.directories && request.size_min.is_none() && request.size_max.is_none(),
                markers: false,
            };
            let filter = Filter {
                pattern: &pattern,
                size_min: request.size_min,
                size_max: request.size_max,
                newer_wall_millis: request.newer_wall_millis,
            };
            let caller = session.caller(tables)?;
            check_read(tables, caller, &path, Extent::Tree)?;
            let mut page =
                search(tables, caller, &asked, &filter, |buckets, query| index.ranges(tables, buckets, query))?;
            add_clusters(tables, &mut page.entries)?;
            if request.details {
                add_details(tables, caller, now, &mut page.entries)?;
            }
            Ok(page)
        })
        .await?;
    Ok(wire::SearchReply {
        entries: page.entries.into_iter().map(convert::entry).collect(),
        next_page_token: page.token,
    })
}

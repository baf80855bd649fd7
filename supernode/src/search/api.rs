//! Finds entries by their names and attributes, and sums the files of a tree. Both answer in pages.

use std::sync::Arc;

use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;

use super::criteria::Criteria;
use super::read::{Filter, search};
use super::sums;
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

/// A search or a sum may read this many times the rows of a listing's page, because it returns few of them, and each
/// page costs a round trip and a quorum. The time limit of a page is the same.
const ROWS_FACTOR: u32 = 10;

pub(crate) async fn handle(call: Call, request: wire::SearchRequest) -> Result<wire::SearchReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let matching = Matching { ignore_case: request.ignore_case, words: request.words };
    let pattern =
        Query::parse(&request.pattern, matching).map_err(|error| Refusal::invalid(ErrorCode::Pattern, error))?;
    let position = page::position(&request.page_token)?;
    let limit = page_limit(context, request.limit)?;
    let criteria = Criteria::of_request(&request);
    let rows_max = context.config.limits.page_rows_max.saturating_mul(ROWS_FACTOR);
    let clock = context.clock.clone();
    let (index, now) = (Arc::clone(&context.search_index), context.now());
    let page = call
        .scan(move |tables| {
            let asked = Listing {
                path: &path,
                prefix: "",
                position: position.as_deref(),
                limit,
                budget: Budget::from_now(rows_max, &clock),
                directories: request.directories && criteria.admits_directories(),
                markers: false,
            };
            let filter = Filter { pattern: &pattern, criteria };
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
        progress: Some(page.progress),
    })
}

pub(crate) async fn sum_tree(call: Call, request: wire::SumTreeRequest) -> Result<wire::SumTreeReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let position = page::position(&request.page_token)?;
    let limit = page_limit(context, None)?;
    let rows_max = context.config.limits.page_rows_max.saturating_mul(ROWS_FACTOR);
    let clock = context.clock.clone();
    call.scan(move |tables| {
        let asked = Listing {
            path: &path,
            prefix: "",
            position: position.as_deref(),
            limit,
            budget: Budget::from_now(rows_max, &clock),
            directories: false,
            markers: false,
        };
        let caller = session.caller(tables)?;
        check_read(tables, caller, &path, Extent::Tree)?;
        sums::sum_tree(tables, caller, &asked, clock.wall())
    })
    .await
}

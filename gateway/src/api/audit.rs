//! Reads the audit log, newest record first.
//!
//! The supernodes scan only forward, a bounded number of records per call. A page is therefore assembled from windows
//! of sequence numbers that each fit into one call. The page token is the highest sequence number not yet covered.

use client::Client;
use client::access::{AuditFilter, AuditRecord};
use common::time::WallTime;
use serde::Deserialize;
use utoipa::IntoParams;

use super::input::parse_path;
use super::page::{Page, parse_limit};
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

/// The maximum number of calls for one page. A window that does not fit into one call is halved. This limit allows
/// enough halvings to reach a window of one record, so every page makes progress.
const SCANS_MAX: u32 = 32;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct AuditQuery {
    user: Option<String>,
    /// Selects the records whose path or target is at or below this path.
    #[param(example = "/team")]
    path: Option<String>,
    /// The earliest time, in milliseconds since the Unix epoch.
    #[param(format = "uint64")]
    since_millis: Option<u64>,
    access_key_id: Option<String>,
    /// An action such as `grant.add`, or the part before its dot.
    action: Option<String>,
    /// If true, selects only denied requests.
    denied: Option<bool>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
    /// Items per page. A page never has more than 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

/// Reads the audit log, newest first (admin).
#[utoipa::path(get, path = "/api/v1/audit", tag = "audit", params(AuditQuery),
    responses((status = OK, description = "One page of records", body = Page<AuditRecord>)))]
pub(super) async fn read_audit(
    caller: Caller,
    Query(query): Query<AuditQuery>,
) -> Result<Json<Page<AuditRecord>>, Problem> {
    let mut filter = AuditFilter::default();
    (filter.user, filter.access_key_id, filter.action) = (query.user, query.access_key_id, query.action);
    filter.path = query.path.as_deref().map(parse_path).transpose()?;
    filter.since = query.since_millis.map(WallTime::from_millis);
    filter.denied_only = query.denied.unwrap_or_default();
    let limit = parse_limit(query.limit)?.get() as usize;
    let last = match query.page_token.filter(|token| !token.is_empty()) {
        Some(token) => token.parse().map_err(|_| Problem::invalid("the page token is not from the audit log"))?,
        None => caller.audit().last_sequence().await?,
    };
    read_backward(&caller, &filter, last, limit).await.map(Json)
}

async fn read_backward(
    client: &Client,
    filter: &AuditFilter,
    mut last: u64,
    limit: usize,
) -> Result<Page<AuditRecord>, Problem> {
    let (mut records, mut window) = (Vec::new(), limit as u64);
    for _ in 0..SCANS_MAX {
        let after = last.saturating_sub(window);
        let scan = client.audit().read(filter, after).await?;
        if scan.more && scan.position < last {
            window = window.div_ceil(2);
            continue;
        }
        records.extend(scan.records.into_iter().rev().filter(|record| record.sequence <= last));
        last = records.get(limit).map_or(after, |surplus| surplus.sequence);
        if last == 0 || records.len() >= limit {
            break;
        }
        // Removing records from the audit log leaves gaps in the sequence numbers. Doubling the window skips a gap in a
        // few calls.
        window *= 2;
    }
    records.truncate(limit);
    Ok(Page::new(records, (last > 0).then(|| last.to_string())))
}

//! The load that clients cause.

use client::activity::{Activity, ActivityQuery, Grouping, Measure};
use serde::Deserialize;
use utoipa::IntoParams;

use super::page::parse_limit;
use crate::auth::WithoutQuorum;
use crate::extract::{Json, Query};
use crate::problem::Problem;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct RowSelection {
    /// What each row stands for. The default is `user`.
    #[param(inline)]
    by: Option<Grouping>,
    /// The rate by which the rows are sorted. The default is `bytes`, which adds up both directions.
    #[param(inline)]
    sort: Option<Measure>,
    /// The most rows: 20 by default, and never more than 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

/// Shows the busiest users, clients, mounts or buckets of the last 5 seconds. Administrators see all load, other users
/// their own, and an access key its own. With a token or the session cookie, it needs no quorum.
#[utoipa::path(get, path = "/api/v1/activity", tag = "cluster", params(RowSelection),
    responses((status = OK, description = "The rates, the busiest row first", body = Activity)))]
pub(super) async fn get_activity(
    WithoutQuorum(client): WithoutQuorum,
    Query(selection): Query<RowSelection>,
) -> Result<Json<Activity>, Problem> {
    let query = ActivityQuery {
        by: selection.by.unwrap_or_default(),
        sort: selection.sort.unwrap_or_default(),
        limit: parse_limit(selection.limit.or(Some(ActivityQuery::default().limit)))?.get(),
    };
    Ok(Json(client.monitoring().activity(query).await?))
}

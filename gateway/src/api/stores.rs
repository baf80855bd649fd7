//! Key-value stores. The gateway lists them, but does not serve their keys.

use client::kv::StoreInfo;

use super::page::Page;
use crate::auth::Caller;
use crate::extract::Json;
use crate::problem::Problem;

/// Lists the key-value stores in which the caller has a right, with their status.
#[utoipa::path(get, path = "/api/v1/stores", tag = "cluster",
    responses((status = OK, description = "The stores", body = Page<StoreInfo>)))]
pub(super) async fn list_stores(caller: Caller) -> Result<Json<Page<StoreInfo>>, Problem> {
    Ok(Json(Page::new(caller.stores().list().await?, None)))
}

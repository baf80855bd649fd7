//! All routes of the gateway.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use bytes::Bytes;
use proto::error::ErrorCode;
use utoipa_axum::router::OpenApiRouter;

use crate::problem::Problem;
use crate::state::Gateway;
use crate::{api, console, dav, guard, openapi, session, sso, transfer};

fn documented_routes() -> OpenApiRouter<Gateway> {
    session::routes().merge(sso::routes()).merge(transfer::routes()).merge(api::routes())
}

/// The OpenAPI document that a gateway serves at `/openapi.json`.
pub fn openapi_document() -> serde_json::Value {
    openapi::add_shared_parts(&documented_routes().into_openapi())
}

pub(crate) fn router(gateway: &Gateway) -> Router {
    let text = serde_json::to_vec(&openapi::BytesFirst(&openapi_document())).unwrap_or_default();
    let document = ([(header::CONTENT_TYPE, "application/json")], Bytes::from(text));
    Router::from(documented_routes())
        .route("/openapi.json", get(document))
        .merge(dav::routes())
        .route("/", get(console::index).options(dav::options))
        .route("/assets/{*name}", get(console::asset))
        .fallback(Problem::not_found("there is no such route").hint("/openapi.json lists the routes"))
        .method_not_allowed_fallback(wrong_method)
        .layer(from_fn_with_state(Arc::clone(gateway), guard::handle))
        // These routes bypass the guard, because load balancers probe with any Host header.
        .route("/healthz", get("ok\n"))
        .route("/readyz", get(readiness))
        .with_state(Arc::clone(gateway))
}

async fn wrong_method(uri: Uri) -> Problem {
    let is_link = uri.path().starts_with("/s/");
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, ErrorCode::Method, "the route does not support this method")
        .hint(if is_link { "to upload, add the file's name to the link: `curl -T FILE URL/NAME`" } else { "" })
}

async fn readiness(State(gateway): State<Gateway>) -> (StatusCode, &'static str) {
    if gateway.seams.readiness.is_ready() {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    }
}

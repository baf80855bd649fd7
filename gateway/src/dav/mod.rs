//! WebDAV (RFC 4918, classes 1 and 2) at `/dav/`.
//!
//! `dav-server` answers the methods that have XML bodies: PROPFIND, PROPPATCH, LOCK and UNLOCK (`backend.rs`). GET and
//! PUT go to `transfer/`. DELETE, COPY and MOVE are in `change.rs`, because the library deletes a tree entry by entry,
//! and deletes a destination before it knows that the copy or move will succeed.

mod backend;
mod change;
mod dead_properties;
mod if_header;
mod lock_system;
mod locks;
mod metadata;
mod quota;
mod target;
mod url;
mod xml;
mod xml_methods;

#[cfg(test)]
mod fuzz;

use axum::Router;
use axum::extract::{FromRequest, FromRequestParts, Request, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use futures::FutureExt;
use headers::{HeaderMapExt, IfModifiedSince};
use proto::error::ErrorCode;

use self::target::Target;
use crate::auth::Caller;
use crate::problem::Problem;
use crate::read_only::refuse_snapshot;
use crate::request_body::RequestBody;
use crate::state::Gateway;
use crate::transfer::{conditions, download};

const METHODS: &str = "OPTIONS, GET, HEAD, PUT, DELETE, MKCOL, COPY, MOVE, PROPFIND, PROPPATCH, LOCK, UNLOCK";

pub(crate) fn routes() -> Router<Gateway> {
    ["/dav", "/dav/", "/dav/{*path}"].into_iter().fold(Router::new(), |router, path| router.route(path, any(handle)))
}

/// Needs no credentials, because Windows sends none. Windows also asks `/`.
pub(crate) async fn options() -> Response {
    [("dav", "1, 2"), ("ms-author-via", "DAV"), ("allow", METHODS)].into_response()
}

async fn handle(State(gateway): State<Gateway>, request: Request) -> Response {
    if request.method() == Method::OPTIONS {
        return options().await;
    }
    serve(&gateway, request).boxed().await.unwrap_or_else(|problem| {
        let status = match problem.code {
            ErrorCode::Leased => StatusCode::LOCKED,
            // No token lifts an object lock.
            ErrorCode::Locked => StatusCode::FORBIDDEN,
            ErrorCode::Metadata => StatusCode::INSUFFICIENT_STORAGE,
            _ => problem.status,
        };
        let allowed = (status == StatusCode::METHOD_NOT_ALLOWED).then_some([(header::ALLOW, METHODS)]);
        (allowed, Problem { status, ..problem }).into_response()
    })
}

async fn serve(gateway: &Gateway, request: Request) -> Result<Response, Problem> {
    let (mut parts, body) = request.into_parts();
    parts.headers.remove(header::COOKIE);
    let caller = Caller::from_request_parts(&mut parts, gateway)
        .await
        .map_err(|problem| if problem.status == StatusCode::UNAUTHORIZED { problem.hint(KEY_HINT) } else { problem })?;
    let body = RequestBody::from_request(Request::from_parts(parts.clone(), body), gateway).await?;
    let target = Target::find(caller, parts).await?;
    if !matches!(target.request.method.as_str(), "GET" | "HEAD" | "PROPFIND" | "COPY") {
        refuse_snapshot(&target.caller, target.path.bucket()).await?;
    }
    match target.request.method.as_str() {
        "GET" | "HEAD" => get(&target).boxed().await,
        "PUT" => change::put(&target, body).boxed().await,
        "MKCOL" => change::make_collection(&target, body).boxed().await,
        "DELETE" => change::delete(&target).boxed().await,
        "COPY" | "MOVE" => change::copy_or_move(target).boxed().await,
        "PROPFIND" => xml_methods::find_properties(target, body).boxed().await,
        "PROPPATCH" => xml_methods::patch_properties(target, body).boxed().await,
        "LOCK" => xml_methods::lock(target, body).boxed().await,
        "UNLOCK" => xml_methods::unlock(target).boxed().await,
        _ => Err(target::not_allowed("WebDAV does not have this method")),
    }
}

const KEY_HINT: &str = "use the id of an access key as the user name, and its secret as the password";

async fn get(target: &Target) -> Result<Response, Problem> {
    let entry = target.existing()?;
    if !entry.is_file() {
        return Ok("This is a WebDAV folder. Open it with a WebDAV client.\n".into_response());
    }
    // Clients also send `getlastmodified`, which a writer may set to any time. A later date therefore proves nothing.
    let mut request = target.request.clone();
    let date = request.headers.typed_get::<IfModifiedSince>().map(conditions::seconds);
    if date != Some(entry.modified.as_millis() / 1000) {
        request.headers.remove(header::IF_MODIFIED_SINCE);
    }
    download::respond(&target.caller, entry.clone(), &request, false).await
}

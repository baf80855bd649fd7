//! Checks every request before its handler runs, and adds headers and records metrics for every response.

use std::pin::pin;

use std::net::IpAddr;

use axum::body::{Body, HttpBody};
use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use headers::{HeaderMapExt, Host};
use proto::error::ErrorCode;
use server::slots::HeldBytes;

use crate::auth::CSRF_HEADER;
use crate::error_page;
use crate::exchange::Exchange;
use crate::problem::{self, Problem};
use crate::state::Gateway;

/// Default headers, added to every response unless its handler has set them.
const DEFAULT_HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", "sandbox; default-src 'none'; frame-ancestors 'none'"),
    ("x-content-type-options", "nosniff"),
    // The URL of a share link is a secret.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-robots-tag", "noindex"),
    ("cache-control", "no-store"),
];

pub(crate) async fn handle(exchange: Exchange, request: Request, next: Next) -> Response {
    // Logs and metrics name the route and not the URL, which may contain a secret.
    let route = request.extensions().get::<MatchedPath>().map_or("unknown", MatchedPath::as_str).to_owned();
    let (method, headers) = (request.method().clone(), request.headers());
    let page_path = error_page::is_navigation(&request).then(|| request.uri().path().to_owned());
    // A `WWW-Authenticate` challenge would make a browser open its own login dialog.
    let challenges =
        !headers.contains_key(CSRF_HEADER) && !headers.contains_key("sec-fetch-dest") && page_path.is_none();
    let mut response = match check_origin(&exchange.gateway, &request) {
        Ok(()) => {
            let outcome = exchange.gateway.connectivity.limit_upload(&method, pin!(next.run(request))).await;
            charge_memory(&exchange, outcome.into_response()).await.into_response()
        }
        Err(problem) => problem.into_response(),
    };
    let (id, status) = (exchange.id(), response.status());
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        exchange.notes.set_error(&problem.code);
        if status.is_server_error() && problem.code != ErrorCode::Busy {
            tracing::warn!(id, %method, route, code = %problem.code, detail = problem.detail, "request failed");
        }
        let (media_type, body) = if let Some(path) = page_path {
            response
                .headers_mut()
                .insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(error_page::POLICY));
            (error_page::MEDIA_TYPE, error_page::render(&problem, &path, &id).into_bytes())
        } else {
            (problem::MEDIA_TYPE, serde_json::to_vec(&problem.document(id.clone())).unwrap_or_default())
        };
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        response.headers_mut().insert(header::CONTENT_LENGTH, body.len().into());
        *response.body_mut() = body.into();
    }
    let advice = match status {
        StatusCode::UNAUTHORIZED if challenges => Some(("www-authenticate", "Basic realm=\"DBFS\"")),
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Some(("retry-after", "2")),
        _ => None,
    };
    for (name, value) in DEFAULT_HEADERS.into_iter().chain(advice) {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    tracing::debug!(id, %method, route, status = status.as_u16(), from = %exchange.address, "request answered");
    let metrics = &exchange.gateway.metrics;
    // The method is not a label, because clients can invent methods.
    let kind = if method.is_safe() || method.as_str() == "PROPFIND" { "read" } else { "write" };
    metrics.requests.with_label_values(&[route.as_str(), status.as_str()]).inc();
    metrics.request_seconds.with_label_values(&[route.as_str(), kind]).observe(exchange.elapsed().as_secs_f64());
    ([("x-request-id", id)], response).into_response()
}

/// Refuses unknown host names (DNS rebinding) and cross-origin requests that change state (CSRF).
fn check_origin(gateway: &Gateway, request: &Request) -> Result<(), Problem> {
    let host: Host =
        request.headers().typed_get().ok_or_else(|| Problem::invalid("the Host header is missing or invalid"))?;
    let name = host.hostname().trim_matches(['[', ']']).trim_end_matches('.');
    let url = gateway.url.parse::<Uri>().unwrap_or_default();
    let mut known = gateway.config.allowed_hosts.iter().map(String::as_str).chain(url.host()).chain(["localhost"]);
    if name.parse::<IpAddr>().is_err() && !known.any(|one| one.eq_ignore_ascii_case(name)) {
        return Err(Problem::new(
            StatusCode::MISDIRECTED_REQUEST,
            ErrorCode::Host,
            "the gateway does not serve this host name",
        )
        .hint("an administrator can add the name to gateway.allowed_hosts"));
    }
    let Some(origin) = request.headers().get(header::ORIGIN).filter(|_| !request.method().is_safe()) else {
        return Ok(());
    };
    let own = [format!("https://{host}"), format!("http://{host}"), gateway.url.clone()];
    if own.iter().any(|one| one.as_bytes().eq_ignore_ascii_case(origin.as_bytes())) {
        return Ok(());
    }
    Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Csrf, "the request comes from a page of another origin"))
}

struct ChargedBody {
    bytes: Bytes,
    _held: HeldBytes,
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Charges a large buffered response, such as a listing, to its connection until the client has read it (P10).
pub(crate) async fn charge_memory(exchange: &Exchange, response: Response) -> Result<Response, Problem> {
    let Some(length) = response.body().size_hint().exact().filter(|length| *length > 64 << 10) else {
        return Ok(response);
    };
    let held = exchange.slot.hold(length).ok_or_else(|| Problem::busy("the gateway has too many unread responses"))?;
    let (parts, body) = response.into_parts();
    let bytes = axum::body::to_bytes(body, usize::MAX).await.map_err(Problem::internal)?;
    Ok(Response::from_parts(parts, Body::from(Bytes::from_owner(ChargedBody { bytes, _held: held }))))
}

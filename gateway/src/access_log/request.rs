//! The parts of a request's head that may be logged.
//!
//! Invariant: no header and no URL is copied. A path is taken only from a route or parameter that is known to hold a
//! path in DBFS, and every other text is a constant of the gateway.

use axum::extract::Query;
use axum::http::{Request, Uri, header};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::auth::{COOKIE, CSRF_HEADER, cookie};

/// Clients can invent methods.
const METHODS: [&str; 14] = [
    "GET",
    "HEAD",
    "PUT",
    "POST",
    "PATCH",
    "DELETE",
    "OPTIONS",
    "MKCOL",
    "COPY",
    "MOVE",
    "PROPFIND",
    "PROPPATCH",
    "LOCK",
    "UNLOCK",
];

/// For S3, which has no routes, only `method` is known here.
pub(crate) struct Summary {
    pub(super) interface: &'static str,
    pub(super) method: &'static str,
    pub(super) route: String,
    pub(super) path: Option<String>,
}

/// The only parameter of a query that is logged.
#[derive(Deserialize)]
struct Parameters {
    path: String,
}

impl Summary {
    /// `route` is the pattern that the request has matched.
    pub(crate) fn of<B>(request: &Request<B>, route: &str) -> Self {
        let headers = request.headers();
        let has_session = !headers.contains_key(header::AUTHORIZATION) && cookie(headers, COOKIE).is_some();
        let interface = match route.split('/').nth(1) {
            Some("dav") => "webdav",
            Some("s") => "link",
            Some("public") => "public",
            Some("" | "assets" | "sso") => "console",
            _ if has_session || headers.contains_key(CSRF_HEADER) => "console",
            _ => "rest",
        };
        let method = METHODS.into_iter().find(|known| *known == request.method().as_str()).unwrap_or("other");
        Self { interface, method, route: route.to_owned(), path: find_path(request.uri(), route) }
    }
}

fn find_path(uri: &Uri, route: &str) -> Option<String> {
    let decode = |text: &str| format!("/{}", percent_decode_str(text).decode_utf8_lossy());
    if let Some(prefix) = route.strip_suffix("{*path}") {
        uri.path().strip_prefix(prefix).map(decode)
    } else if route.starts_with("/api/v1/buckets/{name}") {
        uri.path().split('/').nth(4).map(decode)
    } else if route.starts_with("/api/") {
        let parameters = Query::<Parameters>::try_from_uri(uri).ok()?;
        Some(parameters.0.path).filter(|path| path.starts_with('/'))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Row {
        route: &'static str,
        url: &'static str,
        expected: &'static str,
    }

    #[test]
    fn only_routes_with_a_path_in_dbfs_yield_a_path() {
        for Row { route, url, expected } in [
            Row { route: "/api/v1/files/{*path}", url: "/api/v1/files/b/a%20%FF?x=1", expected: "rest /b/a \u{fffd}" },
            Row { route: "/api/v1/list", url: "/api/v1/list?page_token=secret&path=/b/d", expected: "rest /b/d" },
            Row { route: "/api/v1/list", url: "/api/v1/list?path=https://host/s/secret", expected: "rest " },
            Row { route: "/api/v1/buckets/{name}/history", url: "/api/v1/buckets/b/history", expected: "rest /b" },
            Row { route: "/api/v1/uploads/{id}", url: "/api/v1/uploads/7", expected: "rest " },
            Row { route: "/api/v1/keys/{id}", url: "/api/v1/keys/secret", expected: "rest " },
            Row { route: "/dav/{*path}", url: "http://ann:secret@host/dav/b/", expected: "webdav /b/" },
            Row { route: "/public/{*path}", url: "/public/b/f", expected: "public /b/f" },
            Row { route: "/s/{secret}/{*name}", url: "/s/secret/f?path=/secret", expected: "link " },
            Row { route: "/sso/callback", url: "/sso/callback?code=secret", expected: "console " },
            Row { route: "/assets/{*name}", url: "/assets/s/secret", expected: "console " },
            Row { route: "unknown", url: "//s/secret", expected: "rest " },
        ] {
            let summary = Summary::of(&Request::get(url).body(()).unwrap(), route);
            assert_eq!(format!("{} {}", summary.interface, summary.path.unwrap_or_default()), expected, "{url}");
        }
    }

    #[test]
    fn session_cookie_means_the_console_and_an_invented_method_is_not_copied() {
        let request = Request::builder().method("SECRET").header("cookie", "dbfs_session=token").body(()).unwrap();
        let summary = Summary::of(&request, "/api/v1/session");
        assert_eq!(summary.interface, "console");
        assert_eq!(summary.method, "other");
    }
}

//! Sends HTTP/1.1 requests. It follows no redirect, repeats no request that it has sent, and leaves paths unchanged.
//!
//! `reqwest` resolves `.` and `..` in a path, so it cannot request every S3 key.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::Request;
use hyper::header::{HeaderValue, PROXY_AUTHORIZATION, USER_AGENT};
use hyper_util::client::legacy::{self, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};

use crate::connector::{self, Connector};
use crate::error::Error;
use crate::proxy::Proxy;

/// S3's 2 KiB of metadata can have about 1,000 keys, each of which is a header.
const REPLY_HEADERS_MAX: usize = 2048;
const AGENT: &str = concat!("dbfs/", env!("CARGO_PKG_VERSION"));

pub type RequestBody = UnsyncBoxBody<Bytes, Infallible>;

pub struct Settings<'a> {
    /// The certificates to trust. If it is empty and `uses_tls` is set, those of the system are trusted.
    pub ca_pem: &'a str,
    pub uses_tls: bool,
    pub proxy: Option<Proxy>,
    pub connect_timeout: Duration,
    /// The kernel closes a connection whose peer has accepted no data for this long.
    pub stall_timeout: Duration,
    /// How long a connection waits for another request. `None` closes it after the first.
    pub idle_timeout: Option<Duration>,
}

pub struct Client {
    pool: legacy::Client<Connector, RequestBody>,
    proxy_authorization: Option<HeaderValue>,
}

impl Client {
    pub fn new(settings: Settings<'_>) -> Result<Self, Error> {
        let tls = connector::tls_config(settings.ca_pem, settings.uses_tls)?;
        let proxy_authorization = settings.proxy.as_ref().and_then(Proxy::request_authorization);
        let pool = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(settings.idle_timeout)
            .pool_max_idle_per_host(if settings.idle_timeout.is_some() { usize::MAX } else { 0 })
            .http1_max_headers(REPLY_HEADERS_MAX)
            .build(connector::new(tls, settings.proxy, settings.connect_timeout, settings.stall_timeout));
        Ok(Self { pool, proxy_authorization })
    }

    /// The credentials that [`Client::send`] adds for a proxy, in Base64. Empty if there are none.
    pub fn proxy_credentials(&self) -> &str {
        let header = self.proxy_authorization.as_ref().and_then(|value| value.to_str().ok());
        header.unwrap_or_default().trim_start_matches("Basic ")
    }

    /// The caller limits the wait for the reply, and checks the URL with [`crate::has_metadata_address`].
    pub fn send(&self, mut request: Request<RequestBody>) -> ResponseFuture {
        let headers = request.headers_mut();
        headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));
        headers.extend(self.proxy_authorization.clone().map(|value| (PROXY_AUTHORIZATION, value)));
        self.pool.request(request)
    }
}

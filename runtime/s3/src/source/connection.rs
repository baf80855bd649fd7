//! Sends the requests to a source. Only this file has its transport, and [`Verb`] has no method that writes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::time::Clock;
use hyper::body::Incoming;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HeaderValue, RANGE};
use hyper::{Request, Response, StatusCode};
use object_store::client::{HttpRequest, HttpRequestBody};

use super::access::Access;
use super::error::Error;
use super::headers::text;
use crate::failure::{Cause, Failure};
use crate::location;
use crate::signature::request_url;
use crate::transport::Transport;

/// How long the server may be silent.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(45);
/// How long a request is retried, so that an import outlasts a restart of the source.
pub(super) const RETRY_SPAN: Duration = Duration::from_secs(60);
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Get,
    Head,
}

/// A read-only client of one S3 bucket. Cloning is cheap.
#[derive(Clone)]
pub struct Source {
    transport: Transport,
    url: Arc<str>,
    pub(super) lists_versions: bool,
    /// Whether listings ask for MinIO's extension `metadata=true`.
    pub(super) lists_details: bool,
    /// Zero until the source has answered, so that a wrong endpoint fails quickly.
    pub(super) retry_span: Duration,
}

impl Source {
    /// Sends no request.
    pub(super) fn open(access: &Access, clock: &Clock) -> Result<Self, Error> {
        let Access { bucket, session_token, ca_pem, proxy } = access;
        location::check_bucket(bucket)?;
        Ok(Self {
            transport: Transport::new(bucket, session_token.clone(), ca_pem, proxy.clone(), clock, SILENCE_MAX)?,
            url: location::bucket_url(bucket)?.into(),
            lists_versions: true,
            lists_details: false,
            retry_span: Duration::ZERO,
        })
    }

    /// The normalized URL of the bucket.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// If false, a listing has only the current versions, and shows each as a null version.
    pub const fn lists_versions(&self) -> bool {
        self.lists_versions
    }

    pub(super) fn clock(&self) -> &Clock {
        self.transport.clock()
    }

    /// Reads a whole document about the object `key`, or about the bucket.
    pub(super) async fn fetch(&self, key: Option<&str>, query: &[(&str, &str)]) -> Result<Bytes, Failure> {
        let request = finish(Request::get(request_url(&self.url, key, query)))?;
        self.retry(|| self.transport.exchange(request.clone())).await.map(Response::into_body)
    }

    /// Begins to read an object. `range` must not be empty.
    ///
    /// The request accepts gzip, because R2 otherwise unpacks an object that is stored with it. A proxy may then
    /// compress other objects, so the request is repeated if an encoded reply does not have the `size` of the object.
    pub(super) async fn send(
        &self,
        verb: Verb,
        key: &str,
        query: &[(&str, &str)],
        range: Option<&Range<u64>>,
        size: Option<u64>,
    ) -> Result<Response<Incoming>, Failure> {
        let url = request_url(&self.url, Some(key), query);
        let request = match verb {
            Verb::Get => Request::get(url),
            Verb::Head => Request::head(url),
        };
        let request = finish(match range {
            Some(range) => request.header(RANGE, format!("bytes={}-{}", range.start, range.end.saturating_sub(1))),
            None => request.header("x-amz-checksum-mode", "ENABLED"),
        })?;
        let reply = self.send_accepting("gzip", request.clone()).await?;
        let length = text(reply.headers(), "content-length").parse::<u64>().ok();
        let has_other_size = reply.status() == StatusCode::OK && size.is_some() && length != size;
        if has_other_size && reply.headers().contains_key(CONTENT_ENCODING) {
            return self.send_accepting("identity", request).await;
        }
        Ok(reply)
    }

    async fn send_accepting(
        &self,
        encoding: &'static str,
        mut request: HttpRequest,
    ) -> Result<Response<Incoming>, Failure> {
        request.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static(encoding));
        self.retry(|| Box::pin(self.transport.send(request.clone()))).await
    }

    async fn retry<T, F: Future<Output = Result<T, Failure>>>(&self, attempt: impl Fn() -> F) -> Result<T, Failure> {
        let start = self.clock().now();
        loop {
            match attempt().await {
                Err(Failure { cause: Cause::Transient, .. }) if self.clock().now().since(start) < self.retry_span => {}
                outcome => return outcome,
            }
            self.clock().sleep(RETRY_PAUSE).await;
        }
    }
}

fn finish(request: hyper::http::request::Builder) -> Result<HttpRequest, Failure> {
    request.body(HttpRequestBody::empty()).map_err(|error| Failure::new(Cause::Other, &error.to_string()))
}

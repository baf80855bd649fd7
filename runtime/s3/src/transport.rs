//! Signs, sends and repeats the HTTP requests to one S3 bucket.
//!
//! Invariants: a request fails when it stops making progress, however long it takes in total (P10). It uses only the
//! given credentials. A redirect is a failure, because its target was never checked.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use common::time::{Clock, Instant};
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Empty, StreamBody};
use http_client::{Client, Proxy, RequestBody, Settings, hide_secrets};
use hyper::body::{Frame, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderValue};
use hyper::{Method, Response};
use md5::{Digest, Md5};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use parking_lot::Mutex;
use proto::tier::v1::S3Bucket;

use crate::Error;
use crate::failure::{Cause, Failure};
use crate::signature::Signer;
use crate::storage_class::StorageClass;

/// The maximum number of retries within one request. Callers also retry, so these retries only need to outlast brief
/// throttling.
pub(crate) const RETRIES_MAX: u32 = 3;
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// The unit in which an upload's progress is observed.
const PIECE_BYTES: usize = 16 << 10;
/// Sent bytes may still be in buffers on the way, so each MiB of them adds one timeout, up to this many.
const BUFFERED_MIB_MAX: u32 = 4;
/// The limit on a reply other than an object.
const REPLY_BYTES_MAX: usize = 16 << 20;
pub(crate) const REPLY_TOO_LONG: &str = "the reply is longer than 16 MiB";
/// Shorter than the 20 s after which AWS closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) struct Transport(Arc<Shared>);

struct Shared {
    client: Client,
    signer: Signer,
    clock: Clock,
    timeout: Duration,
    /// Whether a reply has shown that the bucket keeps versions.
    has_seen_versions: AtomicBool,
}

/// When a request last made progress, and how long it may be silent after that.
type Progress = Arc<Mutex<(Instant, Duration)>>;

impl Transport {
    pub(crate) fn new(
        bucket: &S3Bucket,
        session_token: Option<String>,
        ca_pem: &str,
        proxy: Option<Proxy>,
        clock: &Clock,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let settings = Settings {
            ca_pem,
            uses_tls: !bucket.endpoint.to_ascii_lowercase().starts_with("http:"),
            proxy,
            connect_timeout: timeout / 2,
            stall_timeout: timeout * (2 + BUFFERED_MIB_MAX),
            idle_timeout: Some(IDLE_TIMEOUT),
        };
        let client = Client::new(settings).map_err(|error| Error::Invalid(error.to_string()))?;
        let signer = Signer {
            key_id: bucket.access_key_id.clone(),
            secret: bucket.secret_access_key.clone(),
            session_token,
            region: bucket.region.clone(),
        };
        Ok(Self(Arc::new(Shared {
            client,
            signer,
            clock: clock.clone(),
            timeout,
            has_seen_versions: AtomicBool::new(false),
        })))
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// How long the server may be silent.
    pub(crate) fn timeout(&self) -> Duration {
        self.0.timeout
    }

    pub(crate) fn has_seen_versions(&self) -> bool {
        self.0.has_seen_versions.load(Ordering::Relaxed)
    }

    /// Sends `request`, and reads the whole reply.
    pub(crate) fn exchange(&self, request: HttpRequest) -> BoxFuture<'_, Result<Response<Bytes>, Failure>> {
        Box::pin(async move {
            let (head, body) = self.send(request).await?.into_parts();
            Ok(Response::from_parts(head, self.read_reply(body).await?))
        })
    }

    /// Returns the head of a successful reply.
    pub(crate) async fn send(&self, request: HttpRequest) -> Result<Response<Incoming>, Failure> {
        let (request, pieces) = prepare(request).await?;
        // A server may need a long time to join the parts of a multipart upload.
        let limit = self.timeout() * if request.method() == Method::POST { 1 + BUFFERED_MIB_MAX } else { 1 };
        let progress = Arc::new(Mutex::new((self.clock().now(), limit)));
        let mut attempts = Box::pin(async {
            let mut retries = 0;
            loop {
                match self.attempt(request.clone(), self.observed_body(pieces.clone(), &progress, limit)).await {
                    Err(Failure { cause: Cause::Transient, .. }) if retries < RETRIES_MAX => retries += 1,
                    outcome => return outcome,
                }
                self.clock().sleep(FIRST_BACKOFF * (1 << retries)).await;
            }
        });
        loop {
            let (since, limit) = *progress.lock();
            let left = limit.saturating_sub(self.clock().now().since(since));
            if left.is_zero() {
                return Err(stalled(limit));
            }
            if let Some(outcome) = self.clock().timeout(left, &mut attempts).await {
                return outcome;
            }
        }
    }

    async fn attempt(&self, mut request: HttpRequest, body: RequestBody) -> Result<Response<Incoming>, Failure> {
        // The server compares the time with its own, even if our clock is simulated.
        self.0
            .signer
            .sign(&mut request, Clock::real().wall())
            .map_err(|error| Failure::new(Cause::Other, &error.to_string()))?;
        let authorization = request.headers().get(AUTHORIZATION).cloned();
        let reply = self.0.client.send(request.map(|_| body)).await.map_err(|error| Failure::of(&error))?;
        if reply.headers().get("x-amz-version-id").is_some_and(|id| id != "null") {
            self.0.has_seen_versions.store(true, Ordering::Relaxed);
        }
        if reply.status().is_success() {
            return Ok(reply);
        }
        let (head, body) = reply.into_parts();
        let body = self.read_reply(body).await.unwrap_or_default();
        let text = self.hide_credentials(&String::from_utf8_lossy(&body), authorization.as_ref());
        Err(Failure::of_reply(head.status, &head.headers, text.as_bytes()))
    }

    /// `text` is the reply to the request that had the header `authorization`.
    fn hide_credentials(&self, text: &str, authorization: Option<&HeaderValue>) -> String {
        let signature = authorization.and_then(|value| value.to_str().ok()?.rsplit('=').next()).unwrap_or_default();
        let token = self.0.signer.session_token.as_deref().unwrap_or_default();
        hide_secrets(text, &[signature, token, self.0.client.proxy_credentials()])
    }

    /// A body that updates `progress` whenever the connection takes a piece.
    fn observed_body(&self, pieces: Vec<Bytes>, progress: &Progress, limit: Duration) -> RequestBody {
        if pieces.is_empty() {
            return Empty::new().boxed_unsync();
        }
        let (progress, clock, timeout, mut sent) = (Arc::clone(progress), self.clock().clone(), self.timeout(), 0);
        let frames = pieces.into_iter().map(move |piece| {
            sent += piece.len();
            let buffered_mib = (sent as f64 / f64::from(1 << 20)).min(BUFFERED_MIB_MAX.into());
            *progress.lock() = (clock.now(), limit + timeout.mul_f64(buffered_mib));
            Ok(Frame::data(piece))
        });
        StreamBody::new(futures::stream::iter(frames)).boxed_unsync()
    }

    async fn read_reply(&self, mut body: Incoming) -> Result<Bytes, Failure> {
        let (mut bytes, timeout) = (Vec::new(), self.timeout());
        while let Some(frame) = self.clock().timeout(timeout, body.frame()).await.ok_or_else(|| stalled(timeout))? {
            bytes.extend_from_slice(&frame.map_err(|error| Failure::of(&error))?.into_data().unwrap_or_default());
            if bytes.len() > REPLY_BYTES_MAX {
                return Err(Failure::new(Cause::Other, REPLY_TOO_LONG));
            }
        }
        Ok(bytes.into())
    }
}

/// Separates the body from `request`, and adds the headers that describe it.
async fn prepare(request: HttpRequest) -> Result<(HttpRequest, Vec<Bytes>), Failure> {
    let ((mut head, mut body), mut pieces, mut md5) = (request.into_parts(), Vec::new(), Md5::new());
    if matches!(head.method, Method::PUT | Method::POST) {
        head.headers.insert(CONTENT_LENGTH, body.content_length().into());
        while let Some(frame) = body.frame().await {
            let mut data = frame.map_err(|error| Failure::of(&error))?.into_data().unwrap_or_default();
            while !data.is_empty() {
                let piece = data.split_to(PIECE_BYTES.min(data.len()));
                md5.update(&piece);
                pieces.push(piece);
                tokio::task::consume_budget().await;
            }
        }
        // Buckets with Object Lock require a checksum. Unlike `x-amz-checksum-*`, every provider knows this one.
        let checksum = HeaderValue::try_from(BASE64_STANDARD.encode(md5.finalize()));
        head.headers.insert("content-md5", checksum.expect("Base64 is valid in a header"));
    }
    Ok((HttpRequest::from_parts(head, HttpRequestBody::empty()), pieces))
}

fn stalled(limit: Duration) -> Failure {
    Failure::new(Cause::Transient, &format!("no progress for {limit:.0?}"))
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // `object_store` does not retry errors of this kind.
        let permanent = |failure: Failure| HttpError::new(HttpErrorKind::Unknown, failure);
        if request.method() != Method::GET {
            return Ok(self.exchange(request).await.map_err(permanent)?.map(HttpResponseBody::from));
        }
        // `Body` limits the wait for each piece of an object.
        let mut reply = self.send(request).await.map_err(permanent)?;
        let class = reply.headers().get("x-amz-storage-class").and_then(|class| class.to_str().ok());
        let class = StorageClass::parse(class.unwrap_or_default());
        reply.extensions_mut().insert(class);
        let interrupted = |error: hyper::Error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(reply.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl std::fmt::Debug for Transport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Transport")
    }
}

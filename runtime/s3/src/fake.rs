//! An S3 server on loopback with one bucket, which imitates the features of various providers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use common::net::Connection;
use common::task;
use common::time::{Clock, ManualTime};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::http::response::Builder;
use hyper::server::conn::http1;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use md5::{Digest, Md5};
use parking_lot::{Mutex, MutexGuard};
use proto::tier::v1::{Location, S3Bucket};
use tokio::net::TcpSocket;
use tokio_rustls::TlsAcceptor;

use crate::bucket::{Bucket, Buckets};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);
const PAGE_KEYS: usize = 2;

type Reply = Response<Full<Bytes>>;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) is_versioned: bool,
    /// Requires checksums, and refuses to delete data.
    pub(crate) is_locked: bool,
    pub(crate) denies_versions: bool,
    /// The storage class of all objects.
    pub(crate) class: &'static str,
    pub(crate) is_restored: bool,
    pub(crate) redirect: Option<String>,
    /// Refuses every request with a page that quotes its `Authorization`, as some proxies do.
    pub(crate) quotes_requests: bool,
    /// The number of requests that are still to be throttled.
    pub(crate) throttled: u32,
    /// Receiving an upload advances this time, at this many bytes per second. At 0, the upload stalls.
    pub(crate) uplink: Option<(ManualTime, u32)>,
    /// The host and the path of each request.
    pub(crate) requests: Vec<String>,
    /// The ids and contents of each key's versions, oldest first. A delete marker has no content.
    objects: BTreeMap<String, Vec<(usize, Option<Bytes>)>>,
    parts: Vec<u8>,
}

/// Runs until the test's runtime ends.
pub(crate) struct FakeS3 {
    pub(crate) port: u16,
    state: Arc<Mutex<State>>,
}

impl FakeS3 {
    pub(crate) async fn start() -> Self {
        Self::start_with(None).await
    }

    pub(crate) async fn start_with(tls: Option<TlsAcceptor>) -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(128 << 10).and(socket.bind(([127, 0, 0, 1], 0).into())).unwrap();
        let listener = socket.listen(16).unwrap();
        let server = Self { port: listener.local_addr().unwrap().port(), state: Arc::default() };
        let state = Arc::clone(&server.state);
        task::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let stream: Connection = match &tls {
                    None => Box::new(stream),
                    Some(tls) => match tls.accept(stream).await {
                        Ok(stream) => Box::new(stream),
                        Err(_) => continue,
                    },
                };
                let state = Arc::clone(&state);
                let service = hyper::service::service_fn(move |request| serve(Arc::clone(&state), request));
                task::spawn(
                    http1::Builder::new().max_buf_size(64 << 10).serve_connection(TokioIo::new(stream), service),
                );
            }
        });
        server
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn stored_versions(&self) -> usize {
        self.state().objects.values().flatten().filter(|(_, content)| content.is_some()).count()
    }

    pub(crate) fn bucket(&self) -> Bucket {
        self.open("http://127.0.0.1", "", &Clock::real())
    }

    /// `origin` is the endpoint without its port.
    pub(crate) fn open(&self, origin: &str, ca_pem: &str, clock: &Clock) -> Bucket {
        let [name, region, access_key_id, secret_access_key] = ["bucket", "region", "id", "secret"].map(str::to_owned);
        let endpoint = format!("{origin}:{}", self.port);
        let primary = Some(S3Bucket { endpoint, name, region, access_key_id, secret_access_key });
        let location = Location { primary, replica: None, prefix: "a/b".to_owned(), ca_pem: ca_pem.to_owned() };
        Buckets::open(&location, clock, TIMEOUT).unwrap().primary
    }
}

async fn serve(state: Arc<Mutex<State>>, request: Request<Incoming>) -> Result<Reply, Infallible> {
    let ((head, mut body), mut content, uplink) = (request.into_parts(), Vec::new(), state.lock().uplink.clone());
    while let Some(Ok(frame)) = body.frame().await {
        let data = frame.into_data().unwrap();
        match &uplink {
            Some((time, 0)) => loop {
                time.advance(Duration::from_secs(1));
                tokio::task::yield_now().await;
            },
            Some((time, rate)) => time.advance(Duration::from_secs(data.len() as u64) / *rate),
            None => {}
        }
        content.extend_from_slice(&data);
    }
    Ok(state.lock().answer(&head, content.into()))
}

fn reply(head: Builder, body: impl Into<Bytes>) -> Reply {
    head.header("etag", "\"1\"").body(Full::new(body.into())).unwrap()
}

fn refuse(status: u16, code: &str, message: &str) -> Reply {
    reply(Builder::new().status(status), format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

impl State {
    fn answer(&mut self, head: &Parts, content: Bytes) -> Reply {
        let query: BTreeMap<_, _> = url::form_urlencoded::parse(head.uri.query().unwrap_or("").as_bytes()).collect();
        let get = |name: &str| query.get(name).map(|value| value.as_ref());
        let header = |name: &str| head.headers.get(name).map(|value| value.to_str().unwrap());
        self.requests.push(format!("{}{}", header("host").unwrap(), head.uri.path()));
        let key = head.uri.path().trim_start_matches("/bucket").trim_start_matches('/');
        let (prefix, ok) = (get("prefix").unwrap_or(""), Builder::new());
        if let Some(target) = &self.redirect {
            return reply(ok.status(307).header("location", target), "");
        }
        if self.quotes_requests {
            return reply(ok.status(400), header("authorization").unwrap().to_owned());
        }
        if self.throttled > 0 {
            self.throttled -= 1;
            return refuse(503, "SlowDown", "");
        }
        let has_checksum = header("content-md5") == Some(&BASE64_STANDARD.encode(Md5::digest(&content)));
        let is_about_versions = get("versions").or(get("versionId")).or(get("versioning")).is_some();
        match head.method {
            _ if is_about_versions && self.denies_versions => refuse(403, "AccessDenied", "Access Denied"),
            Method::PUT if self.is_locked && !has_checksum => refuse(400, "InvalidRequest", "Content-MD5 is required"),
            Method::POST if get("uploads").is_some() => reply(ok, "<R><UploadId>1</UploadId></R>"),
            Method::POST => {
                let content = std::mem::take(&mut self.parts).into();
                reply(self.add(key, Some(content)), "<R><ETag>1</ETag></R>")
            }
            Method::PUT if get("uploadId").is_some() => {
                self.parts.extend_from_slice(&content);
                reply(ok, "")
            }
            Method::PUT => reply(self.add(key, Some(content)), ""),
            Method::DELETE => self.delete(key, get("versionId")),
            _ if get("versions").is_some() => self.list_versions(prefix, get("key-marker").unwrap_or("")),
            _ if key.is_empty() => self.list(prefix, get("continuation-token").or(get("start-after")).unwrap_or("")),
            _ => self.read(key, header("range")),
        }
    }

    fn add(&mut self, key: &str, content: Option<Bytes>) -> Builder {
        let (id, versions) = (self.requests.len(), self.objects.entry(key.to_owned()).or_default());
        versions.retain(|_| self.is_versioned);
        versions.push((id, content));
        self.version_header(id)
    }

    fn version_header(&self, id: usize) -> Builder {
        if self.is_versioned { Builder::new().header("x-amz-version-id", id) } else { Builder::new() }
    }

    fn delete(&mut self, key: &str, version: Option<&str>) -> Reply {
        if self.is_versioned && version.is_none() {
            return reply(self.add(key, None).header("x-amz-delete-marker", "true"), "");
        }
        if self.is_locked {
            return refuse(403, "AccessDenied", "Access Denied because object protected by object lock.");
        }
        self.objects
            .entry(key.to_owned())
            .or_default()
            .retain(|(id, _)| version.is_some_and(|it| it != id.to_string()));
        self.objects.retain(|_, versions| !versions.is_empty());
        reply(Builder::new(), "")
    }

    fn read(&self, key: &str, range: Option<&str>) -> Reply {
        let Some((id, Some(content))) = self.objects.get(key).and_then(|versions| versions.last()) else {
            return refuse(404, "NoSuchKey", "");
        };
        if matches!(self.class, "GLACIER" | "ColdArchive") && !self.is_restored {
            return refuse(403, "InvalidObjectState", "");
        }
        let head = self.version_header(*id).header("x-amz-storage-class", self.class);
        let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) else {
            return reply(head, content.clone());
        };
        let (first, last) = (first.parse::<usize>().unwrap(), last.parse::<usize>().unwrap().min(content.len() - 1));
        let head = head.status(206).header("content-range", format!("bytes {first}-{last}/{}", content.len()));
        reply(head, content.slice(first..=last))
    }

    fn list(&self, prefix: &str, after: &str) -> Reply {
        let keys = self.objects.iter().filter(|(key, _)| key.starts_with(prefix) && key.as_str() > after);
        let visible = keys.filter_map(|(key, versions)| Some((key, versions.last()?.1.as_ref()?.len())));
        let mut xml = String::new();
        for (index, (key, size)) in visible.take(PAGE_KEYS).enumerate() {
            let class = self.class;
            xml += &format!(
                "<Contents><Key>{key}</Key><Size>{size}</Size><StorageClass>{class}</StorageClass></Contents>"
            );
            if index + 1 == PAGE_KEYS {
                xml += &format!("<NextContinuationToken>{key}</NextContinuationToken>");
            }
        }
        reply(Builder::new(), format!("<R>{xml}</R>"))
    }

    fn list_versions(&self, prefix: &str, after: &str) -> Reply {
        let keys = self.objects.iter().filter(|(key, _)| key.starts_with(prefix) && key.as_str() > after);
        let mut xml = String::new();
        for (index, (key, versions)) in keys.take(PAGE_KEYS).enumerate() {
            for (age, (id, content)) in versions.iter().rev().enumerate() {
                let (tag, latest) = (if content.is_some() { "Version" } else { "DeleteMarker" }, age == 0);
                xml +=
                    &format!("<{tag}><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{latest}</IsLatest></{tag}>");
            }
            if index + 1 == PAGE_KEYS {
                xml += &format!("<IsTruncated>true</IsTruncated><NextKeyMarker>{key}</NextKeyMarker>");
            }
        }
        reply(Builder::new(), format!("<R>{xml}</R>"))
    }
}

//! A minimal client of the Kubernetes API, for a pod with a service account. It reaches only the pod's namespace.
//!
//! A request is repeated while the API server is unavailable, so every request must be safe to apply twice.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use common::task;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use proto::error::ErrorCode;
use serde_json::Value;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};

use super::object::text;
use crate::text_file;

/// The API groups.
pub(super) const CORE: &str = "/api/v1";
pub(super) const APPS: &str = "/apis/apps/v1";
/// Selects the objects of the supernodes, nodes and gateways.
pub(super) const SERVERS: &str = "app.kubernetes.io/name=dbfs";

const REPLY_BYTES_MAX: usize = 16 << 20;
const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a request is repeated.
const OUTAGE_TIME_MAX: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

type Cause = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct ServiceAccount {
    /// The directory with the pod's token, ca.crt and namespace
    #[arg(long, value_name = "DIR", default_value = "/var/run/secrets/kubernetes.io/serviceaccount")]
    service_account: PathBuf,
}

pub(super) struct Api<'a> {
    context: &'a Context,
    tls: TlsConnector,
    host: ServerName<'static>,
    address: String,
    /// Read for each request, because the kubelet replaces the token.
    token_file: PathBuf,
    namespace: String,
}

pub(super) struct Reply {
    pub(super) status: StatusCode,
    body: Value,
}

impl Reply {
    /// The body of a successful reply.
    pub(super) fn into_body(self) -> Result<Value, Failure> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let message = format!("the Kubernetes API answered {}: {}", self.status, text(&self.body, "/message"));
        if matches!(self.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return Err(Failure::of(ErrorCode::Denied, message).hint("check the Role of the pod's service account"));
        }
        Err(Failure::of(ErrorCode::Process, message))
    }
}

impl<'a> Api<'a> {
    pub(super) fn open(context: &'a Context, account: &ServiceAccount) -> Result<Self, Failure> {
        const HINT: &str = "the Helm chart runs this command in a pod; see docs/install/kubernetes.md";
        let directory = &account.service_account;
        let namespace = read(&directory.join("namespace")).map_err(|failure| failure.hint(HINT))?;
        let variable = |name: &str| {
            context.environment.value(name).ok_or_else(|| Failure::usage(format!("{name} is not set")).hint(HINT))
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        common::address::parse(&address)?;
        let host = ServerName::try_from(host.to_owned())
            .map_err(|_| Failure::usage(format!("KUBERNETES_SERVICE_HOST is not a host: {host}")))?;

        let ca_file = directory.join("ca.crt");
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            CertificateDer::pem_slice_iter(read(&ca_file)?.as_bytes()).map_while(Result::ok),
        );
        if roots.is_empty() {
            return Err(Failure::usage(format!("{} has no certificate", ca_file.display())));
        }
        let tls = common::tls::client_builder().with_root_certificates(roots).with_no_client_auth();
        Ok(Self { context, tls: Arc::new(tls).into(), host, address, token_file: directory.join("token"), namespace })
    }

    pub(super) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The object at `path` in the core group, if it exists.
    pub(super) async fn find(&self, path: &str) -> Result<Option<Value>, Failure> {
        let reply = self.send(Method::GET, CORE, path, None).await?;
        (reply.status != StatusCode::NOT_FOUND).then(|| reply.into_body()).transpose()
    }

    pub(super) async fn list(&self, group: &str, resource: &str, selector: &str) -> Result<Vec<Value>, Failure> {
        let path = format!("{resource}?labelSelector={selector}");
        let mut body = self.send(Method::GET, group, &path, None).await?.into_body()?;
        match body.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => Ok(items),
            _ => Err(Failure::of(ErrorCode::Process, format!("the Kubernetes API sent no list of {resource}"))),
        }
    }

    pub(super) async fn send(
        &self,
        method: Method,
        group: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Reply, Failure> {
        let clock = &self.context.seams.clock;
        let started = clock.now();
        let mut reported = String::new();
        // For an eviction, 429 is the answer of the disruption budget.
        let is_throttled = |status| status == StatusCode::TOO_MANY_REQUESTS && !path.ends_with("/eviction");
        loop {
            let request = Request::builder()
                .method(&method)
                .uri(format!("{group}/namespaces/{}/{path}", self.namespace))
                .header(HOST, &self.address)
                .header(AUTHORIZATION, format!("Bearer {}", read(&self.token_file)?))
                .header(USER_AGENT, concat!("dbfs/", env!("CARGO_PKG_VERSION")))
                .header(ACCEPT, "application/json")
                .header(CONTENT_TYPE, "application/json")
                .body(Full::from(body.map(Value::to_string).unwrap_or_default()))
                .map_err(|error| Failure::usage(format!("cannot request {path}: {error}")))?;
            let reason = match clock.timeout(REQUEST_TIME_MAX, Box::pin(self.exchange(request))).await {
                Some(Ok(reply)) if !reply.status.is_server_error() && !is_throttled(reply.status) => return Ok(reply),
                Some(Ok(reply)) => format!("{}: {}", reply.status, text(&reply.body, "/message")),
                Some(Err(error)) => common::error::chain(&*error),
                None => format!("no reply in {REQUEST_TIME_MAX:?}"),
            };
            let message = format!("a request to the Kubernetes API at {} failed: {reason}", self.address);
            if clock.now().since(started) >= OUTAGE_TIME_MAX {
                return Err(Failure::new(Exit::Unavailable, ErrorCode::Unreachable, message)
                    .hint("check that no network policy blocks this pod"));
            }
            if message != reported {
                self.context.console.warn(&message);
                reported = message;
            }
            clock.sleep(RETRY_PAUSE).await;
        }
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Reply, Cause> {
        let stream = self.context.seams.network.connect(&self.address).await?;
        let stream = self.tls.connect(self.host.clone(), stream).await?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        task::spawn(connection);
        let response = sender.send_request(request).await?;
        let status = response.status();
        let bytes = Limited::new(response.into_body(), REPLY_BYTES_MAX).collect().await?.to_bytes();
        let body = serde_json::from_slice::<Value>(&bytes);
        // The errors of a proxy need not be JSON.
        Ok(Reply { status, body: if status.is_success() { body? } else { body.unwrap_or_default() } })
    }
}

fn read(file: &Path) -> Result<String, Failure> {
    let content = text_file::read(file)?;
    Ok(content.trim().to_owned())
}

//! The metrics endpoint: `GET /metrics` in the Prometheus text format, `GET /targets`, and health probes.
//!
//! | path | answers 200 while | otherwise |
//! |---|---|---|
//! | `/livez`, `/healthz` | the process runs, whatever the state of its disks and its group | no reply: restart it |
//! | `/readyz` | the server has opened its data and serves requests | 503: send it no requests yet |
//! | `/quorumz` | its Raft group has a quorum | 503: check the other members; a restart of this one does not help |
//!
//! Invariant (P10): connections are limited in number and duration. Peers can only read metrics and probe results. Idle
//! connections are evicted before those with a response in progress. A flood therefore cannot block the probes, whose
//! failure would make a supervisor restart the process. The endpoint is plain HTTP, so it is disabled by default and
//! should be bound to a loopback or private address. Metrics can require a token, but probes never do. Series that name
//! a user are served only to peers that present the token or, if no token is configured, to root and the process's own
//! Unix user over loopback (P9). So are the names of stores, unless the operator has opened the port to a network.

use std::path::PathBuf;
use std::time::Duration;

use crate::metrics::{MetricTable, ProcessMetrics, label, register_process_usage};
use crate::readiness::Readiness;
use crate::redaction;
use crate::seams::Seams;
use crate::slots::{ConnectionCounts, ConnectionLimits, ConnectionSlot, ConnectionSlots};
use bytes::Bytes;
use common::local_peer;
use common::net::{Connection, Listen};
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use prometheus::proto::{LabelPair, MetricFamily};
use prometheus::{Registry, TextEncoder};
use serde::{Deserialize, Serialize};

const LIMITS: ConnectionLimits = ConnectionLimits {
    unauthenticated_max: 16,
    principals_max: 0,
    principal_share_percent: 0,
    members_max: 0,
    held_bytes_max: 0,
};
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The `metrics` section of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The `host:port` to bind. Empty disables the endpoint.
    pub listen: String,
    /// The bearer token required for `/metrics`. Empty allows anonymous access, but only root and the process's own
    /// Unix user then get the series that name users, over loopback.
    pub token: String,
    /// Whether the names of key-value stores are protected like those of users. On a loopback address, they always are.
    pub hide_stores: bool,
    /// A file for Prometheus's HTTP service discovery, which is served at `/targets`. Empty disables that path.
    pub targets_file: PathBuf,
}

/// Identifies the process. These labels are added to every series that does not set them itself.
#[derive(Clone, Debug)]
pub struct Owner {
    /// Its cluster, or `supernodes`.
    pub cluster: String,
    pub node: String,
}

/// Why the endpoint could not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot serve metrics on {address}")]
    Listen { address: String, source: std::io::Error },
    #[error("cannot register metrics")]
    Metrics(#[from] prometheus::Error),
}

/// Binds the endpoint and serves it in the background until shutdown. Does nothing if no address is configured.
pub async fn serve(config: &Config, owner: &Owner, seams: &Seams) -> Result<(), Error> {
    let Seams { metrics: registry, readiness, shutdown, .. } = seams;
    if config.listen.is_empty() {
        return Ok(());
    }
    let bound = seams.network.bind(&config.listen).await;
    let mut listener = bound.map_err(|source| Error::Listen { address: config.listen.clone(), source })?;
    // Probes must get through while the process refuses other connections, or a supervisor would restart it.
    listener.use_reserve();
    tracing::info!(address = listener.address(), "serving metrics");
    if let Some(warning) = common::text::Secret::of(&config.token).warning("metrics.token") {
        tracing::warn!("{warning}");
    }
    let token = (!config.token.is_empty()).then(|| blake3::hash(config.token.as_bytes()));
    let (shown, clock) = (readiness.clone(), seams.clock.clone());
    let read = move |metrics: &ProcessMetrics| {
        metrics.build.set([env!("CARGO_PKG_VERSION")], 1.0);
        metrics.time.set([], clock.wall().as_millis() as f64 / 1000.0);
        metrics.ready.set([], f64::from(u8::from(shown.is_ready())));
        metrics.quorum.set([], f64::from(u8::from(shown.has_quorum())));
    };
    ProcessMetrics::read_with(registry, &[], read)?;
    register_process_usage(registry)?;
    let labels = vec![label("cluster", &owner.cluster), label("node", &owner.node)];
    let targets_file = config.targets_file.clone();
    let hides_stores = config.hide_stores || common::address::is_loopback(&config.listen);
    let sources =
        Sources { registry: registry.clone(), readiness: readiness.clone(), token, hides_stores, labels, targets_file };
    task::spawn(accept(listener, sources, seams.clock.clone(), shutdown.clone()));
    Ok(())
}

/// The data that the endpoint serves.
#[derive(Clone, Default)]
struct Sources {
    registry: Registry,
    readiness: Readiness,
    /// The digest of the token required for `/metrics`.
    token: Option<blake3::Hash>,
    hides_stores: bool,
    /// The `cluster` and `node` labels of the process.
    labels: Vec<LabelPair>,
    targets_file: PathBuf,
}

async fn accept(mut listener: Box<dyn Listen>, sources: Sources, clock: Clock, shutdown: Shutdown) {
    let slots = ConnectionSlots::new("metrics", LIMITS, ConnectionCounts::default(), clock.clone());
    while let Some((connection, slot)) = slots.accept(listener.as_mut(), &shutdown).await {
        let (clock, sources) = (clock.clone(), sources.clone());
        task::spawn(async move {
            // A connection that is slow or sends no valid HTTP is dropped.
            let answering = clock.timeout(CONNECTION_TIMEOUT, answer_one(connection, sources, &slot));
            let _ = slot.end().guard(answering).await;
        });
    }
}

/// Answers one request and closes the connection.
async fn answer_one(connection: Connection, sources: Sources, slot: &ConnectionSlot) -> hyper::Result<()> {
    let local_user = local_peer::user_id(&connection);
    let service = service_fn(|request| {
        slot.busy_while(|| true);
        std::future::ready(answer(&request, local_user, &sources))
    });
    let mut server = hyper::server::conn::http1::Builder::new();
    server.keep_alive(false);
    server.serve_connection(TokioIo::new(connection), service).await
}

fn may_read_metrics<B>(request: &Request<B>, token: Option<blake3::Hash>) -> bool {
    let header = request.headers().get(AUTHORIZATION).and_then(|header| header.to_str().ok());
    let shown = header.and_then(|text| text.strip_prefix("Bearer ")).unwrap_or_default();
    // Digests compare in constant time.
    token.is_none_or(|token| blake3::hash(shown.as_bytes()) == token)
}

/// These users can read the server's files anyway.
fn is_root_or_own_user(user_id: u32) -> bool {
    user_id == 0 || user_id == rustix::process::geteuid().as_raw()
}

/// `local_user` is the Unix user of a loopback peer.
fn answer<B>(
    request: &Request<B>,
    local_user: Option<u32>,
    sources: &Sources,
) -> hyper::http::Result<Response<Full<Bytes>>> {
    let (status, text) = match (request.method(), request.uri().path()) {
        (&Method::GET, "/metrics" | "/targets") if !may_read_metrics(request, sources.token) => {
            (StatusCode::UNAUTHORIZED, "send metrics.token as a bearer token\n".to_owned())
        }
        (&Method::GET, "/metrics") => {
            let mut families = gather_metrics(sources);
            if sources.token.is_none() && !local_user.is_some_and(is_root_or_own_user) {
                redaction::drop_users(&mut families);
                if sources.hides_stores {
                    redaction::hide_stores(&mut families);
                }
            }
            match TextEncoder::new().encode_to_string(&families) {
                Ok(text) => (StatusCode::OK, text),
                Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
            }
        }
        (&Method::GET, "/targets") => match std::fs::read_to_string(&sources.targets_file) {
            Ok(text) => return Response::builder().header(CONTENT_TYPE, "application/json").body(text.into()),
            Err(_) => (StatusCode::NOT_FOUND, "this server has no list of targets\n".to_owned()),
        },
        (&Method::GET | &Method::HEAD, "/livez" | "/healthz") => (StatusCode::OK, "ok\n".to_owned()),
        (&Method::GET | &Method::HEAD, "/readyz") => probe(sources.readiness.is_ready(), "the process is not ready\n"),
        (&Method::GET | &Method::HEAD, "/quorumz") => {
            probe(sources.readiness.has_quorum(), "the Raft group of the process has no quorum\n")
        }
        _ => (StatusCode::NOT_FOUND, "not found: use /metrics, /livez, /readyz or /quorumz\n".to_owned()),
    };
    let response = Response::builder().status(status).header(CONTENT_TYPE, "text/plain; version=0.0.4");
    response.body(Full::new(text.into()))
}

fn probe(holds: bool, otherwise: &str) -> (StatusCode, String) {
    if holds { (StatusCode::OK, "ok\n".to_owned()) } else { (StatusCode::SERVICE_UNAVAILABLE, otherwise.to_owned()) }
}

/// Gathers the metrics, and adds the process's labels to each series that lacks them.
fn gather_metrics(sources: &Sources) -> Vec<MetricFamily> {
    let mut families = sources.registry.gather();
    for series in families.iter_mut().flat_map(MetricFamily::mut_metric) {
        let mut labels = series.take_label();
        let missing = |own: &&LabelPair| !labels.iter().any(|label| label.name() == own.name());
        let missing: Vec<LabelPair> = sources.labels.iter().filter(missing).cloned().collect();
        labels.extend(missing);
        series.set_label(labels);
    }
    families
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use http_body_util::BodyExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    fn seams() -> Seams {
        Seams {
            clock: Clock::real(),
            random: common::random::Random::seeded(1),
            network: common::net::Network::tcp(None),
            shutdown: Shutdown::new(),
            metrics: Registry::new(),
            readiness: Readiness::default(),
            reload: common::reload::Reload::default(),
            keys: None,
        }
    }

    async fn get(address: &str, path: &str) -> String {
        let mut stream = seams().network.connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    }

    #[tokio::test]
    async fn metrics_and_probes_are_served_over_http() {
        let seams = seams();
        let listener = seams.network.bind("127.0.0.1:0").await.unwrap();
        let address = listener.address();
        let sources = Sources { labels: vec![label("node", "a")], ..Sources::default() };
        let Sources { registry, readiness, .. } = sources.clone();
        task::spawn(accept(listener, sources, seams.clock.clone(), Shutdown::new()));
        let mut silent = Vec::new();
        for _ in 0..2 * LIMITS.unauthenticated_max {
            silent.push(seams.network.connect(&address).await.unwrap());
        }
        let counter = prometheus::IntCounter::new("dbfs_test_total", "A test.").unwrap();
        registry.register(Box::new(counter.clone())).unwrap();
        register_process_usage(&registry).unwrap();
        counter.inc();
        let numbers = get(&address, "/metrics").await;
        assert!(
            numbers.contains("dbfs_test_total{node=\"a\"} 1") && numbers.contains("process_cpu_seconds_total"),
            "{numbers}"
        );
        // Each probe has its own condition: the process is alive at once, is ready once it serves, and reports a quorum
        // once its group has one.
        let answers = async || {
            let mut codes = Vec::new();
            for path in ["/livez", "/healthz", "/readyz", "/quorumz"] {
                let answer = get(&address, path).await;
                codes.push(answer.split(' ').nth(1).unwrap().parse::<u16>().unwrap());
            }
            codes
        };
        assert_eq!(answers().await, [200, 200, 503, 503]);
        let quorum = Arc::new(std::sync::atomic::AtomicBool::new(true));
        let asked = Arc::clone(&quorum);
        readiness.set_quorum(move || asked.load(std::sync::atomic::Ordering::Relaxed));
        readiness.set_ready(true);
        assert_eq!(answers().await, [200, 200, 200, 200]);
        quorum.store(false, std::sync::atomic::Ordering::Relaxed);
        assert_eq!(answers().await, [200, 200, 200, 503]);
        assert!(get(&address, "/secret").await.starts_with("HTTP/1.1 404"));
        let taken = Config { listen: address, ..Config::default() };
        let owner = Owner { cluster: "alpha".to_owned(), node: "a".to_owned() };
        let failure = serve(&taken, &owner, &seams).await.unwrap_err();
        assert!(matches!(failure, Error::Listen { .. }), "{failure}");
    }

    #[test]
    fn metrics_can_require_a_token_and_probes_do_not() {
        let token = Some(blake3::hash(b"sesame"));
        let sources = Sources { token, ..Sources::default() };
        let ask = |path: &str, authorization: &str| {
            let request = Request::get(path).header("authorization", authorization).body(()).unwrap();
            answer(&request, Some(0), &sources).unwrap().status().as_u16()
        };
        assert_eq!(ask("/metrics", "Bearer sesame"), 200);
        for wrong in ["", "sesame", "Bearer ", "Bearer sesam", "Bearer sesame2"] {
            assert_eq!(ask("/metrics", wrong), 401, "{wrong}");
        }
        assert_eq!([ask("/targets", ""), ask("/targets", "Bearer sesame")], [401, 404]);
        assert_eq!(ask("/livez", ""), 200);
    }

    #[tokio::test]
    async fn names_of_users_and_stores_need_the_token_or_the_own_unix_user() {
        let registry = Registry::new();
        for (name, label, value) in [
            ("dbfs_private", "user", "ada"),
            ("dbfs_bucket", "bucket", "ada"),
            ("dbfs_store", "store", "ada"),
            ("dbfs_public", "kind", "user"),
        ] {
            let gauge = prometheus::IntGaugeVec::new(prometheus::Opts::new(name, "A test."), &[label]).unwrap();
            gauge.with_label_values(&[value]).set(1);
            registry.register(Box::new(gauge)).unwrap();
        }
        let shows_user = async |peer, token| {
            let sources = Sources { registry: registry.clone(), token, hides_stores: true, ..Sources::default() };
            let request = Request::get("/metrics").header("authorization", "Bearer sesame").body(()).unwrap();
            let body = answer(&request, peer, &sources).unwrap().collect().await.unwrap().to_bytes();
            let text = String::from_utf8_lossy(&body);
            assert!(text.contains("dbfs_public{"), "{text}");
            text.contains("\"ada\"")
        };
        let own = rustix::process::geteuid().as_raw();
        for peer in [Some(0), Some(own)] {
            assert!(shows_user(peer, None).await, "{peer:?}");
        }
        for peer in [Some(own + 1), None] {
            assert!(!shows_user(peer, None).await, "{peer:?}");
            assert!(shows_user(peer, Some(blake3::hash(b"sesame"))).await, "{peer:?}");
        }
    }
}

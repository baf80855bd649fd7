//! The HTTP step of the demonstration: logs in at the gateway, uploads a file and reads it back.

use bytes::Bytes;
use cli::output::failure::Failure;
use client::Client;
use common::task;
use common::units::ByteCount;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};

use super::environment::{DemoEnvironment, demo_failure, expect};
use super::sample_files;

const FILE: &str = "/admin/web.bin";
const SIZE: ByteCount = ByteCount::mib(8);

type Cause = Box<dyn std::error::Error + Send + Sync>;

pub(super) async fn round_trip(demo: &DemoEnvironment, client: &Client) -> Result<(), Failure> {
    let read =
        |path: &std::path::Path| std::fs::read(path).map_err(|error| Failure::local("cannot read", path, &error));
    let source = demo.scratch_path("web.bin");
    let digest = sample_files::generate(&source, SIZE, 3)?;
    let content = Bytes::from(read(&source)?);

    let password = read(&demo.home.password_file())?;
    let credentials = json!({ "user": "admin", "password": String::from_utf8_lossy(&password).trim() });
    let login = Request::post("/api/v1/session").header(CONTENT_TYPE, "application/json");
    let session = send(demo, login, credentials.to_string().into()).await?;
    let session: Value = serde_json::from_slice(&session).unwrap_or_default();
    let bearer = format!("Bearer {}", session.get("token").and_then(Value::as_str).unwrap_or_default());

    let route = format!("/api/v1/files{FILE}");
    send(demo, Request::put(&route).header(AUTHORIZATION, &bearer), content.clone()).await?;
    let copy = send(demo, Request::get(&route).header(AUTHORIZATION, &bearer), Bytes::new()).await?;
    let is_intact = copy == content && client.stat(&FILE.parse()?).await?.digest() == Some(digest);
    expect(is_intact, || format!("{FILE} differs from its source"))?;
    demo.print_result(&format!("{SIZE} stored and read back intact over HTTP"))
}

/// Sends a request that must succeed, prints it with its status, and returns the body of the response.
async fn send(demo: &DemoEnvironment, request: Builder, body: Bytes) -> Result<Bytes, Failure> {
    let exchange = async {
        let gateway = demo.plan.gateways().first().ok_or("there is no gateway")?;
        let request = request.header(HOST, gateway.address()).body(Full::new(body))?;
        let shown = format!("{} {}{}", request.method(), gateway.web, request.uri());
        let stream = demo.context.seams.network.connect(gateway.address()).await?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        task::spawn(connection);
        let response = sender.send_request(request).await?;
        Ok::<_, Cause>((shown, response.status(), response.collect().await?.to_bytes()))
    };
    let (shown, status, body) =
        exchange.await.map_err(|error| demo_failure(format!("an HTTP request failed: {error}")))?;
    expect(status.is_success(), || format!("{shown}: {status}: {}", String::from_utf8_lossy(&body)))?;
    demo.print_result(&format!("{shown}: {status}"))?;
    Ok(body)
}

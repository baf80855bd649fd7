//! What a gateway does after SIGTERM.

use std::io::{Read, Write};
use std::net::TcpStream;

use dbfs_tests::{is_ready, signal, until};

use super::web::Reply;
use super::{MIB, Site, content};

const GATEWAY: &str = "gateway-1";
const LENGTH: usize = 9 * MIB;

/// Sends the first byte of an upload, and then SIGTERM.
fn terminate_during_upload(site: &mut Site, name: &str) -> TcpStream {
    let mut upload = site.web.with("content-length", LENGTH).begin("PUT", &format!("/api/v1/files/admin/{name}"));
    upload.write_all(&content(LENGTH)[..1]).unwrap();
    until("the upload", || site.installation.metric(GATEWAY, "dbfs_gateway_memory_reserved_bytes") > 0.0);
    terminate(site);
    until("readiness to fail", || site.installation.probe(GATEWAY, "/readyz") == 503);
    upload
}

fn terminate(site: &mut Site) {
    signal(site.installation.process(GATEWAY).pid.unwrap(), "TERM");
}

/// Waits until the gateway has exited, and starts it with other times.
fn restart(site: &mut Site, delay: &str, grace: &str) {
    let gateway = site.installation.process(GATEWAY);
    until("the gateway to exit", || gateway.has_exited());
    let times = [("DELAY", delay), ("GRACE", grace)];
    gateway.start(&times.map(|(key, value)| (format!("DBFS__GATEWAY__SHUTDOWN__{key}"), value.to_owned())));
    until("the gateway to be ready", || is_ready(&gateway.metrics));
}

#[test]
fn sigterm_fails_readiness_and_lets_transfers_finish() {
    let mut site = Site::start(1, &[("DBFS__GATEWAY__SHUTDOWN__DELAY", "1h")]);
    // The idle gateway does not wait for its delay.
    terminate(&mut site);
    restart(&mut site, "1h", "1h");

    // During the delay it serves new requests. A second signal ends it.
    let _upload = terminate_during_upload(&mut site, "cut");
    site.web.get("/readyz").expect(503);
    let reply = site.web.with("connection", "keep-alive").send("PUT", "/api/v1/files/admin/late", "x").expect(201);
    assert_eq!(reply.header("connection"), "close");
    terminate(&mut site);
    restart(&mut site, "0s", "1h");

    // After the delay it closes its port and its idle connections, and finishes the transfer.
    let mut idle = site.web.with("connection", "keep-alive").begin("GET", "/healthz");
    idle.read_exact(&mut [0]).unwrap();
    let mut upload = terminate_during_upload(&mut site, "kept");
    idle.read_to_end(&mut Vec::new()).unwrap();
    until("the port to close", || TcpStream::connect(site.urls[0].trim_start_matches("http://")).is_err());
    assert_eq!(site.installation.probe(GATEWAY, "/livez"), 200);
    upload.write_all(&content(LENGTH)[1..]).unwrap();
    Reply::read(upload).expect(201);
    assert!(site.read_with_cli("/admin/kept") == content(LENGTH));
    restart(&mut site, "0s", "2s");

    // A transfer that outlasts the grace period is aborted.
    let open = |site: &Site| site.run("status --json").json()["uploads_open"].clone();
    let before = open(&site);
    let mut upload = site.web.with("content-length", LENGTH).begin("PUT", "/api/v1/files/admin/stalled");
    upload.write_all(b"x").unwrap();
    until("the upload to be open", || open(&site) != before);
    terminate(&mut site);
    until("the gateway to exit", || site.installation.process(GATEWAY).has_exited());
    until("the upload to be aborted", || open(&site) == before);
}

//! What a gateway reports while it is cut off, or while the supernodes have no quorum.

use std::process::{Command, Stdio};

use dbfs_tests::{Installation, Shape, signal, until};
use serde_json::json;

use super::Site;
use super::web::{Reply, Web};

#[test]
fn status_explains_the_loss_of_the_quorum() {
    let mut installation = Installation::start_with_gateways(Shape { supernodes: 3, clusters: 1, nodes: 1 }, 1, &[]);
    let web = Web::new(&installation.gateway_url(0));
    let credentials = json!({"user": "admin", "password": installation.admin_password()}).to_string();
    let session = web.send("POST", "/api/v1/session", credentials).expect(200).json();
    let admin = web.with("cookie", format!("dbfs_session={}", session["token"].as_str().unwrap()));
    let leader = installation.leader_of("names");
    let follower = ["supernode-1", "supernode-2"].into_iter().find(|name| *name != leader).unwrap();
    installation.process(&leader).kill();
    installation.process(follower).kill();

    let status = until("a status without a leader", || {
        let reply = admin.get("/api/v1/status");
        (reply.status == 200).then(|| reply.json()).filter(|status| status["names"]["leader"].is_null())
    });
    assert_eq!(status["health"], "unavailable");
    assert!(status["findings"][0]["fix"].as_str().unwrap().contains("start a majority"), "{status}");
    assert!(status["supernodes"].as_array().unwrap().iter().all(|node| node["state"] != "live"), "{status}");
    web.get("/api/v1/status").expect(401);
}

#[test]
fn new_leader_lists_a_silent_gateway_but_not_one_that_shut_down() {
    let mut installation = Installation::start_with_gateways(Shape { supernodes: 3, clusters: 1, nodes: 1 }, 2, &[]);
    let heartbeats = |installation: &Installation| {
        let names = ["supernode-1", "supernode-2", "supernode-3"];
        names.map(|name| installation.metric_with(name, "dbfs_requests_total", "GatewayHeartbeat"))
    };
    let wait_for_broadcasts = |installation: &Installation| {
        let before = heartbeats(installation);
        until("broadcasts", || heartbeats(installation).iter().zip(before).all(|(now, before)| *now >= before + 2.0));
    };
    wait_for_broadcasts(&installation);
    installation.terminate("gateway-2");
    wait_for_broadcasts(&installation);
    let leader = installation.leader_of("names");
    installation.process("gateway-1").kill();
    installation.process(&leader).kill();

    let status = installation.wait_for_status("a silent gateway", |it| it["gateways"][0]["state"] == "silent");
    assert_eq!(status["gateways"].as_array().unwrap().len(), 1, "{status}");
    assert!(status["problems"].to_string().contains("gateway gateway-1 has sent no heartbeat"), "{status}");
}

#[test]
fn cut_off_gateway_is_unready_and_answers_stalled_uploads_with_503() {
    let mut site = Site::start(1, &[("DBFS__GATEWAY__LIMITS__STALL_TIMEOUT", "20s")]);
    // The bodies never arrive, as if the gateway's machine had lost its network.
    let sender = site.web.with("content-length", 100_000);
    let uploads = ["/api/v1/files/admin/rest", "/dav/admin/dav"].map(|target| sender.begin("PUT", target));
    let key = ["access_key_id", "secret_access_key"].map(|field| site.key[field].as_str().unwrap()).join(":");
    let s3 = Command::new("curl")
        .args(["--silent", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &key])
        .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--header", "content-length: 100000"])
        .args(["--request", "PUT", "--data", "x", &format!("{}/admin/s3", site.installation.s3_url(0))])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    until("the uploads", || site.installation.metric("gateway-1", "dbfs_gateway_memory_reserved_bytes") >= 300_000.0);
    let supernode = site.installation.process("supernode-1").pid.unwrap();
    let probes = || {
        let [ready, quorum] = ["/readyz", "/quorumz"].map(|path| site.installation.probe("gateway-1", path));
        [site.web.get("/readyz").status, ready, quorum]
    };

    signal(supernode, "STOP");
    let answer = String::from_utf8(s3.wait_with_output().unwrap().stdout).unwrap();
    assert!(answer.contains("<Code>ServiceUnavailable</Code>"), "{answer}");
    for upload in uploads {
        assert_eq!(Reply::read(upload).expect(503).header("retry-after"), "2");
    }
    until("the probes to fail", || probes() == [503; 3]);
    assert_eq!(site.installation.probe("gateway-1", "/livez"), 200);
    site.web.get("/healthz").expect(200);

    signal(supernode, "CONT");
    until("the probes to pass", || probes() == [200; 3]);
    until("an upload", || site.web.send("PUT", "/api/v1/files/admin/rest", "x").status == 201);
}

//! What a gateway reports while the supernodes have no quorum.

use dbfs_tests::{Installation, Shape, until};
use serde_json::json;

use super::web::Web;

#[test]
fn status_explains_the_loss_of_the_quorum() {
    let mut installation = Installation::start_with_gateways(Shape { supernodes: 3, clusters: 1, nodes: 1 }, 1, &[]);
    let web = Web::new(&installation.gateway_url(0));
    let password = std::fs::read_to_string(installation.data().join("admin.password")).unwrap();
    let credentials = json!({"user": "admin", "password": password.trim()}).to_string();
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

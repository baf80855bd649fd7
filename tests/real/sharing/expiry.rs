//! Credentials expire while the supernodes are down.

use std::time::Duration;

use client::access::KeyCredentials;
use common::time::Clock;
use dbfs_tests::{Installation, Shape, eventually, until};

use super::actor::Actor;
use crate::clients::connect;
use crate::gateway::web::Web;

/// Longer than the cluster time that an election adds.
const LIFETIME: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn keys_links_and_logins_expire_during_an_outage() {
    let settings = [("DBFS__SUPERNODE__TIMINGS__TOKEN_LIFETIME", "20s")];
    let mut installation = Installation::start_with_gateways(Shape::SMALLEST, 1, &settings);
    let admin = Actor::admin(&installation);
    let lasting = admin.create_key("--expires 1h");
    let with_password = connect(&installation).await;
    let with_key = connect(&installation).await;
    let key = admin.create_key("--expires 20s");
    with_key.login_with_key(KeyCredentials::new(&key.id, key.secret.clone())).await.unwrap();
    let url = admin.ok("share /admin --expires 20s");
    let link = format!("{}?info=true", &url[url.find("/s/").unwrap()..].trim());

    let supernode = installation.processes[0].name.clone();
    installation.process(&supernode).kill();
    Clock::real().sleep(LIFETIME).await;
    installation.restart(&supernode, &[]);
    until("the supernode to serve", || installation.try_run(["whoami"]));

    let web = Web::new(&installation.gateway_url(0));
    let status = eventually("the gateway to answer", async || Some(web.get(&link).status).filter(|it| *it < 500)).await;
    let listed = admin.rows("key list");
    let accepted = [
        ("the link", status == 200),
        ("the key", key.script.command("whoami").output().unwrap().status.success()),
        ("the key's token", with_key.users().whoami().await.is_ok()),
        ("the password's token", with_password.users().whoami().await.is_ok()),
        ("the list of keys", listed[1]["expires_in_millis"] != 0),
        ("the list of links", !admin.rows("share list").is_empty()),
    ];
    assert!(accepted.iter().all(|(_, is_accepted)| !is_accepted), "{accepted:?}");
    assert!(listed[0]["expires_in_millis"].as_u64().unwrap() <= 3_580_000);
    lasting.script.ok("list /admin");
}

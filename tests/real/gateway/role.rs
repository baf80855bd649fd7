//! What a gateway certificate permits: registering, and forwarding the addresses of users. The tests act as the
//! gateway, through the client library.

use std::net::IpAddr;
use std::time::Duration;

use client::download::{DownloadOptions, Sink};
use client::gateway::{GatewayLink, GatewayReport};
use client::upload::{Source, UploadOptions};
use client::{ErrorCode, Settings};
use common::error::Kind;
use common::tls::Role;
use dbfs_tests::{Installation, Shape, eventually, until};
use serde_json::json;

use crate::rights::callers::Caller;
use crate::rights::calls::PASSWORD;
use crate::sharing::actor::Actor;

/// Issues and renews an identity with `dbfs cert`.
fn gateway(installation: &Installation) -> Caller {
    let (ca, own) = (installation.data().join("ca"), installation.scratch().join("gateway"));
    let (ca, directory) = (ca.to_str().unwrap(), own.to_str().unwrap());
    installation.run(["cert", "issue", "--ca-dir", ca, "--gateway", "--host", "127.0.0.1", directory]).ok();
    installation.run(["cert", "renew", "--ca-dir", ca, "--new-key", directory]).ok();
    Caller::with_identity("a gateway", &[], &own)
}

fn link(caller: Caller, supernode: &str) -> GatewayLink {
    let mut settings = Settings::new(vec![supernode.to_owned()], "");
    // If the supernodes throttle a login, the client must give up instead of waiting until the delay is over.
    settings.limits.patient_give_up_after = Duration::from_secs(10);
    GatewayLink::new(settings, caller.control.into(), "").unwrap()
}

fn address(host: u8) -> IpAddr {
    [127, 0, 0, host].into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn forwarded_address_counts_only_from_a_gateway() {
    let installation = Installation::start(Shape::SMALLEST);
    let (admin, supernode) = (Actor::admin(&installation), &installation.processes[0].control);
    for user in ["ann", "bob"] {
        admin.add_user(&installation, user);
    }
    let gateway = gateway(&installation);
    let callers = [
        (gateway.clone(), "127.0.0.7"),
        (Caller::client(&installation, "a client", &[]), "127.0.0.1"),
        (Caller::process(&installation, "a node", &[], &Role::Chunkserver("alpha".to_owned())), "127.0.0.1"),
    ];
    for (caller, expected) in callers {
        let (name, client) = (caller.name, link(caller, supernode).client(None, address(7)));
        client.login("ann", PASSWORD).await.unwrap();
        let record = until("the login's record", || {
            admin.rows("audit").into_iter().find(|record| record["request_id"] == client.connection().trace_id())
        });
        assert_eq!(record["address"], expected, "{name}");
    }

    let link = link(gateway, supernode);
    let [ann, bob, guesser] = [7, 8, 8].map(|host| link.client(None, address(host)));
    eventually("a delayed login", async || {
        guesser.login("ann", "wrong").await.map(drop).unwrap_err().code() == ErrorCode::LoginDelayed.as_str()
    })
    .await;
    // The delay affects neither the account at its usual address, nor another account at the guesser's address.
    let token = ann.login("ann", PASSWORD).await.unwrap().token;
    bob.login("bob", PASSWORD).await.unwrap();
    assert_eq!(guesser.users().whoami().await.unwrap_err().kind(), Kind::Denied);
    assert_ne!(ann.connection().trace_id(), bob.connection().trace_id());

    let path = "/ann/file".parse().unwrap();
    ann.upload(Source::bytes(vec![7; 300_000]), &path, UploadOptions::default()).await.unwrap();
    let copy = installation.scratch().join("copy");
    let refused = bob.download(&path, Sink::discard(), DownloadOptions::default()).await;
    assert_eq!(refused.unwrap_err().kind(), Kind::NotFound);
    link.client(Some(token), address(9)).download(&path, Sink::file(&copy), DownloadOptions::default()).await.unwrap();
    assert_eq!(std::fs::read(copy).unwrap(), vec![7; 300_000]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "soak"]
async fn status_follows_a_gateway_through_failover_silence_and_stop() {
    let mut installation = Installation::start(Shape { supernodes: 3, clusters: 1, nodes: 1 });
    let admin = Actor::admin(&installation);
    let ann = admin.add_user(&installation, "ann");
    let leader = installation.leader_of("names");
    let link = link(gateway(&installation), &installation.process(&leader).control);
    let client = link.client(None, address(7));
    client.login("ann", PASSWORD).await.unwrap();
    let mut report = GatewayReport::default();
    (report.name, report.url, report.sent_bytes) = ("web".to_owned(), "https://localhost".to_owned(), 42);
    for (actor, sent_bytes) in [(&admin, 42), (&ann, 0)] {
        let shown = eventually("a live gateway", async || {
            link.heartbeat(&report).await.ok()?;
            Some(actor.rows("status")[0]["gateways"][0].clone()).filter(|gateway| gateway["state"] == "live")
        })
        .await;
        assert_eq!((&shown["name"], &shown["sent_bytes"]), (&json!("web"), &json!(sent_bytes)));
    }

    // Kill the only supernode that `link` was configured with.
    installation.process(&leader).kill();
    let url = eventually("the gateway to register with the new leader", async || {
        link.heartbeat(&report).await.ok()?;
        client.connection().gateway_url().await.ok()?
    })
    .await;
    assert_eq!(url, report.url);

    eventually("a silent gateway", async || {
        let text = installation.try_run(["status"])?.out;
        // This gateway does not broadcast, so another leader would not know it: register again if necessary.
        if !text.contains(&report.url) {
            link.heartbeat(&report).await.ok()?;
        }
        let silent = installation.metric_with(&installation.leader_of("names"), "dbfs_gateways", "silent");
        (text.contains("gateway web has sent no heartbeat") && silent > 0.0).then_some(())
    })
    .await;
    assert_eq!(client.connection().gateway_url().await.unwrap(), None);

    report.stopping = true;
    eventually("the last heartbeat", async || link.heartbeat(&report).await).await;
    assert_eq!(admin.rows("status")[0]["gateways"], json!([]));
}

//! Tests that a client leaves a broken link without waiting for a deadline, and returns to it when it heals (P16).

use std::sync::atomic::Ordering;
use std::time::Duration;

use client::Client;
use client::download::{DownloadOptions, Sink};
use common::time::Clock;
use dbfs_tests::{Firewall, eventually};

use crate::fake::Fake;
use crate::{content, path, store};

async fn client_behind(fake: &Fake, firewall: &Firewall) -> Client {
    let mut settings = fake.settings();
    settings.limits.data_stall_timeout = Duration::from_secs(3600);
    settings.seams.network = firewall.network(settings.seams.network);
    fake.client_with(settings).await
}

/// Uploads one small chunk. Its primary is the first node that the client does not avoid.
async fn upload(client: &Client, to: &str) {
    let bytes = content(40_000, 1);
    Clock::real().timeout(Duration::from_secs(60), store(client, to, &bytes)).await.expect("the upload to end");
}

#[tokio::test]
async fn upload_of_a_single_copy_leaves_a_silent_pipeline_and_returns_to_its_node() {
    let fake = Fake::start(1, 3).await;
    fake.world.state().copies = 1;
    let firewall = Firewall::default();
    let client = client_behind(&fake, &firewall).await;
    let puts = || fake.nodes[0].puts.load(Ordering::SeqCst);
    upload(&client, "/me/f").await;
    firewall.block(&fake.nodes[0].address);
    upload(&client, "/me/f").await;
    assert_eq!(puts(), 1);
    firewall.open();
    eventually("the node is used again", async || {
        upload(&client, "/me/f").await;
        puts() > 1
    })
    .await;
}

#[tokio::test]
async fn link_that_a_read_found_broken_is_avoided_until_it_heals() {
    let fake = Fake::start(1, 3).await;
    let firewall = Firewall::default();
    let client = client_behind(&fake, &firewall).await;
    let read = async || client.download(&path("/me/f"), Sink::discard(), DownloadOptions::default()).await.unwrap();
    upload(&client, "/me/f").await;
    read().await;
    // The fake plans node 1 as the primary, so uploads never notice a broken link to node 2.
    firewall.block(&fake.nodes[1].address);
    let is_avoided = async || {
        upload(&client, "/me/f").await;
        read().await;
        let state = fake.world.state();
        let asked = state.plan_requests.iter().flat_map(|request| &request.chunks).next_back().unwrap();
        asked.avoid_primaries.contains(&2)
    };
    eventually("the node is avoided", async || is_avoided().await).await;
    firewall.open();
    eventually("the node is no longer avoided", async || !is_avoided().await).await;
}

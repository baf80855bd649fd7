//! Every request with an idempotency key applies once, and its retries get the first reply (P4).

mod coverage;
mod rows;
mod table;

use common::error::Kind;
use common::units::ByteCount;
use dbfs_supernode::Config;
use dbfs_tests::eventually;
use proto::names::v1 as names;

use crate::groups::ThreeSupernodes;
use crate::support::Supernode;
use table::{Needs, Table};

/// Stops a supernode. Returns its configuration with a reserve that no disk can keep.
async fn stop_with_a_full_disk(three: &mut ThreeSupernodes, at: usize) -> Config {
    let stopped = three.supernodes.remove(at);
    let mut config = three.installation.config(&format!("s{}", at + 1));
    config.listen.clone_from(&stopped.address);
    config.voters = 3;
    config.limits.disk_reserve_bytes = ByteCount::new(1 << 60);
    stopped.stop().await;
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn every_keyed_request_gets_its_first_reply_again() {
    let mut three = ThreeSupernodes::start().await;
    let mut table = Table::new(&three).await;
    Box::pin(rows::send_all(&mut table)).await;
    coverage::check(&table.paths());
    table.retry_all("after later changes", Needs::Space).await;

    let leader = three.leader().await;
    let config = stop_with_a_full_disk(&mut three, leader).await;
    table.retry_all("at the next leader", Needs::Space).await;

    // Only a full majority refuses changes.
    three.supernodes.insert(leader, Supernode::start(config).await);
    let second = (leader + 1) % 3;
    let config = stop_with_a_full_disk(&mut three, second).await;
    three.supernodes.insert(second, Supernode::start(config).await);
    eventually("a full disk", async || {
        let request = names::MakeDirectoryRequest { path: "/root/probe".into(), ..Default::default() };
        table.root.send(&request, None).await.is_err_and(|error| error.kind == Kind::Full)
    })
    .await;
    table.retry_all("on a full disk", Needs::Login).await;

    table.as_root(names::SetUserEnabledRequest { user: "ops".into(), enabled: false }).await;
    table.retry_all("after the login has ended", Needs::Token).await;
    three.stop().await;
}

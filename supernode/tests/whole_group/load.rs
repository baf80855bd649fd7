//! The load that a supernode counts, and the calls that ask for it.

use dbfs_tests::eventually;
use futures::future::join_all;
use proto::load::v1::load_client::LoadClient;
use proto::load::v1::{GetLoadReply, GetLoadRequest, Grouping};
use proto::names::v1::names_client::NamesClient;
use tonic::transport::Channel;

use crate::support::{Client, Installation, Outcome, ROOT_PASSWORD, Supernode, opened};

async fn get_load(channel: &Channel, caller: &Client, by: Grouping) -> Outcome<GetLoadReply> {
    let request = GetLoadRequest { by: by.into(), limit: 10, ..GetLoadRequest::default() };
    opened(LoadClient::new(channel.clone()).get_load(caller.request(request)).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_wait_for_a_survey_take_no_permits_of_other_requests() {
    let installation = Installation::new();
    let mut config = installation.config("s1");
    config.limits.requests_in_flight_max = 4;
    let supernode = Supernode::start(config).await;
    let root = Client::new(&installation, &supernode.address).login("root", ROOT_PASSWORD).await;
    let channel = installation.channel(&supernode.address);
    // With 4 permits, these calls would need 16 surveys, and time out in the queue.
    for outcome in join_all((0..64).map(|_| get_load(&channel, &root, Grouping::User))).await {
        outcome.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn call_of_a_node_with_a_users_token_does_not_count() {
    let installation = Installation::new();
    let supernode = Supernode::start(installation.config("s1")).await;
    let root = Client::new(&installation, &supernode.address).login("root", ROOT_PASSWORD).await;
    let ada = root.with_user("ada").await;
    let mut bob_at_node = root.with_user("bob").await;
    let identity = installation.node_identity("alpha", "a1");
    bob_at_node.names = NamesClient::new(installation.node_channel(&supernode.address, &identity));
    let channel = installation.channel(&supernode.address);
    let buckets = eventually("the load of ada", async || {
        ada.stat_path("/ada").await.unwrap();
        bob_at_node.stat_path("/bob").await.unwrap();
        let rows = get_load(&channel, &root, Grouping::Bucket).await.unwrap().rows;
        Some(Vec::from_iter(rows.into_iter().map(|row| row.bucket))).filter(|buckets| !buckets.is_empty())
    })
    .await;
    assert_eq!(buckets, ["ada"]);
}

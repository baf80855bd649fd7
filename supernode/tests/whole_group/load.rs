//! The load that a supernode counts, and the calls that ask for it.

use futures::future::join_all;
use proto::load::v1::load_client::LoadClient;
use proto::load::v1::{GetLoadReply, GetLoadRequest, Grouping};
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

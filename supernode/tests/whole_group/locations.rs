//! Tests the location of a client in the reply to `Hello`.

use dbfs_tests::eventually;
use proto::names::v1 as names;

use super::support::{Client, Cluster, hello, small};

async fn locate(client: &Client, host: &str) -> Option<names::ClientLocation> {
    client.hello(names::HelloRequest { host: host.to_owned(), ..hello() }).await.unwrap().location
}

#[tokio::test(flavor = "multi_thread")]
async fn later_cluster_locates_users_and_no_other_callers() {
    let (installation, supernode, root, _alpha) = small().await;
    let ada = root.with_user("ada").await;
    assert_eq!(locate(&ada, "node-7").await, None);

    let mut beta = Cluster::new(&installation, &supernode.address, "beta", 2);
    beta.status.site = "lyon".to_owned();
    beta.status.nodes[0].member.as_mut().unwrap().host = "node-7".to_owned();
    eventually("the machine to be in beta", async || {
        beta.beat().await;
        locate(&ada, "node-7").await.is_some_and(|found| found.cluster == "beta" && found.site == "lyon")
    })
    .await;
    let workstation = locate(&ada, "laptop").await.unwrap();
    assert!(workstation.site.is_empty() && workstation.probes.iter().any(|probe| probe.site == "lyon"));

    let without_login = Client::new(&installation, &supernode.address);
    let withheld = names::ClientLocation { needs_login: true, ..names::ClientLocation::default() };
    assert_eq!(locate(&without_login, "node-7").await, Some(withheld));
    supernode.stop().await;
}

//! Tests a bucket with synchronous replication while one of two sites has a majority of the supernodes.

use dbfs_tests::{eventually, own_ports};
use proto::buckets::v1::{BucketConfig, ConfigureBucketRequest};
use proto::names::v1 as names;

use crate::support::{Client, Cluster, Installation, Outcome, ROOT_PASSWORD, Supernode};

async fn put(client: &Client, file: &names::FilePut) -> Outcome<names::PutOutcome> {
    let mut reply =
        client.put_files(names::PutFilesRequest { files: vec![file.clone()], repeats_singly: false }).await?;
    Ok(reply.outcomes.remove(0))
}

#[tokio::test(flavor = "multi_thread")]
async fn synchronous_write_is_acknowledged_only_when_a_second_site_has_it() {
    let installation = Installation::new();
    let mut supernodes: Vec<Supernode> = Vec::new();
    let mut configs = Vec::new();
    for (name, site) in [("s1", "paris"), ("s2", "paris"), ("s3", "lyon")] {
        let mut config = installation.config(name);
        config.listen = format!("127.0.0.1:{}", own_ports(1));
        config.site = site.to_owned();
        config.voters = 3;
        config.found = supernodes.is_empty();
        config.join = supernodes.iter().map(|one| one.address.clone()).collect();
        supernodes.push(Supernode::start(config.clone()).await);
        configs.push(config);
    }
    let root = Client::new(&installation, &supernodes[0].address).login("root", ROOT_PASSWORD).await;
    eventually("three voters in their sites", async || {
        let members = root.status(names::StatusRequest {}).await.ok()?.names?.members;
        let mut sites = Vec::from_iter(members.iter().filter(|one| one.voter).map(|one| one.site.as_str()));
        sites.sort_unstable();
        (sites == ["lyon", "paris", "paris"]).then_some(())
    })
    .await;
    for (name, number) in [("alpha", 1), ("beta", 2)] {
        Cluster::new(&installation, &supernodes[0].address, name, number).beat().await;
    }
    let config = Some(BucketConfig { clusters: Some(2), cluster_sync: Some(true), ..Default::default() });
    let request = ConfigureBucketRequest { name: "root".to_owned(), config, ..Default::default() };
    root.buckets.clone().configure_bucket(root.request(request)).await.unwrap();
    let before = root.small_file("/root/before", b"content").await;
    eventually("the first file", async || put(&root, &before).await.ok()?.status).await;

    supernodes.pop().unwrap().stop().await;
    // The leader commits writes until it notices the silence. None of them may be acknowledged.
    let refusal = eventually("a refusal", async || {
        let outcome = put(&root, &root.small_file("/root/during", b"content").await).await;
        assert!(!outcome.as_ref().is_ok_and(|it| it.status.is_some()), "{outcome:?}");
        outcome.ok()?.refusal
    })
    .await;
    assert_eq!(refusal.code, "E_NOT_ENOUGH_CLUSTERS");
    assert_eq!(put(&root, &before).await.unwrap_err().code, "E_OUTCOME_UNKNOWN");
    root.delete_path("/root/before", false, false).await.unwrap();

    supernodes.push(Supernode::start(configs.pop().unwrap()).await);
    let after = root.small_file("/root/after", b"content").await;
    eventually("an acknowledgement", async || put(&root, &after).await.ok()?.status).await;
    for supernode in supernodes {
        supernode.stop().await;
    }
}

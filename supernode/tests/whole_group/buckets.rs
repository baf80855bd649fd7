//! The calls of `buckets.proto`.

use prost::Message;
use proto::buckets::v1 as wire;
use proto::names::v1::{ListBucketsRequest, OpenUploadRequest};

use crate::support::{Client, Cluster, Outcome, opened, small};

async fn configure(client: &Client, request: wire::ConfigureBucketRequest) -> Outcome<Option<wire::Bucket>> {
    Ok(opened(client.buckets.clone().configure_bucket(client.request(request)).await)?.bucket)
}

async fn list(client: &Client, name: Option<&str>) -> Vec<wire::Bucket> {
    let request = wire::ListBucketConfigsRequest { name: name.map(str::to_owned), ..Default::default() };
    opened(client.buckets.clone().list_bucket_configs(client.request(request)).await).unwrap().buckets
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_complete_request_without_dry_run_creates_the_bucket() {
    let (_installation, supernode, root, _) = small().await;
    let ada = root.with_user("ada").await;
    let config = wire::BucketConfig { copies: Some(3), object_lock: Some(true), ..Default::default() };
    let config_bytes = config.encoded_len() as u64;
    let request = wire::ConfigureBucketRequest {
        name: "lab".into(),
        config: Some(config),
        create: true,
        dry_run: false,
        config_bytes,
    };
    let dry_run = wire::ConfigureBucketRequest { dry_run: true, ..request.clone() };
    assert_eq!(configure(&root, dry_run.clone()).await.unwrap(), None);
    assert_eq!(configure(&ada, dry_run).await.unwrap_err().code, "E_DENIED");
    // A newer client has added a setting that this supernode drops when it decodes the request.
    let newer = wire::ConfigureBucketRequest { config_bytes: config_bytes + 3, ..request.clone() };
    assert_eq!(configure(&root, newer).await.unwrap_err().code, "E_FEATURE_LEVEL");
    assert_eq!(list(&root, Some("lab")).await, []);

    let created = configure(&root, request).await.unwrap().unwrap();
    assert_eq!(created.config.as_ref().map(|config| (config.copies(), config.object_lock())), Some((3, true)));
    assert_eq!((list(&root, Some("lab")).await, list(&ada, Some("lab")).await), (vec![created], vec![]));
    let older = root.list_buckets(ListBucketsRequest {}).await.unwrap().buckets;
    assert_eq!(older, list(&root, None).await.into_iter().map(Into::into).collect::<Vec<_>>());
    assert_eq!(older.iter().map(|it| (it.name.as_str(), it.copies)).nth(1), Some(("lab", 3)));
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_stays_in_its_place_and_only_a_writer_learns_why_it_cannot() {
    let (installation, supernode, root, mut alpha) = small().await;
    let beta = Cluster::new(&installation, &supernode.address, "beta", 2);
    let ada = root.with_user("ada").await;
    let config = wire::BucketConfig { place: Some(wire::Place { names: vec!["alpha".into()] }), ..Default::default() };
    let request = wire::ConfigureBucketRequest { name: "root".into(), config: Some(config), ..Default::default() };
    configure(&root, request).await.unwrap();
    for repeatable in [true, false] {
        alpha.beat().await;
        beta.beat().await;
        let request = OpenUploadRequest {
            repeatable,
            home_cluster_id: beta.id.to_vec().into(),
            writer_site: "beta".into(),
            avoided_cluster_ids: vec![alpha.id.to_vec().into()],
            ..root.opening("/root/file").await
        };
        assert_eq!(root.open_upload(request).await.unwrap().cluster.unwrap().name, "alpha");
    }
    let avoided_cluster_ids = vec![alpha.id.to_vec().into(); 65];
    let excessive = OpenUploadRequest { avoided_cluster_ids, ..root.opening("/root/file").await };
    assert_eq!(root.open_upload(excessive).await.unwrap_err().code, "E_TOO_MANY");

    alpha.status.accepts_files = false;
    alpha.beat().await;
    beta.beat().await;
    let refusal = root.open_path("/root/file").await.unwrap_err();
    assert!(refusal.message.starts_with("in the bucket's place, no cluster"), "{refusal:?}");
    let hidden = ada.open_path("/root/file").await.unwrap_err();
    assert_eq!(hidden.code, ada.open_path("/absent/file").await.unwrap_err().code);
    supernode.stop().await;
}

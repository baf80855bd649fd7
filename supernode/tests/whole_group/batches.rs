//! Transient refusals of single items of a batch.

use common::error::Kind;
use proto::error::RpcError;
use proto::names::v1 as names;

use crate::support::small;

#[tokio::test(flavor = "multi_thread")]
async fn upload_without_a_cluster_fails_alone_if_the_client_repeats_it() {
    let (_installation, supernode, root, mut alpha) = small().await;
    let placed = root.opening("/root/placed").await;
    let session = root.open_upload(placed.clone()).await.unwrap();
    assert_eq!(session.failover, Some(names::FailoverAdvice::default()), "one cluster needs no watch");
    let upload_id = session.upload_id;
    alpha.status.accepts_files = false;
    alpha.status.refuses_because = "one of three nodes is left".to_owned();
    alpha.beat().await;
    let items = vec![root.opening("/root/new").await, placed];

    let request = names::BatchOpenUploadRequest { items, repeats_singly: true };
    let outcomes = root.batch_open_upload(request.clone()).await.unwrap().outcomes;
    let refusal = RpcError::from(outcomes[0].refusal.clone().unwrap());
    assert_eq!((refusal.kind, refusal.code.as_str()), (Kind::Retry, "E_NO_CLUSTER"));
    assert_eq!(outcomes[1].reply.as_ref().unwrap().upload_id, upload_id);

    // A client of release 0.4.0 retries only if the whole request fails.
    let request = names::BatchOpenUploadRequest { repeats_singly: false, ..request };
    let error = root.batch_open_upload(request).await.unwrap_err();
    assert_eq!((error.kind, error.code.as_str()), (Kind::Retry, "E_NO_CLUSTER"));
    supernode.stop().await;
}

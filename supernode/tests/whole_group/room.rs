//! The room that the supernodes report to a writer, and the limit that a refusal names.

use proto::buckets::v1::{GetRoomRequest, Limit, SetPathQuotaRequest};
use proto::names::v1::{OpenUploadRequest, SetQuotaRequest, StatusRequest};

use crate::support::{Client, opened, small};

async fn limit_bucket(root: &Client, path: &str, bytes: u64) {
    let bytes = Some(Limit { max: Some(bytes) });
    let request = SetPathQuotaRequest { path: path.to_owned(), bytes, ..Default::default() };
    opened(root.buckets.clone().set_path_quota(root.request(request)).await).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn quota_refuses_before_the_disks_and_explains_an_open_stream() {
    let (_installation, supernode, root, _alpha) = small().await;
    limit_bucket(&root, "/root", 1000).await;
    let beyond_disks = OpenUploadRequest { size_hint: Some(1 << 39), ..root.opening("/root/large").await };
    assert_eq!(root.open_upload(beyond_disks).await.unwrap_err().code, "E_QUOTA");

    let stream = OpenUploadRequest { size_hint: None, ..root.opening("/root/stream").await };
    root.open_upload(stream.clone()).await.unwrap();
    let check = |size| OpenUploadRequest { size_hint: Some(size), only_checks_quotas: true, ..stream.clone() };
    assert_eq!(root.open_upload(check(1000)).await.unwrap().upload_id, 0);
    let message = root.open_upload(check(1001)).await.unwrap_err().message;
    assert!(message.starts_with("cannot add 1001 B: the quota of bucket root (1000 B) has room for 1000 B"));
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_promises_no_more_than_the_callers_quota() {
    let (_installation, supernode, root, mut alpha) = small().await;
    for node in &mut alpha.status.nodes {
        node.load.as_mut().unwrap().free_bytes = 1 << 37;
        node.disks[0].free_bytes = 1 << 37;
    }
    alpha.beat().await;
    let ada = root.with_user("ada").await;
    root.set_quota(SetQuotaRequest { user: "ada".into(), quota_bytes: Some(1000) }).await.unwrap();
    let space = ada.status(StatusRequest {}).await.unwrap().space.unwrap();
    assert_eq!((space.room_bytes, space.capacity_bytes, space.is_quota), (1000, 1000, true));
    assert!(root.status(StatusRequest {}).await.unwrap().space.unwrap().room_bytes > 1 << 30);

    let request = GetRoomRequest { path: "/ada/new".to_owned(), ..Default::default() };
    let room = opened(ada.buckets.clone().get_room(ada.request(request)).await).unwrap();
    assert_eq!(room.bytes.unwrap().room, 1000);
    assert!(room.disks.is_some_and(|disks| disks.room > 1 << 30 && disks.used.is_none()));
    supernode.stop().await;
}

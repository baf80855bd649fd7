//! Supernodes serve clients that speak protocol 1 (P12). The tests send the exact bytes that those clients send. Those
//! clients encode "none" as 0, which protobuf omits.

use prost::Message;
use proto::names::v1 as names;

use crate::support::small;

fn request<M: Message + Default>(bytes: &[u8]) -> M {
    M::decode(bytes).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_protocol_1_stores_finds_and_deletes_a_file() {
    let (_installation, supernode, root, cluster) = small().await;
    // The client supports only protocol version 1, and accepts no other version in the reply.
    let hello = root.hello(request(b"\x08\x01\x10\x01")).await.unwrap();
    assert_eq!(hello.protocol_version, 1);
    assert_eq!(root.hello(request(b"")).await.unwrap_err().code, "E_PROTOCOL", "there is no version 0");

    // A name, a password, the role `user` and a quota of 0, which means no limit.
    let created = root.create_user(request(b"\x0a\x03ada\x12\x0blong enough\x18\x01")).await.unwrap();
    assert_eq!(created.quota_bytes, None);
    let ada = root.login("ada", "long enough").await;

    // An idempotency key, a path, a size of 0 (unknown) and a condition with version 0 (any).
    let opening = names::OpenUploadRequest {
        key_born_millis: hello.names_time_millis,
        ..request(b"\x0a\x10KKKKKKKKKKKKKKKK\x1a\x06/ada/x\x2a\x00")
    };
    let upload = ada.open_upload(opening).await.unwrap().upload_id;
    assert!(cluster.publish(cluster.publishing(&[upload])).await.unwrap().outcomes[0].published);

    // The request has file version 0, which means the current version.
    let resolved = ada.resolve(request(b"\x0a\x06/ada/x")).await.unwrap();
    assert_eq!((resolved.entry.unwrap().version, resolved.clusters.len()), (upload, 1));
    // A page limit of 0 selects the default, and a size limit of 0 means no limit.
    assert_eq!(ada.list(request(b"\x0a\x04/ada")).await.unwrap().entries.len(), 1);
    assert_eq!(ada.search(request(b"\x0a\x04/ada\x12\x01x")).await.unwrap().entries.len(), 1);

    // A condition on version 2^21 is enforced. Version 0 means no condition.
    assert!(ada.delete(request(b"\x0a\x06/ada/x\x20\x80\x80\x80\x01")).await.is_err());
    assert_eq!(ada.delete(request(b"\x0a\x06/ada/x")).await.unwrap().files, 1);
    supernode.stop().await;
}

//! Anonymous callers, the installation's guard, and chosen keys, through the RPCs.

use proto::access::v1 as access;
use proto::access::v1::access_client::AccessClient;
use proto::names::v1 as names;
use proto::objects::v1 as objects;
use proto::objects::v1::objects_client::ObjectsClient;
use proto::rights::Rights;

use crate::requests::keyed;
use crate::support::{Client, Installation, ROOT_PASSWORD, Supernode, opened, small};

fn to_everyone(add: Rights, remove: Rights) -> access::ChangeGrantRequest {
    let grantee = Some(access::Grantee { everyone: true, ..Default::default() });
    access::ChangeGrantRequest { path: "/root/pub".into(), grantee, add: add.bits(), remove: remove.bits(), kind: 0 }
}

async fn anonymous(installation: &Installation, address: &str) -> Client {
    let mut as_gateway = AccessClient::new(installation.gateway_channel(address));
    let login = as_gateway.login_anonymously(access::LoginAnonymouslyRequest {}).await.unwrap().into_inner();
    let mut client = Client::new(installation, address);
    client.token = login.token;
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn anonymous_caller_reads_until_the_installation_forbids_it() {
    let (installation, supernode, root, cluster) = small().await;
    cluster.put(&root, "/root/pub/file").await;
    let channel = installation.channel(&supernode.address);
    let (mut to_access, mut to_objects) = (AccessClient::new(channel.clone()), ObjectsClient::new(channel));
    let (anyone, ada) = (anonymous(&installation, &supernode.address).await, root.with_user("ada").await);
    let file = || names::ResolveRequest { path: "/root/pub/file".into(), ..Default::default() };
    assert_eq!(anyone.resolve(file()).await.unwrap_err().code, "E_NOT_FOUND");
    to_access.change_grant(root.request(to_everyone(Rights::READ, Rights::NONE))).await.unwrap();
    assert_eq!(anyone.resolve(file()).await.unwrap().entry.unwrap().owner, "");
    assert!(ada.resolve(file()).await.is_ok());
    assert_eq!(ada.list_buckets(names::ListBucketsRequest {}).await.unwrap().buckets.len(), 1);
    assert_eq!(anyone.status(names::StatusRequest {}).await.unwrap_err().code, "E_DENIED");
    let settings = |bucket: &str| objects::GetBucketSettingsRequest { bucket: bucket.into(), ..Default::default() };
    assert_eq!(opened(to_objects.get_bucket_settings(anyone.request(settings("root"))).await).unwrap().owner, "");
    for hidden in ["ada", "missing"] {
        let refusal = opened(to_objects.get_bucket_settings(anyone.request(settings(hidden))).await).unwrap_err();
        assert_eq!(refusal.code, "E_DENIED");
    }
    let denials = access::ReadAuditRequest { denied_only: true, ..Default::default() };
    assert_eq!(opened(to_access.read_audit(root.request(denials)).await).unwrap().records, []);

    supernode.stop().await;
    let supernode = Supernode::start(dbfs_supernode::Config { public_read: false, ..installation.config("s1") }).await;
    let root = Client::new(&installation, &supernode.address).login("root", ROOT_PASSWORD).await;
    let mut to_access = AccessClient::new(installation.channel(&supernode.address));
    let anyone = anonymous(&installation, &supernode.address).await;
    assert_eq!(anyone.resolve(file()).await.unwrap_err().code, "E_NOT_FOUND");
    let listing = access::ListGrantsRequest { path: "/".into(), ..Default::default() };
    assert!(opened(to_access.list_grants(root.request(listing)).await).unwrap().grants[0].suspended);
    let refusal = opened(to_access.change_grant(root.request(to_everyone(Rights::LIST, Rights::NONE))).await);
    assert!(refusal.unwrap_err().hint.contains("supernode.public_read"));
    assert!(
        opened(to_access.change_grant(root.request(to_everyone(Rights::NONE, Rights::ALL))).await).unwrap().changed
    );
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chosen_key_logs_in_until_it_is_revoked() {
    let (installation, supernode, root, _cluster) = small().await;
    let to_access = AccessClient::new(installation.channel(&supernode.address));
    let (access_key_id, secret_access_key) = ("minioadmin".to_owned(), "Open Sesame".to_owned());
    let key = access::CreateKeyRequest {
        path: "/".into(),
        rights: 3,
        access_key_id,
        secret_access_key,
        ..Default::default()
    };
    for existed in [false, true] {
        let reply = opened(to_access.clone().create_key(root.request(key.clone())).await).unwrap();
        assert_eq!((reply.existed, reply.key.unwrap().access_key_id.as_str()), (existed, "minioadmin"));
    }
    let log_in = async |secret: &str| {
        let request =
            access::LoginWithKeyRequest { access_key_id: "minioadmin".into(), secret_access_key: secret.into() };
        opened(to_access.clone().login_with_key(request).await).is_ok()
    };
    assert_eq!([log_in("open sesame").await, log_in("Open Sesame").await], [false, true]);
    let born = root.hello(crate::support::hello()).await.unwrap().names_time_millis;
    for _retry in 0..2 {
        let request = keyed(&root, access::RevokeKeyRequest { access_key_id: "minioadmin".into() }, 9, born);
        to_access.clone().revoke_key(request).await.unwrap();
    }
    assert!(!log_in("Open Sesame").await);
    supernode.stop().await;
}

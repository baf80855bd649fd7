//! The default quota of new users.

use proto::access::v1::SetUserDefaultsRequest;
use proto::access::v1::access_client::AccessClient;
use proto::names::v1::{CreateUserRequest, ListUsersRequest, UserRole};

use crate::support::{new_user, opened, small};

#[tokio::test(flavor = "multi_thread")]
async fn new_user_gets_the_default_quota_unless_the_request_has_one() {
    let (installation, supernode, root, _) = small().await;
    let ada = root.with_user("ada").await;
    let mut access = AccessClient::new(installation.channel(&supernode.address));
    let change = SetUserDefaultsRequest { quota_bytes: Some(5) };
    assert!(opened(access.set_user_defaults(root.request(change)).await).unwrap().changed);
    let query = || ListUsersRequest { defaults: true, ..Default::default() };
    assert_eq!(root.list_users(query()).await.unwrap().default_quota_bytes, Some(5));
    assert_eq!(ada.list_users(query()).await.unwrap_err().code, "E_DENIED");

    let user = |name: &str| new_user(name, "good enough", UserRole::User);
    assert_eq!(root.create_user(user("plain")).await.unwrap().quota_bytes, Some(5));
    let empty = CreateUserRequest { quota_bytes: Some(0), ..user("empty") };
    assert_eq!(root.create_user(empty).await.unwrap().quota_bytes, Some(0));
    let unlimited = CreateUserRequest { unlimited: true, ..user("unlimited") };
    assert_eq!(root.create_user(unlimited).await.unwrap().quota_bytes, None);
    supernode.stop().await;
}

//! The credentials of users of single sign-on. No provider takes part, so such a user logs in with an access key.

use common::units::Span;
use dbfs_tests::eventually;
use proto::access::v1 as access;
use proto::access::v1::access_client::AccessClient;
use proto::names::v1 as names;
use proto::rights::Rights;

use crate::support::{Client, ROOT_PASSWORD, Supernode, opened, small};

const HOUR_MILLIS: u64 = 3_600_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_links_of_single_sign_on_users_are_limited_like_their_keys() {
    let (installation, supernode, root, _cluster) = small().await;
    let user = names::CreateUserRequest {
        name: "ada".into(),
        password_hash: "sso:http://localhost/id ada".into(),
        role: names::UserRole::User.into(),
        ..Default::default()
    };
    root.create_user(user).await.unwrap();
    let key = access::CreateKeyRequest {
        user: "ada".into(),
        path: "/".into(),
        rights: Rights::WRITE.bits(),
        ..Default::default()
    };
    let mut to_access = AccessClient::new(installation.channel(&supernode.address));
    let created = opened(to_access.create_key(root.request(key)).await).unwrap();
    let key = created.key.unwrap();
    assert!(key.expires_in_millis.unwrap() <= 30 * 24 * HOUR_MILLIS);
    supernode.stop().await;

    // The key now outlasts the limit, so its own expiry does not shorten the link.
    let mut config = installation.config("s1");
    config.sso.key_lifetime_max = Span::millis(HOUR_MILLIS);
    let supernode = Supernode::start(config).await;
    let root = Client::new(&installation, &supernode.address).login("root", ROOT_PASSWORD).await;
    let to_access = AccessClient::new(installation.channel(&supernode.address));
    let login =
        access::LoginWithKeyRequest { access_key_id: key.access_key_id, secret_access_key: created.secret_access_key };
    let mut ada = Client::new(&installation, &supernode.address);
    let reply = eventually("the login", async || opened(to_access.clone().login_with_key(login.clone()).await)).await;
    ada.token = reply.token;
    let link = access::CreateShareRequest {
        path: "/ada/inbox".into(),
        upload: true,
        lifetime_millis: 100 * HOUR_MILLIS,
        explicit_lifetime: true,
        secret_digest: vec![1; 32].into(),
        ..Default::default()
    };
    let of_ada = opened(to_access.clone().create_share(ada.request(link.clone())).await).unwrap();
    assert!((1..=HOUR_MILLIS).contains(&of_ada.expires_in_millis), "{of_ada:?}");
    let of_root = opened(to_access.clone().create_share(root.request(link)).await).unwrap();
    assert!(of_root.expires_in_millis > 99 * HOUR_MILLIS, "{of_root:?}");
    supernode.stop().await;
}

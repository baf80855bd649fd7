//! Tests that neither a rogue cluster member nor a user with a revoked login can harm others.

use proto::names::v1 as names;

use super::requests::keyed;
use super::support::{Client, Cluster, ROOT_PASSWORD, Supernode, hello, small};

fn code<T: std::fmt::Debug>(outcome: Result<T, tonic::Status>) -> String {
    proto::error::RpcError::from(outcome.unwrap_err()).code
}

fn mkdir_request(path: &str) -> names::MakeDirectoryRequest {
    names::MakeDirectoryRequest { path: path.to_owned(), ..names::MakeDirectoryRequest::default() }
}

/// A request from an ended login is refused without a commit. Otherwise a retry under a new login would get the stored
/// refusal.
#[tokio::test(flavor = "multi_thread")]
async fn request_with_a_revoked_token_is_refused_without_a_commit() {
    let (_installation, supernode, root, _) = small().await;
    let born = root.hello(hello()).await.unwrap().names_time_millis;
    let ada = root.with_user("ada").await;
    let mut names = root.names.clone();
    root.logout(names::LogoutRequest { user: "ada".to_owned() }).await.unwrap();
    assert_eq!(code(names.make_directory(keyed(&ada, mkdir_request("/ada/d"), 1, born)).await), "E_TOKEN_REVOKED");
    let ada = ada.login("ada", "password of ada").await;
    names.make_directory(keyed(&ada, mkdir_request("/ada/d"), 1, born)).await.unwrap();
    supernode.stop().await;
}

/// A request that cannot be applied must not cause password hashing. The test sends a password that is too short. The
/// length check runs just before hashing, so a length error would show that the request got that far.
#[tokio::test(flavor = "multi_thread")]
async fn reused_idempotency_key_is_refused_before_password_hashing() {
    let (_installation, supernode, root, _) = small().await;
    let born = root.hello(hello()).await.unwrap().names_time_millis;
    let ada = root.with_user("ada").await;
    let mut names = root.names.clone();
    names.make_directory(keyed(&ada, mkdir_request("/ada/d"), 1, born)).await.unwrap();
    let changing = names::SetPasswordRequest { user: String::new(), password: "short".to_owned() };
    let reused = names.set_password(keyed(&ada, changing.clone(), 1, born)).await;
    assert_eq!(code(reused), "E_KEY_REUSED");
    // The replies do not reveal which users exist.
    for user in ["root", "nobody"] {
        let disabling = names::SetUserEnabledRequest { user: user.to_owned(), enabled: false };
        assert_eq!(code(names.set_user_enabled(keyed(&ada, disabling, 1, born)).await), "E_DENIED");
    }
    root.logout(names::LogoutRequest { user: "ada".to_owned() }).await.unwrap();
    let ended = names.set_password(keyed(&ada, changing, 1, born)).await;
    assert_eq!(code(ended), "E_TOKEN_REVOKED");
    supernode.stop().await;
}

/// Returns the number of authenticated user connections, according to the metrics.
fn connections_of_users(supernode: &Supernode) -> f64 {
    let families = supernode.metrics.gather();
    let connections = families.iter().find(|family| family.name() == "dbfs_connections").unwrap();
    let of_users = |metric: &&prometheus::proto::Metric| {
        metric.get_label().iter().any(|label| (label.name(), label.value()) == ("kind", "principal"))
    };
    connections.get_metric().iter().filter(of_users).map(|metric| metric.get_gauge().get_value()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_token_gets_no_user_connection_slot() {
    let (installation, supernode, root, _) = small().await;
    let ada = root.with_user("ada").await;
    let asks = async |token: &str| {
        let mut client = Client::new(&installation, &supernode.address);
        client.token = token.to_owned();
        let asked = client.who_am_i(names::WhoAmIRequest {}).await.map(drop);
        (client, asked.map_err(|error| error.code))
    };
    let before = connections_of_users(&supernode);
    let (_good, asked) = asks(&ada.token).await;
    assert_eq!((asked, connections_of_users(&supernode)), (Ok(()), before + 1.0));
    root.logout(names::LogoutRequest { user: "ada".to_owned() }).await.unwrap();
    let (_ended, asked) = asks(&ada.token).await;
    assert_eq!(asked, Err("E_TOKEN_REVOKED".to_owned()));
    assert_eq!(connections_of_users(&supernode), before + 1.0);
    root.login("root", ROOT_PASSWORD).await;
    supernode.stop().await;
}

/// A stolen key of one node cannot lock out the other nodes.
#[tokio::test(flavor = "multi_thread")]
async fn rogue_report_of_a_single_member_does_not_lock_out_its_cluster() {
    let (installation, supernode, root, mut alpha) = small().await;
    let key = |node: &str| installation.node_identity("alpha", node).public_key().bytes().to_vec().into();
    for (at, node) in ["leader", "a rogue"].into_iter().enumerate() {
        alpha.status.nodes[at].member.as_mut().unwrap().public_keys = vec![key(node)];
    }
    alpha.beat().await;
    let mut rogue = Cluster::as_node(&installation, &supernode.address, "alpha", 1, "a rogue");
    rogue.status.nodes = vec![alpha.status.nodes[1].clone()];
    rogue.send(rogue.report()).await.unwrap();
    alpha.send(alpha.report()).await.unwrap();
    alpha.put(&root, "/root/x").await;
    supernode.stop().await;
}

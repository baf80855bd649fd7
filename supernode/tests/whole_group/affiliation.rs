//! Tests clusters that belong to another names group, and clusters that use an already registered name.

use common::error::Kind;
use proto::names::v1 as names;
use proto::registry::v1 as registry;

use super::support::{Client, Cluster, Installation, Outcome, ROOT_PASSWORD, Supernode, hello, opened, small};

fn bound_to(group: &[u8]) -> registry::Affiliation {
    registry::Affiliation { names_group_id: group.to_vec().into(), ..registry::Affiliation::default() }
}

async fn send_heartbeat(cluster: &Cluster, affiliation: &registry::Affiliation) -> Outcome<registry::HeartbeatReply> {
    cluster.send(registry::HeartbeatRequest { affiliation: Some(affiliation.clone()), ..cluster.report() }).await
}

async fn rules(cluster: &Cluster, affiliation: &registry::Affiliation) -> Outcome<registry::TicketRules> {
    let request = registry::TicketRulesRequest {
        cluster: cluster.name.clone(),
        cluster_id: cluster.id.to_vec().into(),
        affiliation: Some(affiliation.clone()),
        ..registry::TicketRulesRequest::default()
    };
    opened(cluster.registry.clone().get_ticket_rules(request).await)
}

#[track_caller]
fn assert_redirected<T: std::fmt::Debug>(outcome: Outcome<T>, code: &str) {
    let error = outcome.unwrap_err();
    assert_eq!((error.kind, error.code.as_str()), (Kind::Retry, code));
}

#[tokio::test(flavor = "multi_thread")]
async fn old_cluster_is_refused_and_a_new_one_waits_for_its_floor() {
    let (_installation, supernode, _root, mut cluster) = small().await;
    let just_founded = registry::HeartbeatRequest { feature_level: 1, ..cluster.report() };
    assert_redirected(cluster.send(just_founded).await, "E_STARTING");
    cluster.status.space = None;
    let refused = cluster.send(cluster.report()).await.unwrap_err();
    assert_eq!((refused.kind, refused.code.as_str()), (Kind::Invalid, "E_PROTOCOL_VERSION"));
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_names_group_refuses_foreign_clusters_and_redirects_clients() {
    let installation = Installation::new();
    let supernode = Supernode::start(installation.config("s1")).await;
    let root = Client::new(&installation, &supernode.address).login("root", ROOT_PASSWORD).await;
    let alpha = Cluster::new(&installation, &supernode.address, "alpha", 1);
    let just_upgraded = registry::Affiliation { has_stored_files: true, ..registry::Affiliation::default() };
    for affiliation in [&just_upgraded, &bound_to(&[7; 16])] {
        assert_redirected(send_heartbeat(&alpha, affiliation).await, "E_NAMES_GROUP");
        assert_redirected(rules(&alpha, affiliation).await, "E_NAMES_GROUP");
        assert_redirected(root.hello(hello()).await, "E_NAMES_GROUP");
    }

    // Once a cluster registers with this names group, the group counts as a new installation and serves clients.
    let beta = Cluster::new(&installation, &supernode.address, "beta", 2);
    let own = bound_to(&beta.beat().await.names_group_id);
    assert_redirected(send_heartbeat(&alpha, &just_upgraded).await, "E_NAMES_GROUP");
    let status = root.status(names::StatusRequest {}).await.unwrap();
    assert_eq!(status.clusters.len(), 1);
    assert!(status.group_conflicts[0].contains("alpha belongs to another names group"), "{status:?}");
    for affiliation in [&own, &just_upgraded] {
        send_heartbeat(&beta, affiliation).await.unwrap();
        rules(&beta, affiliation).await.unwrap();
    }
    let elsewhere = registry::PublishRequest { affiliation: Some(bound_to(&[7; 16])), ..beta.publishing(&[1]) };
    assert_redirected(beta.publish(elsewhere).await, "E_NAMES_GROUP");
}

#[tokio::test(flavor = "multi_thread")]
async fn second_cluster_with_a_registered_name_gets_no_keys_and_is_reported() {
    let (installation, supernode, root, _) = small().await;
    let (twin, unbound) = (Cluster::new(&installation, &supernode.address, "alpha", 9), bound_to(&[]));
    assert_eq!(send_heartbeat(&twin, &unbound).await.unwrap_err().code, "E_CLUSTER_EXISTS");
    let conflicts = root.status(names::StatusRequest {}).await.unwrap().group_conflicts;
    assert!(conflicts[0].contains("a second cluster named alpha"), "{conflicts:?}");
    assert_redirected(rules(&twin, &unbound).await, "E_CLUSTER_EXISTS");
}

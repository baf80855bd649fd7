//! The certificates of a removed machine prove no role, at the supernodes or at the nodes (P9).

use std::time::Duration;

use client::machines::{CertificateRequest, CheckIn, InvitationTerms, JoinRequest, MachineKey, ServerRole};
use common::tls::{self, Role};
use dbfs_tests::{Installation, Shape, eventually, until};
use proto::access::v1::LoginAnonymouslyRequest;
use proto::access::v1::access_client::AccessClient;
use proto::backup::v1::ClusterRequest;
use proto::backup::v1::cluster_metadata_client::ClusterMetadataClient;
use proto::raft::v1::raft_client::RaftClient;
use proto::registry::v1::TicketRulesRequest;
use proto::registry::v1::registry_client::RegistryClient;
use tonic::Status;

use crate::clients::connect;
use crate::rights::callers::Caller;

fn is_refused<T>(answer: Result<T, Status>, cause: &str) -> bool {
    answer.is_err_and(|status| status.message().contains(cause))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn certificates_end_with_their_machine() {
    let installation = Installation::start(Shape::SMALLEST);
    let ca = installation.data().join("ca");
    until("the CA's upload", || installation.try_run(["cert", "upload", "--ca-dir", ca.to_str().unwrap()]));
    let client = connect(&installation).await;
    let key = MachineKey { id: "1".repeat(32), secret: "2".repeat(32) };
    let address = "127.0.0.1".to_owned();
    let expires_in = Duration::from_secs(3600);
    let terms =
        InvitationTerms { expires_in, roles: ServerRole::ALL.into(), cluster: "alpha".into(), ..Default::default() };
    let invitation = client.machines().invite(&terms).await.unwrap();
    let join = JoinRequest { key: key.clone(), name: "old".into(), address: address.clone(), ..Default::default() };
    client.machines().join(&invitation.token, &join).await.unwrap();
    let certify = async |role: ServerRole, identity: &std::path::Path| {
        let public_key = tls::ensure_key(identity).unwrap();
        let certificates = vec![CertificateRequest { role, public_key, certificate: Vec::new() }];
        let report = CheckIn { key: key.clone(), address: address.clone(), certificates, ..Default::default() };
        client.machines().check_in(&report, None).await.unwrap()
    };
    let caller = async |role: ServerRole| {
        let identity = installation.scratch().join(role.to_string());
        let reply = certify(role, &identity).await;
        tls::install_certificate(&identity, &reply.membership.ca_pem, reply.chains[0].as_deref()).unwrap();
        Caller::with_identity("the machine", &[], &identity)
    };
    let supernode = caller(ServerRole::Supernode).await;
    let node = caller(ServerRole::Chunkserver).await;
    let gateway = caller(ServerRole::Gateway).await;
    // A machine cannot take a member's key with it.
    let member = installation.data().join("alpha-1/identity");
    assert!(member.exists());
    certify(ServerRole::Chunkserver, &member).await;

    let names = |caller: &Caller| caller.channel(&installation.processes[0].control, &Role::Supernode);
    let alpha =
        |caller: &Caller| caller.channel(&installation.processes[1].control, &Role::Chunkserver("alpha".into()));
    // The connections stay open.
    let mut access = AccessClient::new(names(&gateway));
    let mut metadata = ClusterMetadataClient::new(alpha(&supernode));
    let rules = async |caller: &Caller| {
        let request = TicketRulesRequest { cluster: "alpha".into(), ..Default::default() };
        RegistryClient::new(names(caller)).get_ticket_rules(request).await
    };
    let mut refusals = async || {
        [
            is_refused(access.login_anonymously(LoginAnonymouslyRequest {}).await, "certificate"),
            is_refused(rules(&node).await, "certificate"),
            is_refused(metadata.ask(ClusterRequest::default()).await, "only supernodes"),
            is_refused(
                RaftClient::new(names(&supernode)).join(proto::raft::v1::JoinRequest::default()).await,
                "revoked",
            ),
            is_refused(RaftClient::new(alpha(&node)).join(proto::raft::v1::JoinRequest::default()).await, "revoked"),
        ]
    };
    assert_eq!(refusals().await, [false; 5]);
    client.machines().remove("old").await.unwrap();
    assert!(refusals().await[0], "the leader refuses at once");
    eventually("every refusal", async || refusals().await == [true; 5]).await;
    rules(&Caller::with_identity("the member", &[], &member)).await.unwrap();
}

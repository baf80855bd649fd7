//! A check-in issues only the certificates that a machine may have, and a CA is replaced only in safe steps.

use std::path::PathBuf;

use common::tls::{self, Authority, CertificateContent, Role};
use dbfs_tests::eventually;
use proto::machines::v1 as wire;
use proto::names::v1::{MachineProcess, NodeVerb, OrderNodeRequest, ServerKind, StatusRequest};
use proto::registry::v1::{HeartbeatRequest, OrderOutcome};

use super::{Site, assert_refused};
use crate::support::Outcome;

/// A machine with one node.
struct Machine {
    identity: PathBuf,
    report: wire::CheckInRequest,
}

impl Machine {
    async fn join(site: &Site, name: &str, hosts: &[&str]) -> Self {
        let hosts = Vec::from_iter(hosts.iter().map(|host| (*host).to_owned()));
        let join = wire::JoinMachineRequest { hosts: hosts.clone(), ..site.invite(name, ServerKind::Node).await };
        site.as_machine(join.clone()).await.unwrap();
        let identity = site.installation.root.path().join(name);
        let public_key = tls::ensure_key(&identity).unwrap().into();
        let certificates =
            vec![wire::CertificateRequest { role: ServerKind::Node.into(), public_key, ..Default::default() }];
        let report =
            wire::CheckInRequest { key: join.key, address: join.address, hosts, certificates, ..Default::default() };
        Self { identity, report }
    }

    /// Installs the reply, and returns the new certificate, if there is one.
    async fn check_in(&mut self, site: &Site) -> Outcome<Option<CertificateContent>> {
        let reply = site.as_machine(self.report.clone()).await?;
        self.report.ca_pem = reply.membership.unwrap().ca_pem;
        let chain = Some(reply.chains[0].as_str()).filter(|chain| !chain.is_empty());
        tls::install_certificate(&self.identity, &self.report.ca_pem, chain).unwrap();
        let certificate = tls::certificate_in(&self.identity).unwrap();
        self.report.certificates[0].certificate = certificate.to_vec().into();
        Ok(chain.and(CertificateContent::read(&certificate)))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_follows_its_machine_but_takes_no_other_role_or_name() {
    let site = Site::start().await;
    Machine::join(&site, "other", &["other.test", "shared.test", "localhost"]).await;
    let mut machine = Machine::join(&site, "own", &["Shared.Test."]).await;
    let first = machine.check_in(&site).await.unwrap().unwrap();
    assert_eq!(first.role, Role::Chunkserver("alpha".into()));
    assert_eq!(first.hosts, ["127.0.0.1", "shared.test"]);
    assert_eq!(machine.check_in(&site).await.unwrap(), None);

    let refused = ["supernode.dbfs.internal", "alpha-1", "other", "other.test"];
    machine.report.address = "[FD00:0::7]".into();
    machine.report.hosts.extend(refused.into_iter().chain(["localhost"]).map(str::to_owned));
    machine.report.processes = vec![MachineProcess { location: "/srv/d1".into(), ..Default::default() }];
    assert_eq!(machine.check_in(&site).await.unwrap().unwrap().hosts, ["fd00::7", "localhost", "shared.test"]);
    let reply = site.as_machine(machine.report.clone()).await.unwrap();
    assert_eq!(reply.refused_hosts, refused);
    assert_eq!(reply.chains, [""]);
    assert_eq!(site.machines().await[1].processes, machine.report.processes);
    let for_user = site.root.with_user("ada").await.status(StatusRequest {}).await.unwrap().machines;
    assert_eq!(for_user[1].processes, [MachineProcess::default()]);

    std::fs::remove_file(machine.identity.join("node.key")).unwrap();
    machine.report.certificates[0].public_key = tls::ensure_key(&machine.identity).unwrap().into();
    assert!(machine.check_in(&site).await.unwrap().is_some());
    machine.report.certificates[0].set_role(ServerKind::Supernode);
    assert_refused(machine.check_in(&site).await, "E_DENIED", "only as chunkserver");
    site.supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_key_gets_no_certificate() {
    let mut site = Site::start().await;
    let machine = Machine::join(&site, "own", &[]).await;
    let own = tls::digest_of_key(&machine.report.certificates[0].public_key);
    let leader = site.installation.node_identity("alpha", "leader").public_key();
    for (node, key) in site.cluster.status.nodes.iter_mut().zip([own, leader]) {
        node.member.as_mut().unwrap().public_keys = vec![key.bytes().to_vec().into()];
    }
    site.cluster.beat().await;
    assert_ne!(site.as_machine(machine.report.clone()).await.unwrap().chains, [""]);
    let verb = NodeVerb::Decommission.into();
    let order = OrderNodeRequest { cluster: "alpha".into(), node_id: 1, verb, revoke: true, ..Default::default() };
    let execute = async {
        let mut previous = None;
        // The key is revoked after the dry run, and before the cluster retires the node.
        for is_revoked in [false, true] {
            let next = async || site.cluster.beat().await.order.filter(|order| Some(order.number) != previous);
            let number = eventually("the order", next).await.number;
            assert_eq!(site.as_machine(machine.report.clone()).await.unwrap().chains == [""], is_revoked);
            let last_order = Some(OrderOutcome { number, ..Default::default() });
            site.cluster.send(HeartbeatRequest { last_order, ..site.cluster.report() }).await.unwrap();
            previous = Some(number);
        }
    };
    tokio::join!(site.as_root(order), execute).0.unwrap();
    assert_eq!(site.as_machine(machine.report).await.unwrap().chains, [""]);
    site.supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authority_is_replaced_only_in_steps_that_all_machines_have_followed() {
    let site = Site::start().await;
    let mut machine = Machine::join(&site, "own", &[]).await;
    let elsewhere = tempfile::tempdir().unwrap();
    let unrelated = Authority::open_or_create(elsewhere.path()).unwrap();
    assert_refused(site.upload(&unrelated).await, "E_ROTATION", "has not issued");
    let original = site.authority();
    let prepared = site.authority().add_successor().unwrap();
    let switched = site.authority().switch_to_successor().unwrap();
    let finished = site.authority().drop_predecessor().unwrap().drop_old_keys().unwrap();
    assert_refused(site.upload(&switched).await, "E_ROTATION", "not the next step");
    for step in [&prepared, &switched] {
        machine.check_in(&site).await.unwrap();
        assert_refused(site.upload(step).await, "E_ROTATION", ": own");
        machine.check_in(&site).await.unwrap();
        site.upload(step).await.unwrap();
    }
    machine.check_in(&site).await.unwrap();
    assert!(finished.has_issued(&machine.identity).unwrap());
    assert_refused(site.upload(&finished).await, "E_ROTATION", "has not issued");
    let stored = site.as_root(wire::GetAuthorityRequest { with_keys: true }).await.unwrap();
    assert_eq!(stored.keys_pem, switched.keys_pem());
    assert_eq!(site.as_root(wire::GetAuthorityRequest::default()).await.unwrap().keys_pem, "");
    assert_refused(site.upload(&original).await, "E_ROTATION", "not the next step");
    site.supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authority_that_was_replaced_offline_issues_nothing_until_the_next_upload() {
    let site = Site::start().await;
    let mut machine = Machine::join(&site, "own", &[]).await;
    let new = site.authority().add_successor().unwrap().switch_to_successor().unwrap().drop_predecessor().unwrap();
    new.issue(&Role::Supernode, &[], &site.installation.config("s1").identity_dir).unwrap();
    let refusal = eventually("the supernode's new certificate", async || machine.check_in(&site).await.err()).await;
    assert_eq!(refusal.code, "E_NO_CA");
    site.upload(&new).await.unwrap();
    machine.check_in(&site).await.unwrap();
    assert!(new.has_issued(&machine.identity).unwrap());
    site.supernode.stop().await;
}

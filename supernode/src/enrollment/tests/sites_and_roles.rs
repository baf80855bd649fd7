//! Founders, sites and changes of roles, on the state machine alone.

use proto::machines::v1::{InviteRequest, SetMachineRequest};
use proto::names::v1::ServerKind::{self, Gateway, Node, Supernode};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;
use proto::names_log::v1::change_replication::Change as ReplicationChange;
use proto::names_log::v1::command::Body as Command;

use super::{run, with_authority};
use crate::core::place::Place;
use crate::enrollment::domains::locate_machines;
use crate::enrollment::tables;
use crate::machine::fixture::{ALPHA, TestGroup, ok};
use crate::model::clusters::{founding, place, site};

fn to_wire(roles: &[ServerKind]) -> Vec<i32> {
    roles.iter().copied().map(i32::from).collect()
}

fn invite(group: &mut TestGroup, token: u8, roles: &[ServerKind], cluster: &str, site: &str) -> String {
    let terms = InviteRequest {
        secret_digest: vec![token; 32].into(),
        expires_in_millis: 1000,
        roles: to_wire(roles),
        cluster: cluster.to_owned(),
        site: site.to_owned(),
        founds_cluster: true,
    };
    run(group, 0, Change::Invite(terms))
}

fn proof(name: &str) -> Option<log::MachineProof> {
    Some(log::MachineProof { id: name.to_owned(), ..Default::default() })
}

fn join(group: &mut TestGroup, token: u8, name: &str, site: &str) -> String {
    let join = log::JoinMachine {
        invitation_digest: vec![token; 32].into(),
        proof: proof(name),
        name: name.to_owned(),
        site: site.to_owned(),
        ..Default::default()
    };
    run(group, 0, Change::Join(join))
}

fn add_roles(group: &mut TestGroup, token: u8, name: &str) -> String {
    run(group, 0, Change::AddRoles(log::AddRoles { invitation_digest: vec![token; 32].into(), proof: proof(name) }))
}

fn set_roles(group: &mut TestGroup, name: &str, roles: &[ServerKind]) -> String {
    let request = SetMachineRequest { name: name.to_owned(), roles: to_wire(roles), ..Default::default() };
    run(group, 0, Change::SetMachine(request))
}

fn set_site(group: &mut TestGroup, user: &str, cluster: &str, site: &str) -> String {
    let change = ReplicationChange::Site(log::SetClusterSite { cluster: cluster.to_owned(), site: site.to_owned() });
    let caller = Some(group.caller(user));
    group.code(Command::ChangeReplication(log::ChangeReplication { caller, change: Some(change) }))
}

/// Returns the cluster's site after the report.
fn report(group: &mut TestGroup, name: &str, id: [u8; 16], site: &str) -> String {
    ok(group.code(Command::RegisterCluster(log::RegisterCluster {
        cluster_id: id.to_vec().into(),
        name: name.to_owned(),
        generation: 1,
        site: site.to_owned(),
        members: Vec::new(),
    })));
    site::all(&group.tables).unwrap().remove(name).unwrap()
}

fn founder(group: &TestGroup) -> Option<String> {
    founding::by_name(&group.tables, "beta").unwrap().map(|it| it.founder)
}

fn record(group: &TestGroup, name: &str) -> log::MachineRecord {
    tables::by_name(&group.tables, name).unwrap().unwrap().record.0
}

#[test]
fn founder_passes_on_only_when_it_is_removed() {
    let group = &mut with_authority();
    ok(invite(group, 1, &[Gateway], "beta", "lyon"));
    (2..=5).for_each(|token| ok(invite(group, token, &[Node], "beta", "")));
    assert!(invite(group, 6, &[Node], "beta", "paris").contains("has site lyon"));
    ok(join(group, 1, "a", ""));
    assert_eq!(founder(group).unwrap(), "");
    assert!(join(group, 2, "c", "paris").contains("has site lyon"));
    ok(join(group, 2, "c", "lyon"));
    ok(join(group, 3, "b", ""));
    ok(join(group, 4, "c", ""));
    assert_eq!(founder(group).unwrap(), "c", "it has only replaced its key");
    assert_eq!(locate_machines(&group.tables).unwrap()["b"].domain, "lyon");
    ok(run(group, 0, Change::Remove("c".to_owned())));
    assert_eq!(founder(group).unwrap(), "b");
    assert_eq!(report(group, "beta", [2; 16], "paris"), "lyon");
    ok(run(group, 0, Change::Remove("b".to_owned())));
    ok(join(group, 5, "d", ""));
    assert_eq!(founder(group), None);
    ok(group.retire("root", "beta"));
    assert!(invite(group, 6, &[Node], "beta", "").contains("was retired"));
}

#[test]
fn withdrawal_releases_a_name_and_the_founder_may_give_the_site() {
    let group = &mut with_authority();
    ok(invite(group, 1, &[Node], "beta", "paris"));
    ok(run(group, 0, Change::Withdraw("01010101".to_owned())));
    assert_eq!(founder(group), None);
    ok(invite(group, 2, &[Node], "beta", ""));
    ok(join(group, 2, "a", "lyon"));
    ok(invite(group, 3, &[Supernode], "", ""));
    ok(join(group, 3, "voter", "geneva"));
    let machines = locate_machines(&group.tables).unwrap();
    assert_eq!(Vec::from_iter(machines.into_values().map(|machine| machine.domain)), ["lyon", "geneva"]);
    assert!(invite(group, 4, &[Node], "any", "").contains("cannot be a cluster"));
    assert!(invite(group, 4, &[Node], "gamma", "a,b").contains("cannot be a site"));
    assert!(invite(group, 4, &[Node], "gamma", "beta").contains("a cluster in site lyon"));
    assert!(invite(group, 4, &[Node], "lyon", "paris").contains("the site of cluster beta"));
}

#[test]
fn report_changes_the_site_but_neither_erases_it_nor_overrides_a_command() {
    let group = &mut TestGroup::new();
    assert_eq!(["paris", "", "lyon"].map(|site| report(group, "alpha", ALPHA, site)), ["paris", "paris", "lyon"]);
    assert_eq!(set_site(group, "ada", "alpha", ""), "E_DENIED");
    ok(set_site(group, "root", "alpha", ""));
    assert_eq!(report(group, "alpha", ALPHA, "paris"), "");
    ok(set_site(group, "root", "alpha", "nice"));
    assert_eq!(report(group, "alpha", ALPHA, "paris"), "nice");
}

#[test]
fn site_keeps_places_usable_and_unambiguous() {
    let group = &mut TestGroup::new();
    ok(set_site(group, "root", "alpha", "paris"));
    place::set(&group.tables, group.bucket("ada").id, &Place::new(vec!["paris".to_owned()])).unwrap();
    assert_eq!(set_site(group, "root", "alpha", "lyon"), "E_NOT_ENOUGH_CLUSTERS");
    report(group, "beta", [2; 16], "paris");
    assert_eq!(set_site(group, "root", "beta", "alpha"), "E_EXISTS");
    ok(set_site(group, "root", "alpha", "lyon"));
}

#[test]
fn token_adds_its_roles_once_and_a_lost_role_revokes_its_keys() {
    let group = &mut with_authority();
    ok(invite(group, 1, &[Node], "alpha", ""));
    ok(join(group, 1, "a", ""));
    ok(invite(group, 2, &[Supernode], "beta", ""));
    assert!(add_roles(group, 2, "a").contains("belongs to cluster alpha"));
    ok(invite(group, 3, &[Supernode], "", ""));
    ok(add_roles(group, 3, "a"));
    assert_eq!(record(group, "a").roles, to_wire(&[Node, Supernode]));

    let update = log::UpdateMachine {
        proof: proof("a"),
        keys: vec![vec![1; 32].into(), vec![2; 32].into()],
        supernode_keys: vec![vec![2; 32].into()],
        ..Default::default()
    };
    ok(run(group, 0, Change::Update(update.clone())));
    assert!(set_roles(group, "a", &[Supernode]).contains("cannot lose the role chunkserver"));
    ok(set_roles(group, "a", &[Node]));
    assert_eq!(tables::revoked_keys(&group.tables).unwrap(), [vec![2; 32]]);
    assert!(run(group, 0, Change::Update(update)).contains("has lost the role"));
    ok(add_roles(group, 3, "a"));
    assert_eq!(record(group, "a").roles, to_wire(&[Node]));
    assert_eq!(record(group, "a").dismissals.unwrap().supernodes, 1);
}

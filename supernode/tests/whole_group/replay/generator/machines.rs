//! The stored CA, invitations, machines and their settings.

use proto::machines::v1::{Authority, ChangeSettingRequest, Configuration, InviteRequest, SetMachineRequest};
use proto::names::v1::ServerKind;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;
use proto::names_log::v1::command::Body;

use super::clusters::CLUSTERS;
use super::draw::Draw;

pub fn change(draw: &Draw) -> Body {
    let name = draw.one_of(["m1", "m2"]).to_owned();
    let address = draw.one_of(["192.0.2.1", "192.0.2.2"]).to_owned();
    let proof = Some(log::MachineProof { id: draw.one_of(["a", "b"]).repeat(32), secret_digest: draw.digest() });
    let site = || draw.maybe(20, || draw.unless_fault(draw.one_of(["lyon", "paris"]), "any").to_owned());
    let roles = || {
        let all = [ServerKind::Supernode, ServerKind::Node, ServerKind::Gateway];
        Vec::from_iter(all.into_iter().filter(|_| draw.chance(70)).map(i32::from))
    };
    let keys = || Vec::from_iter(draw.maybe(30, || draw.digest()));
    let change = match draw.below(20) {
        0..3 => Change::SetAuthority(log::SetAuthority {
            authority: Some(Authority { ca_pem: draw.one_of(["old", "new"]).to_owned(), keys_pem: "keys".to_owned() }),
            replaced_ca_pem: "old".to_owned(),
            fingerprint: "00".to_owned(),
        }),
        3..6 => Change::Invite(InviteRequest {
            secret_digest: draw.digest(),
            expires_in_millis: draw.span_millis() * 10_000,
            roles: roles(),
            cluster: if draw.chance(70) { draw.one_of(CLUSTERS) } else { draw.one_of(["gamma", ""]) }.to_owned(),
            site: site().unwrap_or_default(),
            founds_cluster: draw.chance(40),
        }),
        6..9 => Change::Join(log::JoinMachine {
            invitation_digest: draw.digest(),
            proof,
            name,
            address,
            hosts: Vec::new(),
            site: site().unwrap_or_default(),
        }),
        9 => Change::Update(log::UpdateMachine {
            proof,
            keys: keys(),
            supernode_keys: keys(),
            gateway_keys: keys(),
            report: Some(log::MachineReport {
                address,
                configuration: draw.maybe(40, || Configuration {
                    applied_digest: draw.one_of(["", "a"]).to_owned(),
                    failed_digest: draw.maybe(20, || "b".to_owned()),
                    ..Default::default()
                }),
                may_restart: draw.chance(20),
                ..Default::default()
            }),
            login: draw.maybe(50, || log::MachineLogin { user_id: 1, login_id: 3 }),
        }),
        10 => Change::Remove(name),
        11..13 => Change::Withdraw(draw.one_of(["01", "02"]).repeat(4)),
        13..15 => Change::ChangeSetting(ChangeSettingRequest {
            key: draw.unless_fault(draw.one_of(["gateway.public_url", "metrics.token"]), "").to_owned(),
            value: draw.maybe(70, || draw.one_of(["a", "b"]).to_owned()),
        }),
        15..17 => Change::AddRoles(log::AddRoles { invitation_digest: draw.digest(), proof }),
        17..19 => Change::SetMachine(SetMachineRequest {
            name,
            roles: roles(),
            cluster: draw.maybe(20, || draw.one_of(CLUSTERS).to_owned()).unwrap_or_default(),
            site: site(),
            dry_run: false,
        }),
        _ => Change::RevokeKeys(log::RevokeServerKeys { digests: vec![draw.digest()] }),
    };
    Body::ChangeMachines(log::ChangeMachines {
        caller: draw.admin(),
        wall_millis: draw.wall_millis(),
        login_expires_millis: draw.now + draw.span_millis(),
        change: Some(change),
    })
}

//! A fixed log in which every command that takes a right from the holder of a delegation recalls that delegation.
//! Random logs rarely have such a holder. They also rarely count a download, revoke a link or change a role,
//! so this log does that too.

use proto::machines::v1::{Authority, InviteRequest, SetMachineRequest};
use proto::names::v1::ServerKind;
use proto::names_log::v1::change_access::Change as Access;
use proto::names_log::v1::change_machines::Change as Machines;
use proto::names_log::v1::command::Body;
use proto::names_log::v1::{self as log, change_delegations};

use super::access::{GROUP, KEY_ID_MIN};
use super::draw::Draw;
use super::{ADMIN, Generator, Plan, delegations, sso};
use crate::replay::recording::{Event, Log};

const ADA: u64 = 2;
const BOB: u64 = 3;
/// The login of the machine, which belongs to the first administrator.
const MACHINE_LOGIN: u64 = 3;
const LINK_ID: u64 = KEY_ID_MIN + 1;
const PROVIDER_GROUP: &str = "guests";
/// All rights but `manage`.
const RIGHTS: u32 = 15;

pub fn lose_rights(level: u32) -> Log {
    let mut generator = Generator::new(Plan { seed: 0, first_level: level, last_level: level, commands: 0 });
    generator.run();
    for body in give_rights(&generator.draw) {
        generator.accept(body);
    }
    let eve: u64 = generator.draw.row("SELECT user_id FROM users WHERE name = 'eve'", []).unwrap();
    let logins = [(1, MACHINE_LOGIN), (ADA, 1), (BOB, 1), (BOB, KEY_ID_MIN), (eve, 1)];
    for (mount_id, (user_id, login_id)) in (1..).zip(logins) {
        let holder = Some(log::Caller { user_id, token_generation: 1, login_id });
        generator.accept(delegations::register(holder, mount_id, "/root"));
        generator.accept(delegations::request(&generator.draw, holder, mount_id, "/root", 1));
    }
    // A recall undoes each of these, except for the last.
    let login = sso::login_of("eve", 2, &[]);
    for body in take_rights(&generator.draw).into_iter().chain([Body::SsoLogin(login)]) {
        let command = log::Command { body: Some(body), ..Default::default() };
        let reply = generator.propose(&command);
        assert!(reply.recall.is_some(), "{command:?}\n{reply:?}");
        generator.record(&Event::Checkpoint(()));
    }
    for id in generator.draw.rows::<u64>("SELECT delegation_id FROM delegations", []) {
        let delegations = vec![proto::mounts::v1::Delegation { id, kind: 0 }];
        let change = Some(change_delegations::Change::Revoke(log::Recall { delegations, ..Default::default() }));
        generator.accept(Body::ChangeDelegations(log::ChangeDelegations { change, ..Default::default() }));
    }
    for body in take_rights(&generator.draw) {
        generator.accept(body);
    }
    generator.record(&Event::Checkpoint(()));
    generator.into_log()
}

fn give_rights(draw: &Draw) -> Vec<Body> {
    let key = log::CreateKey {
        user: "bob".to_owned(),
        path: "/".to_owned(),
        rights: RIGHTS,
        key_id: KEY_ID_MIN,
        secret: vec![7; 32].into(),
        ..Default::default()
    };
    let authority = Some(Authority { ca_pem: "ca".to_owned(), keys_pem: "keys".to_owned() });
    let members = log::ChangeMembers { group: GROUP.to_owned(), add: vec!["bob".to_owned()], remove: Vec::new() };
    let link = log::CreateShare {
        path: "/root".to_owned(),
        lifetime_millis: 100_000,
        secret_digest: vec![1; 32].into(),
        key_id: LINK_ID,
        key_secret: vec![7; 32].into(),
        max_downloads: Some(2),
        ..Default::default()
    };
    let addition = log::AddRoles { invitation_digest: vec![4; 32].into(), proof: Some(proof()) };
    let roles = vec![ServerKind::Node.into()];
    let without_gateway = SetMachineRequest { name: "m1".to_owned(), roles, ..Default::default() };
    vec![
        Body::SetRole(log::SetRole { caller: ADMIN, user_id: ADA, admin: true }),
        Body::SsoLogin(sso::login_of("eve", 1, &[PROVIDER_GROUP])),
        access(draw, Access::CreateGroup(GROUP.to_owned())),
        access(draw, Access::Members(members)),
        access(draw, grant(GROUP, RIGHTS)),
        access(draw, grant(PROVIDER_GROUP, RIGHTS)),
        access(draw, Access::CreateKey(key)),
        access(draw, Access::CreateShare(link)),
        access(draw, Access::CountDownload(LINK_ID)),
        access(draw, Access::RevokeShare(LINK_ID)),
        access(draw, Access::DeleteBucket("bob".to_owned())),
        machines(draw, Machines::SetAuthority(log::SetAuthority { authority, ..Default::default() })),
        machines(draw, invite(1, ServerKind::Node)),
        machines(draw, invite(2, ServerKind::Node)),
        machines(draw, invite(3, ServerKind::Node)),
        machines(draw, Machines::Withdraw("03".repeat(4))),
        machines(draw, join(1)),
        machines(draw, invite(4, ServerKind::Gateway)),
        machines(draw, Machines::AddRoles(addition)),
        machines(draw, Machines::SetMachine(without_gateway)),
        machines(draw, log_in(MACHINE_LOGIN)),
    ]
}

fn take_rights(draw: &Draw) -> Vec<Body> {
    let members = log::ChangeMembers { group: GROUP.to_owned(), add: Vec::new(), remove: vec!["bob".to_owned()] };
    let machine: String = draw.row("SELECT name FROM machines", []).unwrap();
    vec![
        access(draw, Access::Members(members)),
        access(draw, grant(GROUP, 0)),
        access(draw, Access::DeleteGroup(GROUP.to_owned())),
        access(draw, Access::RevokeKey(KEY_ID_MIN)),
        Body::Logout(log::Logout { caller: ADMIN, user_id: BOB, login_id: None, expires_millis: 1 << 40 }),
        Body::SetPassword(log::SetPassword { caller: ADMIN, user_id: BOB, password_hash: "new".to_owned() }),
        Body::SetUserEnabled(log::SetUserEnabled { caller: ADMIN, user_id: BOB, enabled: false }),
        access(draw, Access::RemoveUser("bob".to_owned())),
        Body::SetRole(log::SetRole { caller: ADMIN, user_id: ADA, admin: false }),
        access(draw, Access::RelinkUser(sso::relink_of("eve", "other"))),
        machines(draw, log_in(MACHINE_LOGIN + 1)),
        machines(draw, join(2)),
        machines(draw, Machines::Remove(machine)),
    ]
}

fn access(draw: &Draw, change: Access) -> Body {
    Body::ChangeAccess(log::ChangeAccess { caller: ADMIN, wall_millis: draw.wall_millis(), change: Some(change) })
}

fn grant(group: &str, rights: u32) -> Access {
    Access::Grant(log::ChangeGrant {
        path: "/root".to_owned(),
        grantee: group.to_owned(),
        to_group: true,
        add: rights,
        remove: RIGHTS,
        ..Default::default()
    })
}

fn machines(draw: &Draw, change: Machines) -> Body {
    Body::ChangeMachines(log::ChangeMachines {
        caller: ADMIN,
        wall_millis: draw.wall_millis(),
        login_expires_millis: 1 << 40,
        change: Some(change),
    })
}

fn invite(number: u8, role: ServerKind) -> Machines {
    Machines::Invite(InviteRequest {
        secret_digest: vec![number; 32].into(),
        expires_in_millis: 100_000,
        roles: vec![role.into()],
        cluster: "alpha".to_owned(),
        ..Default::default()
    })
}

fn proof() -> log::MachineProof {
    log::MachineProof { id: "a".repeat(32), secret_digest: vec![1; 32].into() }
}

fn join(invitation: u8) -> Machines {
    Machines::Join(log::JoinMachine {
        invitation_digest: vec![invitation; 32].into(),
        proof: Some(proof()),
        name: "m1".to_owned(),
        address: "192.0.2.1".to_owned(),
        ..Default::default()
    })
}

fn log_in(login_id: u64) -> Machines {
    let login = Some(log::MachineLogin { user_id: 1, login_id });
    Machines::Update(log::UpdateMachine { proof: Some(proof()), login, ..Default::default() })
}

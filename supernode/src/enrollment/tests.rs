//! The expiry and the limit of invitations, on the state machine alone.

mod sites_and_roles;

use proto::machines::v1::InviteRequest;
use proto::names::v1::ServerKind;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;
use proto::names_log::v1::command::Body as Command;

use crate::machine::fixture::TestGroup;

/// Returns the message of the refusal, or `ok`.
fn run(group: &mut TestGroup, wall_millis: u64, change: Change) -> String {
    let caller = Some(group.caller("root"));
    let command = log::ChangeMachines { caller, wall_millis, login_expires_millis: 0, change: Some(change) };
    group.run(Command::ChangeMachines(command)).map_or_else(|refusal| refusal.message().to_owned(), |_| "ok".to_owned())
}

fn with_authority() -> TestGroup {
    let mut group = TestGroup::new();
    assert!(run(&mut group, 0, invite(0, 1000)).contains("do not have the CA"));
    assert!(run(&mut group, 0, join(0)).contains("is wrong"));
    assert_eq!(run(&mut group, 0, Change::SetAuthority(log::SetAuthority::default())), "ok");
    group
}

fn invite(number: u32, expires_in_millis: u64) -> Change {
    let secret_digest = number.to_be_bytes().repeat(8).into();
    let roles = vec![ServerKind::Node.into()];
    Change::Invite(InviteRequest {
        secret_digest,
        expires_in_millis,
        roles,
        cluster: "alpha".to_owned(),
        ..Default::default()
    })
}

fn join(number: u32) -> Change {
    Change::Join(log::JoinMachine {
        invitation_digest: number.to_be_bytes().repeat(8).into(),
        proof: Some(log::MachineProof { id: number.to_string(), ..Default::default() }),
        name: "host".to_owned(),
        ..Default::default()
    })
}

#[test]
fn invitation_expires_by_either_clock_but_its_retry_does_not() {
    let mut group = with_authority();
    for lifetime in [999, 30 * 86_400_000 + 1, u64::MAX] {
        assert!(run(&mut group, 0, invite(1, lifetime)).contains("1s to 30d"));
    }
    for number in [1, 2] {
        assert_eq!(run(&mut group, 5000, invite(number, 1000)), "ok");
    }
    assert_eq!(run(&mut group, 6000, join(1)), "the join token has expired", "cluster time has stood still");
    assert_eq!(run(&mut group, 5999, join(2)), "ok");
    group.now += 1000;
    assert_eq!(run(&mut group, 0, join(1)), "the join token has expired", "the wall clock was set back");
    assert_eq!(run(&mut group, 9000, join(2)), "ok");
}

#[test]
fn only_used_or_expired_invitations_make_room_for_new_ones() {
    let mut group = with_authority();
    (0..1000).for_each(|number| assert_eq!(run(&mut group, 0, invite(number, 1000)), "ok"));
    assert!(run(&mut group, 0, invite(1000, 1000)).contains("1000 invitations"));
    assert_eq!(run(&mut group, 0, join(7)), "ok");
    assert_eq!(run(&mut group, 0, invite(1000, 1000)), "ok");
    assert_eq!(run(&mut group, 1000, invite(1001, 1000)), "ok");
}

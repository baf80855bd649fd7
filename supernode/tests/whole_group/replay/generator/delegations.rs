//! The delegations of mounts.

use proto::mounts::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_delegations::Change;
use proto::names_log::v1::command::Body;

use super::draw::Draw;
use super::mounts::{Mount, directory_number};

/// No other mount has such an id.
const HOLDER_ID_MIN: u64 = 60;

/// A delegation blocks the commands of other clients, so the generator grants one only while none exists.
pub fn change(draw: &Draw) -> Body {
    let mount = Mount::choose(draw);
    let change = match draw.row::<(u64, u64)>("SELECT delegation_id, mount_id FROM delegations", []) {
        None => Change::Grant(wire::DelegateRequest {
            mount_id: mount.id,
            directory: directory_number(draw, &draw.directory_in(draw.bucket())).unwrap_or(1),
            kind: draw.one_of(1..4),
            accepts_read: draw.chance(50),
        }),
        Some((id, mount_id)) => {
            let delegations = vec![wire::Delegation { id, kind: draw.one_of([0, 0, 0, 1]) }];
            match draw.below(6) {
                0 => Change::Recall(log::Recall { delegations, ..Default::default() }),
                1 => Change::GiveBack(wire::ReturnDelegationsRequest { mount_id, delegations, unsent: None }),
                2 => Change::Unsent(unsent(draw, id)),
                _ => Change::Revoke(log::Recall { delegations, ..Default::default() }),
            }
        }
    };
    Body::ChangeDelegations(log::ChangeDelegations { caller: mount.caller, trust_millis: 1000, change: Some(change) })
}

/// Delegates the subject's bucket to a mount of its owner, unless a delegation exists.
pub fn hold(draw: &Draw) -> Body {
    if draw.row::<u64>("SELECT delegation_id FROM delegations", []).is_some() {
        return change(draw);
    }
    let path = format!("/{}", draw.bucket());
    let owner = draw.owner_of(&path);
    let mount_id = HOLDER_ID_MIN + owner;
    match draw.row::<u64>("SELECT mount_id FROM mounts WHERE mount_id = ?1", [mount_id as i64]) {
        None => register(draw.login(owner), mount_id, &path),
        Some(_) => request(draw, draw.login(owner), mount_id, &path, draw.one_of(1..4)),
    }
}

/// Registers a shared mount.
pub fn register(caller: Option<log::Caller>, mount_id: u64, path: &str) -> Body {
    let mount = Some(wire::MountDescription { path: path.to_owned(), ..Default::default() });
    let request = wire::RegisterRequest { mount_id, step: wire::Step::Begin.into(), mount, ..Default::default() };
    let change = Some(log::change_mounts::Change::Register(request));
    Body::ChangeMounts(log::ChangeMounts { caller, lease_millis: 100_000, change })
}

pub fn request(draw: &Draw, caller: Option<log::Caller>, mount_id: u64, path: &str, kind: i32) -> Body {
    let directory = directory_number(draw, path).unwrap_or(1);
    let change = Some(Change::Grant(wire::DelegateRequest { mount_id, directory, kind, accepts_read: true }));
    Body::ChangeDelegations(log::ChangeDelegations { caller, trust_millis: 1000, change })
}

fn unsent(draw: &Draw, delegation_id: u64) -> wire::UnsentChanges {
    let path = || wire::UnsentPath { path: draw.one_of(["", "a", "a/b"]).to_owned(), scope: draw.one_of(0..4) };
    wire::UnsentChanges { delegation_id, paths: draw.batch(path), linked_files: Vec::new() }
}

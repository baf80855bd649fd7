//! Users, grants, access keys, share links, and the other changes of `ChangeAccess`.

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body;

use super::draw::{Draw, USERS};
use super::{buckets, files};

pub const KEY_ID_MIN: u64 = 0x0ACC_E500_0000_0000;
pub const GROUP: &str = "staff";

/// The first of [`USERS`] is the administrator.
pub fn create_user(draw: &Draw, name: &str) -> Body {
    let admin = name == USERS[0];
    Body::CreateUser(log::CreateUser {
        caller: draw.login(1),
        name: name.to_owned(),
        password_hash: "hash".to_owned(),
        admin,
        bootstrap: admin,
        ..Default::default()
    })
}

pub fn account(draw: &Draw) -> Body {
    let caller = draw.admin();
    if let Some(user_id) = draw.row("SELECT user_id FROM users WHERE NOT enabled AND name NOT GLOB 'group:*'", []) {
        return Body::SetUserEnabled(log::SetUserEnabled { caller, user_id, enabled: true });
    }
    let user_id = draw.id("SELECT user_id FROM users WHERE user_id > 1 AND name NOT GLOB 'group:*'", []);
    match draw.below(13) {
        0 => Body::SetUserEnabled(log::SetUserEnabled { caller, user_id, enabled: false }),
        1 => Body::SetRole(log::SetRole { caller, user_id, admin: draw.chance(20) }),
        2 => Body::SetPassword(log::SetPassword { caller, user_id, password_hash: "new".to_owned() }),
        3 => {
            // The handler never names another login than the caller's.
            let caller = draw.login(user_id).map(|caller| log::Caller { login_id: 2, ..caller });
            Body::Logout(log::Logout { caller, user_id, login_id: draw.maybe(70, || 2), expires_millis: 1 << 40 })
        }
        4 => create_user(draw, draw.one_of(["eve", "team", "/"])),
        5 => Body::SetBucket(log::SetBucket { caller, name: draw.bucket().to_owned(), copies: draw.one_of(0..4) }),
        6 => Body::TrimAudit(log::TrimAudit { bytes_max: 2000 }),
        7 if draw.chance(30) => Body::DateKeys(log::DateKeys { wall_millis: 1 << 40 }),
        _ => {
            let user_id = draw.owner_of(&draw.path);
            Body::SetQuota(log::SetQuota { caller, user_id, quota_bytes: buckets::quota(draw) })
        }
    }
}

pub fn change(draw: &Draw) -> Body {
    let (caller, change) =
        if draw.chance(65) { (draw.caller(&draw.path), share(draw)) } else { (draw.admin(), administer(draw)) };
    Body::ChangeAccess(log::ChangeAccess { caller, wall_millis: draw.wall_millis(), change: Some(change) })
}

fn share(draw: &Draw) -> Change {
    let path = draw.one_of([format!("/{}", draw.bucket()), files::existing(draw)]);
    // Read-only, write-only, write and delete, all but `manage`, and any set.
    let rights = draw.one_of([3, 4, 12, 15, draw.one_of(0..33)]);
    let key_id = KEY_ID_MIN + draw.below(100);
    let secret = vec![7; 32];
    match draw.below(12) {
        0..3 => Change::CreateKey(log::CreateKey {
            path: if draw.chance(30) { "/".to_owned() } else { path },
            rights,
            lifetime_millis: draw.maybe(15, || draw.span_millis()),
            key_id,
            secret: secret.into(),
            name: draw.maybe(20, || "key".to_owned()).unwrap_or_default(),
            ..Default::default()
        }),
        3..5 => Change::CreateShare(log::CreateShare {
            path: files::existing(draw),
            lifetime_millis: draw.span_millis(),
            upload: draw.chance(50),
            secret_digest: vec![key_id as u8; 32].into(),
            key_id,
            key_secret: secret.into(),
            explicit_lifetime: draw.chance(30),
            max_downloads: draw.maybe(15, || 2),
            password_hash: draw.maybe(15, || "hash".to_owned()).unwrap_or_default(),
        }),
        5 => {
            let id = draw.id(draw.one_of(["SELECT key_id FROM access_keys", "SELECT key_id FROM shares"]), []);
            draw.one_of([Change::RevokeKey(id), Change::RevokeShare(id), Change::CountDownload(id)])
        }
        _ => {
            let grantee = draw.one_of(["ada", "bob", "bob", "bob", GROUP, ""]);
            Change::Grant(log::ChangeGrant {
                path,
                grantee: grantee.to_owned(),
                to_group: grantee == GROUP,
                to_everyone: grantee.is_empty(),
                add: if draw.chance(10) { 0 } else { rights },
                remove: 31,
                kind: draw.one_of([0, 0, 0, 1, 2, 2, 2, 3]),
            })
        }
    }
}

fn administer(draw: &Draw) -> Change {
    let name = draw.bucket().to_owned();
    let user = draw.one_of(USERS).to_owned();
    match draw.below(14) {
        0..3 => Change::CreateBucket(log::CreateBucket { name, owner: user, quota_bytes: None }),
        3..5 => Change::DeleteBucket(draw.one_of([name, "team".to_owned()])),
        5 => Change::CreateGroup(GROUP.to_owned()),
        6 => Change::Members(log::ChangeMembers { group: GROUP.to_owned(), add: vec![user], remove: Vec::new() }),
        7 => draw.one_of([
            Change::DeleteGroup(GROUP.to_owned()),
            Change::RemoveUser(draw.one_of(["bob", "eve", "team"]).to_owned()),
            Change::HandOverUser(log::HandOverUser {
                name: draw.one_of(["eve", "team", "(removed)"]).to_owned(),
                heir: user,
            }),
        ]),
        8 => Change::UserDefaults(log::UserDefaults { quota_bytes: draw.maybe(70, || draw.below(300)) }),
        _ => Change::UpdateBucket(log::UpdateBucket {
            name,
            owner: draw.maybe(10, || user),
            sets_quota: draw.chance(50),
            quota_bytes: buckets::quota(draw),
            audit_reads: None,
            max_file_size: draw.maybe(40, || log::SizeLimit { bytes: draw.maybe(40, || 50) }),
            allowed_extensions: draw.maybe(40, || log::Extensions { extensions: buckets::extensions(draw) }),
        }),
    }
}

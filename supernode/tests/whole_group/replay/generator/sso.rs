//! Logins through an identity provider.

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body;

use super::access::GROUP;
use super::draw::Draw;

const ISSUER: &str = "https://example.org";
const SUBJECTS: [&str; 2] = ["ada", "eve"];

pub fn change(draw: &Draw) -> Body {
    let subject = draw.one_of(SUBJECTS);
    if draw.chance(25) {
        let user: Option<String> = draw.row("SELECT name FROM users WHERE password_hash GLOB 'sso:*'", []);
        let replace = draw.maybe(50, || "eve".to_owned()).unwrap_or_default();
        let relink = log::RelinkUser { replace, ..relink_of(user.as_deref().unwrap_or("bob"), subject) };
        return Body::ChangeAccess(log::ChangeAccess {
            caller: draw.admin(),
            wall_millis: draw.wall_millis(),
            change: Some(Change::RelinkUser(relink)),
        });
    }
    let groups: Vec<_> = ["guests", GROUP].into_iter().filter(|_| draw.chance(50)).collect();
    let names = groups.iter().map(|name| log::GroupName { name: (*name).to_owned(), faithful: true });
    let has_claim = draw.chance(20);
    Body::SsoLogin(log::SsoLogin {
        admin: draw.maybe(30, || draw.chance(30)),
        quota_bytes: draw.maybe(30, || 1000),
        wall_millis: draw.wall_millis(),
        source: draw.source(),
        subject_claim: if has_claim { "email" } else { "" }.to_owned(),
        claimed_subject: if has_claim { subject } else { "" }.to_owned(),
        group_names: draw.maybe(50, || names.collect()).unwrap_or_default(),
        ..login_of(subject, draw.one_of(0..30), &groups)
    })
}

pub fn login_of(subject: &str, token: u8, groups: &[&str]) -> log::SsoLogin {
    log::SsoLogin {
        issuer: ISSUER.to_owned(),
        subject: subject.to_owned(),
        name: subject.to_owned(),
        groups: groups.iter().map(|name| (*name).to_owned()).collect(),
        token_digest: vec![token; 32].into(),
        replay_millis: 10_000,
        ..Default::default()
    }
}

pub fn relink_of(user: &str, subject: &str) -> log::RelinkUser {
    log::RelinkUser {
        user: user.to_owned(),
        issuer: ISSUER.to_owned(),
        claim: "sub".to_owned(),
        subject: subject.to_owned(),
        replace: String::new(),
    }
}

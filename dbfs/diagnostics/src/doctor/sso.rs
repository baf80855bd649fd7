//! Checks who may log in through the identity provider, and finds users who no longer can.

use std::collections::BTreeMap;

use cli::output::human;
use client::Client;
use client::names::SsoIdentities;
use supernode::config::{Sso, issuers};

use super::finding::Finding;

pub(super) async fn check_installation(client: &Client) -> Vec<Finding> {
    if !matches!(client.sso().provider().await, Ok(Some(_))) {
        return Vec::new();
    }
    match client.sso().identities().await {
        Ok(known) => {
            check_restriction(&known.issuer, known.restricted).into_iter().chain(check_users(&known)).collect()
        }
        Err(error) => {
            let text = format!("single sign-on was not checked: {}", common::error::chain(&error));
            vec![Finding::hint(text, "run `dbfs doctor` again, as an administrator")]
        }
    }
}

pub(super) fn check_config(config: &Sso) -> Option<Finding> {
    match config.check_claim_rules() {
        Ok(()) => check_restriction(config.issuer(), config.is_restricted()),
        Err(reason) => Some(Finding::problem(reason, "correct the setting; single sign-on fails until then")),
    }
}

/// An organization's own provider may have a restriction that DBFS cannot see, so it gets only a hint.
fn check_restriction(issuer: &str, is_restricted: bool) -> Option<Finding> {
    let text = format!("single sign-on has no restriction: every account at {issuer} can log in and store files");
    let fix = "set supernode.sso.allowed_groups or supernode.sso.allowed_domains";
    match issuer {
        "" => None,
        _ if is_restricted => Some(Finding::ok("single sign-on admits only certain groups or domains")),
        _ if issuers::is_public(issuer) => Some(Finding::problem(
            format!("single sign-on has no restriction, and anyone can register at {issuer}, so it creates no users"),
            format!("{fix}, and check the existing users with `dbfs user list`"),
        )),
        _ => Some(Finding::hint(text, fix)),
    }
}

fn check_users(known: &SsoIdentities) -> Vec<Finding> {
    let mut counts = BTreeMap::<String, u64>::new();
    for identity in known.users.values() {
        if identity.issuer != known.issuer {
            *counts.entry(format!("issuer {}", identity.issuer)).or_default() += 1;
        } else if identity.claim != known.subject_claim && identity.claim != "sub" {
            *counts.entry(format!("subject claim {}", identity.claim)).or_default() += 1;
        }
    }
    let report = |(former, count)| {
        let text = format!("{} of the former {former} cannot log in", human::count(count, "user"));
        Finding::hint(text, "run `dbfs user relink`; see \"Relink accounts\" in docs/sso.md")
    };
    counts.into_iter().map(report).collect()
}

#[cfg(test)]
mod tests {
    use client::names::SsoIdentity;

    use super::*;
    use crate::doctor::finding::State;

    #[test]
    fn provider_without_a_restriction_is_reported() {
        for (yaml, state) in [
            ("{}", None),
            ("{issuer: 'https://id.example', admin_group: ops}", Some(State::Hint)),
            ("{issuer: 'https://accounts.google.com/'}", Some(State::Problem)),
            ("{issuer: 'https://accounts.google.com', allowed_domains: [example.org]}", Some(State::Ok)),
            ("{issuer: 'https://id.example', allowed_groups: [staff]}", Some(State::Ok)),
            ("{issuer: 'https://id.example', allowed_domains: ['*']}", Some(State::Problem)),
        ] {
            assert_eq!(check_config(&common::config::parse(yaml).unwrap()).map(|it| it.state), state, "{yaml}");
        }
    }

    #[test]
    fn users_of_a_former_issuer_or_claim_are_reported() {
        let mut known = SsoIdentities::default();
        known.issuer = "new".to_owned();
        known.subject_claim = "oid".to_owned();
        for [issuer, claim] in [["old", "sub"], ["old", "oid"], ["new", "sub"], ["new", "oid"], ["new", "uid"]] {
            let identity = SsoIdentity { issuer: issuer.into(), claim: claim.into(), subject: "1".into() };
            known.users.insert(format!("{issuer}-{claim}"), identity);
        }
        assert_eq!(
            Vec::from_iter(check_users(&known).into_iter().map(|finding| finding.text)),
            ["2 users of the former issuer old cannot log in", "1 user of the former subject claim uid cannot log in"]
        );
    }
}

//! Applies the settings to a user's claims: decides whether the user may log in, and builds the command.
//!
//! Invariant: a login removes a membership only on a complete list of the user's groups, because the loss of a right
//! ends share links permanently. The console shows no hints, so each message includes its remedy.

use std::collections::BTreeSet;

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};
use rusqlite::Connection;
use serde_json::Value;

use super::core::spelling;
use crate::config::{Sso, issuers};
use crate::context::identity::provider::{failure, quote};
use crate::core::id_token::{self, GOOGLE, Verified, claim, text};
use crate::core::refusal::Refusal;
use crate::core::user_name::{DEFAULT_SUBJECT_CLAIM, SUBJECT_BYTES_MAX};
use crate::model::access::user;
use crate::model::error::ApplyError;

/// These two bound the size of a command.
const GROUPS_MAX: usize = 1000;
const CLAIM_BYTES_MAX: usize = 255;

/// The claims of the ID token, and then those of the userinfo endpoint.
type Sources<'a> = [&'a Value; 2];

/// Whether the ID token lacks a claim that the userinfo endpoint may have.
pub(super) fn needs_profile(config: &Sso, token: &Value) -> bool {
    let lacks = |name: &str| !name.is_empty() && claim(token, name).is_none();
    let needs_email = !config.allowed_domains.is_empty() || config.subject_claim() == "email";
    [config.name_claim.as_str(), config.groups_claim.as_str(), config.subject_claim()].into_iter().any(lacks)
        || withholds_groups(token, &config.groups_claim)
        || (needs_email && verified_email(token).is_none())
}

/// Returns the command with all of the user's groups. [`admit`] bounds them.
/// Errors: the user may not log in, or a claim is missing or incomplete.
pub(super) fn plan_login(config: &Sso, id: &Verified, profile: &Value) -> Result<log::SsoLogin, RpcError> {
    config.check_claim_rules().map_err(failure)?;
    let sources = [&id.claims, profile];
    check_domain(config, sources)?;
    let name = read_name(config, sources);
    let groups = read_groups(&config.groups_claim, sources)?;
    let is_in = |group: &String| groups.contains(id_token::group(group));
    if !config.allowed_groups.is_empty() && !config.allowed_groups.iter().chain([&config.admin_group]).any(is_in) {
        return Err(refused(format!("{} is in no group that may log in; ask an administrator", quote(&name))));
    }
    Ok(log::SsoLogin {
        name,
        quota_bytes: Some(config.quota_bytes.get()).filter(|bytes| *bytes > 0),
        groups: groups.iter().map(|group| (*group).to_owned()).collect(),
        admin: (!config.admin_group.is_empty()).then(|| is_in(&config.admin_group)),
        token_digest: id.digest.as_bytes().to_vec().into(),
        replay_millis: id.valid_millis,
        ..identify(config, id, profile)?
    })
}

/// Returns a command with only the fields that identify the user.
pub(super) fn identify(config: &Sso, id: &Verified, profile: &Value) -> Result<log::SsoLogin, RpcError> {
    let issuer = config.issuer().to_owned();
    let mut login = log::SsoLogin { issuer, subject: id.subject.clone(), ..log::SsoLogin::default() };
    if config.subject_claim() != DEFAULT_SUBJECT_CLAIM {
        login.subject_claim = config.subject_claim().to_owned();
        login.claimed_subject = read_subject(&login.subject_claim, [&id.claims, profile])?;
    }
    Ok(login)
}

/// Applies the rules that depend on the tables. Anyone can get an account at a public provider, and create groups
/// there. Such a provider therefore creates users only under a restriction, and its groups are mapped only if they are
/// at or below a group in the settings.
/// Errors: the user is new, and may not be created.
pub(super) fn admit(tables: &Connection, config: &Sso, mut login: log::SsoLogin) -> Result<log::SsoLogin, ApplyError> {
    if issuers::is_public(config.issuer()) {
        if !config.is_restricted() && user::of_sso_login(tables, &login)?.is_none() {
            let message = "you have no account here. Anyone can register at this identity provider, so an \
                           administrator must first set supernode.sso.allowed_domains or allowed_groups";
            return Err(Refusal::new(Kind::Denied, ErrorCode::Sso, message).into());
        }
        let is_mapped = "SELECT EXISTS (SELECT 1 FROM group_claims WHERE claim = ?1)";
        for group in std::mem::take(&mut login.groups) {
            if is_within_settings(config, &group) || row::one::<bool>(tables, is_mapped, [&group])? {
                login.groups.push(group);
            }
        }
    }
    Ok(limit_groups(tables, login)?)
}

fn is_within_settings(config: &Sso, group: &str) -> bool {
    let mut named = config.allowed_groups.iter().chain([&config.admin_group]).map(|name| id_token::group(name));
    named.any(|name| {
        !name.is_empty() && group.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    })
}

/// Leaves out the groups that do not fit into a command, but none that the user is a member of.
pub(super) fn limit_groups(tables: &Connection, mut login: log::SsoLogin) -> rusqlite::Result<log::SsoLogin> {
    let reported = login.groups.len();
    login.groups.retain(|group| group.len() <= CLAIM_BYTES_MAX);
    if login.groups.len() > GROUPS_MAX
        && let Some(user) = user::of_sso_login(tables, &login)?
    {
        let query = "SELECT claim FROM claimed_members JOIN group_claims USING (group_id) WHERE user_id = ?1";
        let held = BTreeSet::from_iter(row::all::<String>(tables, query, [sql(user.id)])?);
        login.groups.sort_by_key(|group| !held.contains(group));
    }
    login.groups.truncate(GROUPS_MAX);
    login.groups.sort();
    if login.groups.len() < reported {
        let subject = &login.subject;
        tracing::warn!(subject, "ignoring groups of a user: there are too many, or their names are too long");
    }
    Ok(login)
}

fn check_domain(config: &Sso, sources: Sources<'_>) -> Result<(), RpcError> {
    if config.allowed_domains.is_empty() {
        return Ok(());
    }
    // A private Google account can have a verified address of a company, and keeps it after leaving the company.
    let domain = if config.issuer() == GOOGLE {
        let domain = sources.into_iter().find_map(|claims| text(claims, "hd"));
        domain.ok_or_else(|| refused("this Google account belongs to no organization; use your work account"))?
    } else {
        require_email(sources, "allowed_domains")?.split_once('@').unwrap_or_default().1
    };
    if config.allows_domain(domain) {
        return Ok(());
    }
    Err(refused(format!("the domain {} may not log in; use another account, or ask an administrator", quote(domain))))
}

fn require_email<'a>(sources: Sources<'a>, setting: &str) -> Result<&'a str, RpcError> {
    sources.into_iter().find_map(verified_email).ok_or_else(|| {
        refused(format!(
            "the identity provider reports no verified email address, which supernode.sso.{setting} requires; \
             verify your address there, or ask an administrator"
        ))
    })
}

/// Entra ID sends the optional claim `xms_edov` in place of `email_verified`.
fn verified_email(claims: &Value) -> Option<&str> {
    let verified = claim(claims, "email_verified").or_else(|| claim(claims, "xms_edov"));
    text(claims, "email").filter(|_| verified.is_some_and(is_true))
}

/// Some providers send booleans as strings.
fn is_true(value: &Value) -> bool {
    *value == true || value.as_str().is_some_and(|text| text == "1" || text.eq_ignore_ascii_case("true"))
}

fn read_subject(name: &str, sources: Sources<'_>) -> Result<String, RpcError> {
    let subject = match sources.into_iter().find_map(|claims| claim(claims, name)) {
        _ if name == "email" => require_email(sources, "subject_claim")?.to_owned(),
        Some(Value::String(subject)) => subject.clone(),
        // Two different numbers can round to the same float.
        Some(Value::Number(subject)) if !subject.is_f64() => subject.to_string(),
        _ => String::new(),
    };
    if subject.trim().is_empty() || subject.len() > SUBJECT_BYTES_MAX {
        return Err(refused(format!(
            "the identity provider sends no claim {} with 1 to {SUBJECT_BYTES_MAX} bytes of text; ask an \
             administrator to check supernode.sso.subject_claim",
            quote(name)
        )));
    }
    Ok(subject)
}

/// The first claim that has a letter or digit for a user name, in ASCII.
fn read_name(config: &Sso, sources: Sources<'_>) -> String {
    let names = [config.name_claim.as_str(), "email", "name"].into_iter();
    let texts = names.flat_map(|name| sources.map(|claims| text(claims, name))).flatten();
    let is_usable = |name: &String| name.chars().take_while(|it| *it != '@').any(char::is_alphanumeric);
    let mut name = texts.map(spelling::transliterate).find(is_usable).unwrap_or_default();
    name.truncate(CLAIM_BYTES_MAX);
    name
}

/// An absent claim means no groups, because most providers omit an empty list.
fn read_groups<'a>(name: &str, sources: Sources<'a>) -> Result<BTreeSet<&'a str>, RpcError> {
    if name.is_empty() {
        return Ok(BTreeSet::new());
    }
    let is_withheld = |claims: &Value| withholds_groups(claims, name);
    let listed = sources.into_iter().filter(|claims| !is_withheld(claims)).find_map(|claims| claim(claims, name));
    let groups = listed.map_or(Some(BTreeSet::new()), id_token::groups).ok_or_else(|| {
        refused(format!(
            "the identity provider's claim {} is not a list of group names; ask an administrator to check \
             supernode.sso.groups_claim",
            quote(name)
        ))
    })?;
    if groups.is_empty() && sources.into_iter().any(is_withheld) {
        return Err(refused(
            "you are in too many groups, so the identity provider sends a reference instead of them (group overage: \
             _claim_names or hasgroups). Your account is unchanged. Ask an administrator to have the provider send \
             only the groups that are assigned to DBFS, or to use roles as supernode.sso.groups_claim",
        ));
    }
    Ok(groups)
}

/// Whether the claim `name` must be fetched elsewhere (OpenID Connect Core, section 5.6.2). Entra ID does this above
/// 200 groups.
fn withholds_groups(claims: &Value, name: &str) -> bool {
    let outermost = name.split('.').next().unwrap_or(name);
    let has_reference = |names: &Value| names.get(name).or_else(|| names.get(outermost)).is_some();
    claims.get("_claim_names").is_some_and(has_reference)
        || (name == "groups" && claims.get("hasgroups").is_some_and(is_true))
}

pub(super) fn refused(message: impl Into<String>) -> RpcError {
    RpcError::new(Kind::Denied, ErrorCode::Sso, message.into())
}

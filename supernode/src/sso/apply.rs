//! Records a login whose ID token the leader has verified: creates the user, and sets their role and groups.
//!
//! Invariant (P9): only the identity selects an account, never a name. A group stands for at most one of the provider's
//! groups.

use std::collections::BTreeSet;

use common::error::Kind;
use common::ids::UserId;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::{GROUPS_MAX, GROUPS_PER_USER_MAX};
use raft_server::row::{self, NUMBER_MAX, sql, unreadable};
use rusqlite::Connection;

use super::core::names;
use crate::access::apply::{create_user, groups};
use crate::core::refusal::Refusal;
use crate::core::user_name::Identity;
use crate::model::access::group::{self, Group};
use crate::model::access::user::{self, User};
use crate::model::access::{revocation, user_defaults};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_log;
use crate::model::audit::event::{Event, Topic};
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::delegations::commands::OnConflict;
use crate::model::delegations::terms::RightsLoss;
use crate::model::error::ApplyError;

const EXPIRED_PER_COMMAND_MAX: u32 = 100;

/// Each change has its own audit record.
impl LogCommand for log::SsoLogin {
    fn declare(&self) -> Declaration<'_> {
        // The command cannot be repeated, because the provider accepts each code once.
        let effects = Effects { on_conflict: OnConflict::Keep, ..Effects::on_rights(Some(RightsLoss::SsoUser(self))) };
        let numbers = [self.quota_bytes.unwrap_or(0), self.wall_millis];
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, numbers, effects)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let refuse = |message: &str| Err(Refusal::new(Kind::Denied, ErrorCode::Sso, message).into());
        // An administrator from the provider would prevent the creation of the local one.
        if !user::an_administrator_exists(at.tables)? {
            return refuse("the first administrator has not been created yet");
        }
        let digest = hex::encode(&self.token_digest);
        let identity = Identity::of_login(self);
        if row::one(at.tables, "SELECT EXISTS (SELECT 1 FROM used_tokens WHERE digest = ?1)", [&digest])? {
            return refuse("the ID token was already used");
        }
        let user = match user::of_sso_login(at.tables, self)? {
            Some(user) if !user.enabled => return refuse("your account is disabled; ask an administrator"),
            Some(user) => user,
            None => create(at, self, identity.encode())?,
        };
        let forget = "DELETE FROM used_tokens WHERE digest IN
            (SELECT digest FROM used_tokens WHERE expires_millis < ?1 ORDER BY expires_millis, digest LIMIT ?2)";
        row::execute(at.tables, forget, (sql(at.now), EXPIRED_PER_COMMAND_MAX))?;
        let expires = at.now.as_millis().saturating_add(self.replay_millis).min(NUMBER_MAX);
        row::execute(
            at.tables,
            "INSERT INTO used_tokens (digest, expires_millis) VALUES (?1, ?2)",
            (digest, sql(expires)),
        )?;

        let login = Login { tables: at.tables, command: self, user: &user };
        if user.password_hash != identity.encode() {
            user::set_identity(at.tables, user.id, &identity.encode())?;
            login.audit_user(Topic::Settings, "user.relink", &identity.describe())?;
        }
        if let Some(admin) = self.admin.filter(|admin| *admin != user.admin) {
            if !admin {
                revocation::end_all(at.tables, user.id)?;
            }
            row::execute(at.tables, "UPDATE users SET admin = ?2 WHERE user_id = ?1", (sql(user.id), admin))?;
            login.audit_user(Topic::Administration, "user.role", if admin { "admin" } else { "user" })?;
        }
        login.set_groups()?;
        Ok(Reply::UserMade(log::UserMade { user_id: Some(user.id.get()) }))
    }
}

fn create(at: ApplyContext<'_>, command: &log::SsoLogin, identity: String) -> Result<User, ApplyError> {
    for name in names::of_user(&command.name, &identity) {
        if !create_user::is_taken(at.tables, &name)? {
            let quota_bytes = command.quota_bytes.or(user_defaults::quota_bytes(at.tables)?);
            let wall_millis = command.wall_millis;
            let new = log::CreateUser { name, password_hash: identity, quota_bytes, wall_millis, ..Default::default() };
            let user = create_user::insert(at, &new)?;
            let detail = format!("user {}", Identity::of_login(command).describe());
            Login { tables: at.tables, command, user: &user }.audit_user(Topic::Settings, "user.add", &detail)?;
            return Ok(user);
        }
    }
    Err(Refusal::new(Kind::Denied, ErrorCode::Sso, "every user name that is similar to yours is taken").into())
}

struct Login<'a> {
    tables: &'a Connection,
    command: &'a log::SsoLogin,
    user: &'a User,
}

impl Login<'_> {
    /// Groups beyond a limit are left out, and named in the audit log.
    fn set_groups(&self) -> rusqlite::Result<()> {
        let (tables, user) = (self.tables, self.user.id);
        let mut claimed = Vec::new();
        for claim in &self.command.groups {
            let query = "SELECT group_id FROM group_claims WHERE claim = ?1";
            claimed.push((row::first::<UserId>(tables, query, [claim])?, claim));
        }
        let query = "SELECT group_id FROM claimed_members WHERE user_id = ?1 ORDER BY group_id";
        for group in row::all::<UserId>(tables, query, [sql(user)])? {
            if claimed.iter().all(|(id, _)| *id != Some(group)) {
                let leave = "DELETE FROM group_members WHERE user_id = ?1 AND group_id = ?2";
                row::execute(tables, leave, [sql(user), sql(group)])?;
                self.audit_membership(group, "remove")?;
            }
        }
        // Known groups come first, because they may have grants.
        claimed.sort_by_key(|(id, _)| id.is_none());
        let (mut own, mut ignored) = (BTreeSet::from_iter(group::of_user(tables, user)?), Vec::new());
        for (known, claim) in claimed {
            let has_room = (own.len() as u64) < GROUPS_PER_USER_MAX;
            match if known.is_none() && has_room { self.bind_group(claim)? } else { known } {
                Some(group) if own.contains(&group) => {}
                Some(group) if has_room => {
                    own.insert(group);
                    let ids = || [sql(user), sql(group)];
                    row::execute(tables, "INSERT INTO group_members (user_id, group_id) VALUES (?1, ?2)", ids())?;
                    row::execute(tables, "INSERT INTO claimed_members (user_id, group_id) VALUES (?1, ?2)", ids())?;
                    self.audit_membership(group, "add")?;
                }
                _ => ignored.push(claim),
            }
        }
        let Some(first) = ignored.first() else { return Ok(()) };
        let detail = format!("ignored={} first=\"{}\"", ignored.len(), first.escape_default());
        self.audit_user(Topic::Settings, "group.limit", &detail)
    }

    /// Chooses or creates the group that stands for `claim` from now on. Returns `None` at the limit on groups.
    fn bind_group(&self, claim: &str) -> rusqlite::Result<Option<UserId>> {
        for (name, may_exist) in self.candidate_names(claim)? {
            let is_bound = "SELECT EXISTS (SELECT 1 FROM group_claims WHERE group_id = ?1)";
            let (action, id) = match group::by_name(self.tables, &name)? {
                Some(Group { id, .. }) if may_exist && !row::one::<bool>(self.tables, is_bound, [sql(id)])? => {
                    ("group.claim", id)
                }
                None if group::count(self.tables)? < GROUPS_MAX => {
                    ("group.create", groups::insert(self.tables, &name)?)
                }
                _ => continue,
            };
            row::execute(self.tables, "INSERT INTO group_claims (group_id, claim) VALUES (?1, ?2)", (sql(id), claim))?;
            let detail = format!("claim=\"{}\"", claim.escape_default());
            self.audit(Topic::Settings.event(action, "", &format!("group:{name}"), &detail))?;
            return Ok(Some(id));
        }
        Ok(None)
    }

    /// The names for the group of `claim`, best first, and whether each may select an existing group.
    fn candidate_names(&self, claim: &str) -> rusqlite::Result<[(String, bool); 2]> {
        let plain = names::simplify(claim, "group");
        let distinct = names::with_digest(&plain, claim);
        let is_exact = claim.is_ascii() && claim.len() == plain.len();
        let proposed = self.command.groups.iter().zip(&self.command.group_names).find(|(group, _)| *group == claim);
        match proposed {
            // An earlier release may have created the group `distinct`, and a salvage restores it without its mapping.
            Some((_, log::GroupName { name, faithful }))
                if !is_exact && group::by_name(self.tables, &distinct)?.is_none() =>
            {
                // Different words can have the same transliteration, so it must not select a group that is in use.
                let may_exist = *faithful && (claim.is_ascii() || !self.has_members(name)?);
                Ok([(name.clone(), may_exist), (names::with_digest(name, claim), true)])
            }
            _ => Ok([(plain, is_exact), (distinct, true)]),
        }
    }

    fn has_members(&self, name: &str) -> rusqlite::Result<bool> {
        let Some(group) = group::by_name(self.tables, name)? else { return Ok(false) };
        row::one(self.tables, "SELECT EXISTS (SELECT 1 FROM group_members WHERE group_id = ?1)", [sql(group.id)])
    }

    fn audit_membership(&self, group: UserId, change: &str) -> rusqlite::Result<()> {
        let group = group::by_id(self.tables, group)?.ok_or_else(|| unreadable("a membership has no group"))?;
        let detail = format!("{change}={}", self.user.name);
        self.audit(Topic::Settings.event("group.members", "", &format!("group:{}", group.name), &detail))
    }

    fn audit_user(&self, topic: Topic, action: &str, detail: &str) -> rusqlite::Result<()> {
        self.audit(topic.event(action, "", &format!("user:{}", self.user.name), detail))
    }

    fn audit(&self, event: Event) -> rusqlite::Result<()> {
        audit_log::append(self.tables, event.with_user(self.user.name.clone()).with_source(self.command.source.clone()))
    }
}

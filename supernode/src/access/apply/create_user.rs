//! Creates a user, and the bucket of the same name.

use common::error::Kind;
use common::ids::UserId;
use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::TableRow;
use rusqlite::Connection;

use super::describe;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::core::user_name::{check_name, is_identity};
use crate::model::access::revoke_keys::BucketKeys;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::buckets::{bucket, create_delete};
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::counter;
use crate::model::fields::caller;

impl LogCommand for log::CreateUser {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, ref name, password_hash: _, admin, quota_bytes, wall_millis, bootstrap: _ } = *self;
        let role = describe::role(admin);
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Adds,
            largest_number: largest(caller, [quota_bytes.unwrap_or(0), wall_millis]),
            audit: Audit::of(caller, move |_| Ok(Topic::Settings.event("user.add", "", &format!("user:{name}"), role))),
            effects: Effects::WATCHED,
            reply: RpcReply::built(|at, reply, proposed| match reply {
                Reply::UserMade(log::UserMade { user_id: Some(id) }) => describe::reply(at, *id),
                _ => Ok(proposed),
            }),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        if self.bootstrap {
            if user::an_administrator_exists(at.tables)? {
                return Ok(Reply::UserMade(log::UserMade { user_id: None }));
            }
        } else {
            check(caller(at, self.caller)?, Action::Administer("create users"))?;
        }
        check_name(&self.name)?;
        let name = self.name.as_str();
        if is_taken(at.tables, name)? {
            let message = format!("there is a user or bucket '{name}' already");
            return Err(Refusal::new(Kind::Conflict, ErrorCode::UserExists, message).into());
        }
        if is_identity(&self.password_hash) && user::by_identity(at.tables, &self.password_hash)?.is_some() {
            let message = format!("the single sign-on of '{name}' already belongs to another user");
            return Err(Refusal::new(Kind::Conflict, ErrorCode::UserExists, message).into());
        }
        Ok(Reply::UserMade(log::UserMade { user_id: Some(insert(at, self)?.id.get()) }))
    }
}

pub(crate) fn is_taken(tables: &Connection, name: &str) -> rusqlite::Result<bool> {
    Ok(user::by_name(tables, name)?.is_some() || bucket::by_name(tables, name)?.is_some())
}

/// Inserts the user and their bucket. The caller has checked the command.
pub(crate) fn insert(at: ApplyContext<'_>, command: &log::CreateUser) -> rusqlite::Result<User> {
    let name = command.name.as_str();
    let user = User {
        id: UserId::new(counter::USER.next(at.tables)?),
        name: name.to_owned(),
        password_hash: command.password_hash.clone(),
        admin: command.admin,
        enabled: true,
        token_generation: 1,
        quota_bytes: command.quota_bytes,
        used_bytes: 0,
        reserved_bytes: 0,
        uploads_open: 0,
        uploads_failed: 0,
        entries: 0,
        replies_bytes: 0,
        keys_refused_before: ClusterTime::default(),
        created_wall_millis: command.wall_millis,
    };
    user.insert(at.tables)?;
    create_delete::insert(at, name, user.id, command.wall_millis, BucketKeys::Revoked)?;
    Ok(user)
}

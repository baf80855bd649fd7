//! Creates a user, and the bucket of the same name.
//!
//! The bucket of a removed user keeps its name under its new owner. A later user of that name gets a bucket with a
//! number instead, and no right in the old one (P9).

use common::error::Kind;
use common::ids::UserId;
use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use proto::account::USER_NAME_BYTES_MAX;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::TableRow;
use rusqlite::Connection;

use super::describe;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::core::user_name::{check_name, is_identity};
use crate::model::access::heirs;
use crate::model::access::revoke_keys::BucketKeys;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::buckets::{bucket, create_delete};
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::counter;
use crate::model::fields::caller;

/// Leaves room for a hyphen and a number of 8 digits.
const BUCKET_STEM_BYTES_MAX: usize = USER_NAME_BYTES_MAX - 9;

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
        if is_taken(at.tables, name)? && !is_name_of_removed_user(at.tables, name)? {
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

fn is_name_of_removed_user(tables: &Connection, name: &str) -> rusqlite::Result<bool> {
    Ok(user::by_name(tables, name)?.is_none() && heirs::by_name(tables, name)?.is_some())
}

/// The first of `name`, `name-2`, `name-3` and so on that no user or bucket has.
fn free_bucket_name(tables: &Connection, name: &str) -> rusqlite::Result<String> {
    let mut candidate = name.to_owned();
    let mut number = 1;
    while is_taken(tables, &candidate)? {
        number += 1;
        candidate = format!("{name:.BUCKET_STEM_BYTES_MAX$}-{number}");
    }
    Ok(candidate)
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
    let bucket_name = free_bucket_name(at.tables, name)?;
    user.insert(at.tables)?;
    create_delete::insert(at, &bucket_name, user.id, command.wall_millis, BucketKeys::Revoked)?;
    Ok(user)
}

//! Keeps the access key of `supernode.admin` in place, so that S3 clients work without a setup step.
//!
//! Each process does this once, when it first leads. It revokes only keys that have the name [`NAME`].

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;
use rusqlite::Connection;
use server::background::Step;

use crate::context::Context;
use crate::core::key_id::AccessKeyId;
use crate::model::access::key::SEED_BYTES;
use crate::model::access::{access_key, key_details, user};

const NAME: &str = "supernode.admin";

pub(crate) async fn ensure(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let admin = context.config.admin.clone();
    if admin.access_key_id.is_empty() {
        return Ok(Step::Done);
    }
    if !context.read_local(|tables| Ok(user::an_administrator_exists(tables)?)).await? {
        return Ok(Step::NotYet);
    }
    let name = admin.user.clone();
    let query = move |tables: &Connection| {
        let user = user::require_by_name(tables, &name)?;
        let keys = access_key::of_user(tables, user.id)?;
        let details = keys.iter().map(|key| key_details::of_key(tables, key.id));
        Ok((user, details.collect::<rusqlite::Result<Vec<_>>>()?))
    };
    let (user, keys) = context.read(query).await?;
    let (wanted, others): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| {
        key.shown_id().eq_ignore_ascii_case(&admin.access_key_id) && key.chosen_secret.matches(&admin.secret_access_key)
    });
    let outdated = others.iter().filter(|key| key.name == NAME);
    let mut changes: Vec<_> = outdated.map(|key| Change::RevokeKey(key.id.login())).collect();
    if wanted.is_empty() {
        changes.push(Change::CreateKey(log::CreateKey {
            path: "/".to_owned(),
            rights: Rights::ALL.bits(),
            key_id: AccessKeyId::from_random(context.random.number()).login(),
            secret: context.random.bytes::<SEED_BYTES>().to_vec().into(),
            name: NAME.to_owned(),
            chosen_id: admin.access_key_id,
            chosen_secret: admin.secret_access_key,
            ..log::CreateKey::default()
        }));
    }
    let caller = Some(log::Caller { user_id: user.id.get(), token_generation: user.token_generation, login_id: 0 });
    for change in changes {
        let command = log::ChangeAccess { caller, wall_millis: context.clock.wall().as_millis(), change: Some(change) };
        context.propose_in(epoch, Command::ChangeAccess(command)).await?;
    }
    if wanted.is_empty() {
        tracing::info!(user = admin.user, "configured access key created");
    }
    Ok(Step::Done)
}

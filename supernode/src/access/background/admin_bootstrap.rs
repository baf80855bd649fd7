//! Creates the first administrator from the configuration, if the installation has none.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::Epoch;
use common::text::Secret;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use server::background::Step;
use zeroize::Zeroizing;

use crate::context::Context;
use crate::context::names_group::unexpected_reply;
use crate::core::user_name::{check_name, check_password};
use crate::model::access::user;

/// How long to wait for the latest feature level, which a group with an older member never reaches.
const LEVEL_WAIT_MAX: Duration = Duration::from_secs(10);
const LEVEL_POLL_PERIOD: Duration = Duration::from_millis(20);

pub(crate) async fn create(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let admin = &context.config.admin;
    if admin.user.is_empty() {
        return Ok(Step::Done);
    }
    if context.read_local(|tables| Ok(user::an_administrator_exists(tables)?)).await? {
        return Ok(Step::Done);
    }
    let password = read_password(&context)?;
    check_name(&admin.user).and_then(|()| check_password(&password))?;
    let command = log::CreateUser {
        caller: None,
        name: admin.user.clone(),
        password_hash: context.passwords.hash(password, None).await?,
        admin: true,
        quota_bytes: None,
        wall_millis: context.clock.wall().as_millis(),
        bootstrap: true,
    };
    // A new group may still be at the previous level, whose rules the first requests should not get.
    let begun = context.clock.now();
    while !context.is_upgraded() && context.clock.now().since(begun) < LEVEL_WAIT_MAX {
        context.clock.sleep(LEVEL_POLL_PERIOD).await;
    }
    let Reply::UserMade(made) = context.propose_in(epoch, Command::CreateUser(command)).await? else {
        return Err(unexpected_reply());
    };
    if made.user_id.is_some() {
        tracing::info!(user = admin.user, "first administrator created");
    }
    Ok(Step::Done)
}

fn read_password(context: &Context) -> Result<Zeroizing<String>, RpcError> {
    let path = &context.config.admin.password_file;
    let password = Secret::read_file(path).map_err(|error| {
        let reason = format!("cannot read the password of the first administrator, {}: {error}", path.display());
        RpcError::new(Kind::Invalid, ErrorCode::Config, reason)
    })?;
    if let Some(warning) = password.warning("the password of the first administrator") {
        tracing::warn!(path = %path.display(), "{warning}");
    }
    Ok(Zeroizing::new(password.text))
}

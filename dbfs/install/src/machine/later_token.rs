//! Uses a token on a machine that the installation knows, to give it further roles.
//!
//! Invariant: only a valid token for another cluster or site prevents the start. Any other token may be left in a
//! script, and supernodes that do not answer may be waiting for this machine.

use cli::context::Context;
use cli::output::failure::Failure;
use client::machines::{MachineKey, ServerRole};
use proto::error::ErrorCode;

use super::data_dir::DataDir;
use super::join::{Inviter, digest_of};
use super::record::Record;
use super::settings::Settings;
use super::{master_key, roles};

pub(super) async fn add_roles(
    context: &Context,
    inviter: &Inviter,
    data: &DataDir,
    record: &mut Record,
    key: &MachineKey,
    settings: &Settings,
) -> Result<(), Failure> {
    let mut membership = match inviter.client.machines().add_roles(&inviter.token, key).await {
        Ok(membership) => membership,
        Err(error) if error.error_code() == ErrorCode::Config => return Err(error.into()),
        Err(error) => {
            warn_unused(context, &Failure::from(error).message);
            return Ok(());
        }
    };
    let gained = Vec::from_iter(membership.roles.iter().copied().filter(|role| !record.roles.contains(role)));
    if gained.is_empty() {
        warn_unused(context, &format!("the machine keeps the roles {}", ServerRole::join(&membership.roles)));
    } else {
        context.console.note(&format!("{} has gained the roles {}", record.name, ServerRole::join(&gained)));
        record.other_token_digests.push(digest_of(&inviter.token));
    }
    if let Some(reason) = master_key::defer_supernode(context, record, settings, &mut membership).await {
        context.console.warn(&reason);
    }
    record.follow(&membership);
    roles::add_missing(record, data.path());
    Ok(())
}

pub(super) fn warn_unused(context: &Context, reason: &str) {
    context.console.warn(&format!("the join token adds no role: {reason}"));
}

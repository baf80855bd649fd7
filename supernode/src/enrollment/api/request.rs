//! Converts the parts that several requests share.

use prost::bytes::Bytes;
use proto::error::{ErrorCode, RpcError};
use proto::machines::v1::MachineKey;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;
use proto::names_log::v1::command::Body as Command;

use crate::context::Context;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;

pub(super) fn digest(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(blake3::hash(bytes).as_bytes())
}

pub(super) fn proof_of(key: Option<&MachineKey>) -> Result<log::MachineProof, RpcError> {
    let is_valid = |text: &str| (32..=64).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_hexdigit());
    let key = key.filter(|key| is_valid(&key.id) && is_valid(&key.secret)).ok_or_else(|| {
        Refusal::invalid(ErrorCode::Invalid, "a machine's id and secret must each have 32 to 64 hexadecimal digits")
    })?;
    let secret_digest = digest(key.secret.to_ascii_lowercase().as_bytes());
    Ok(log::MachineProof { id: key.id.to_ascii_lowercase(), secret_digest })
}

pub(super) fn command(context: &Context, session: Option<LoginSession>, change: Change) -> Command {
    let timings = &context.config.timings;
    let tickets = timings.upload_ticket_lifetime.max(timings.read_ticket_lifetime).get();
    Command::ChangeMachines(log::ChangeMachines {
        caller: session.map(LoginSession::to_log_caller),
        wall_millis: context.clock.wall().as_millis(),
        login_expires_millis: (context.now() + timings.token_lifetime.get() + tickets).as_millis(),
        change: Some(change),
    })
}

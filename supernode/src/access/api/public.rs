//! Issues the token of anonymous callers, and enforces `supernode.public_read` on commands.

use common::error::Kind;
use proto::access::v1 as wire;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::LoginReply;

use crate::context::call::Call;
use crate::context::login_session;
use crate::core::refusal::Refusal;

/// The token is issued even if the installation forbids public access. It then has no rights.
pub(crate) async fn login(call: Call, _: wire::LoginAnonymouslyRequest) -> Result<LoginReply, RpcError> {
    call.require_gateway()?;
    login_session::issue_anonymous(&call.context)
}

/// Refuses a new grant to everyone at `path` if the installation forbids public access.
pub(crate) fn require_allowed(call: &Call, path: &str) -> Result<(), RpcError> {
    if call.context.config.public_read {
        return Ok(());
    }
    let message = "this installation forbids public access (supernode.public_read)";
    let refusal = Refusal::new(Kind::Denied, ErrorCode::Denied, message)
        .hint("an administrator can set supernode.public_read to true on all supernodes");
    Err(call.trail.refuse(refusal.mark_denied(path)))
}

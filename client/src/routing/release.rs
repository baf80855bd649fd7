//! Keeps the client away from supernodes below the previous release's feature level (P12). They would ignore fields
//! that the client relies on.

use bytes::Bytes;
use common::error::Kind;
use proto::control::{MemberChannel, Rpc};
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::HelloRequest;
use proto::release::{self, PREVIOUS_NAMES_LEVEL};
use proto::server::v1::{InspectReply, InspectRequest};

/// Checks the `greeting` with which `member` has answered `Hello`.
pub(super) async fn check_greeting(member: &MemberChannel, greeting: Bytes) -> Result<(), RpcError> {
    // The caller reports a malformed reply.
    let Ok(level) = HelloRequest::decode_reply(greeting).map(|reply| reply.feature_level) else { return Ok(()) };
    if level >= PREVIOUS_NAMES_LEVEL {
        return Ok(());
    }
    let answer = member.send(InspectRequest::PATH, member.request(InspectRequest {}.encode_request())).await?;
    let program = InspectRequest::decode_reply(answer.into_inner()).unwrap_or_default();
    Err(explain_low_level(&member.address, level, &program))
}

/// The error is final only if the program is too old, because new and upgraded groups also pass through low levels.
fn explain_low_level(address: &str, level: u32, program: &InspectReply) -> RpcError {
    let supernode = format!("the supernode at {address}");
    if release::is_too_old(&program.version) {
        return release::refusal(&supernode, Some(&program.version), "this client");
    }
    let message = match program.not_serving_because.as_str() {
        "" => format!("{supernode} is at feature level {level}, and this client needs level {PREVIOUS_NAMES_LEVEL}"),
        reason => format!("{supernode} does not serve: {reason}"),
    };
    RpcError::new(Kind::Retry, ErrorCode::BelowFloor, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_level_is_final_only_for_an_old_program() {
        let explain = |version: &str, reason: &str| {
            let mut program = InspectReply { version: version.to_owned(), ..InspectReply::default() };
            program.not_serving_because.push_str(reason);
            explain_low_level("s1:7400", 20, &program)
        };
        let old = explain("0.3.0", "");
        assert_eq!((old.kind, old.code.as_str()), (Kind::Invalid, "E_PROTOCOL_VERSION"));
        assert!(old.message.starts_with("the supernode at s1:7400 runs release 0.3.0 and must be upgraded"), "{old}");
        assert_eq!(explain(release::PREVIOUS, "").kind, Kind::Retry);
        let starting = explain(release::PREVIOUS, "it waits");
        assert!(starting.kind == Kind::Retry && starting.message.ends_with("does not serve: it waits"), "{starting}");
    }
}

//! Converts errors to and from their wire form: a gRPC status whose details carry an `ErrorDetail`.

use std::time::Duration;

use common::error::Kind;
use prost::Message;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use self::v1::ErrorDetail;
use crate::control::UntrustedPeer;
use crate::trace::REQUEST_ID_HEADER;

mod code;

pub use code::ErrorCode;

generated!(pub, "error");

/// An error that crosses a process boundary.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RpcError {
    /// The error category, which tells the caller how to react.
    pub kind: Kind,
    /// Stable error code, for example `E_NO_LEADER`.
    pub code: String,
    /// One sentence that names the affected object.
    pub message: String,
    /// How to fix the error; may be empty.
    pub hint: String,
    /// The minimum wait before a retry.
    pub retry_after: Duration,
    /// Control address of the leader, if known (kind `NotLeader`).
    pub leader: Option<String>,
    /// The request id in the server's log; may be empty.
    pub request_id: String,
}

impl From<RpcError> for crate::names::v1::Refusal {
    fn from(error: RpcError) -> Self {
        Self { kind: error.kind.code(), code: error.code, message: error.message, hint: error.hint }
    }
}

impl From<crate::names::v1::Refusal> for RpcError {
    fn from(refusal: crate::names::v1::Refusal) -> Self {
        Self::new(Kind::from_code(refusal.kind), refusal.code, refusal.message).hint(refusal.hint)
    }
}

impl RpcError {
    /// An error of `kind` with a stable `code` and one sentence.
    pub fn new(kind: Kind, code: impl Into<ErrorCode>, message: impl Into<String>) -> Self {
        Self {
            kind,
            code: code.into().into(),
            message: message.into(),
            hint: String::new(),
            retry_after: Duration::ZERO,
            leader: None,
            request_id: String::new(),
        }
    }

    /// The code as an enum. The `code` field is a string, because it is part of the client's public API.
    pub fn error_code(&self) -> ErrorCode {
        self.code.as_str().into()
    }

    /// Adds a hint on how to fix the error.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    /// Adds the minimum wait before a retry.
    #[must_use]
    pub fn retry_after(mut self, wait: Duration) -> Self {
        self.retry_after = wait;
        self
    }

    /// The error of a member that is not the leader; `leader` is the control address of the leader, if known.
    pub fn not_leader(leader: Option<String>) -> Self {
        let message = match &leader {
            Some(address) => format!("this member is not the leader; the leader is {address}"),
            None => "there is no leader at the moment".to_owned(),
        };
        Self { leader, ..Self::new(Kind::NotLeader, ErrorCode::NoLeader, message) }
    }

    /// The error for a command that may or may not have been applied. `kind` says whether the caller may repeat it.
    pub fn outcome_unknown(kind: Kind) -> Self {
        Self::new(kind, ErrorCode::OutcomeUnknown, "the request may or may not have been applied")
            .hint("check its effect before you send it again, or send it with an idempotency key")
    }
}

fn grpc_code(kind: Kind) -> Code {
    match kind {
        Kind::Retry | Kind::NotLeader => Code::Unavailable,
        Kind::Stale => Code::Aborted,
        Kind::NotFound => Code::NotFound,
        Kind::Denied => Code::PermissionDenied,
        Kind::Busy | Kind::Full => Code::ResourceExhausted,
        Kind::Corrupt => Code::DataLoss,
        Kind::Conflict => Code::FailedPrecondition,
        Kind::Invalid => Code::InvalidArgument,
        Kind::Fatal => Code::Internal,
    }
}

/// The kind of a status without details, which comes from the transport or from a server that is not DBFS.
fn kind_of_code(code: Code) -> Kind {
    match code {
        Code::NotFound => Kind::NotFound,
        Code::PermissionDenied | Code::Unauthenticated => Kind::Denied,
        Code::ResourceExhausted => Kind::Busy,
        Code::DataLoss => Kind::Corrupt,
        Code::AlreadyExists | Code::FailedPrecondition => Kind::Conflict,
        Code::InvalidArgument | Code::OutOfRange | Code::Unimplemented => Kind::Invalid,
        _ => Kind::Retry,
    }
}

impl From<RpcError> for ErrorDetail {
    fn from(error: RpcError) -> Self {
        Self {
            kind: error.kind.code(),
            code: error.code,
            message: error.message,
            hint: error.hint,
            retry_after_millis: u32::try_from(error.retry_after.as_millis()).unwrap_or(u32::MAX),
            leader: error.leader.unwrap_or_default(),
            request_id: error.request_id,
        }
    }
}

impl From<ErrorDetail> for RpcError {
    fn from(detail: ErrorDetail) -> Self {
        Self {
            kind: Kind::from_code(detail.kind),
            code: detail.code,
            message: detail.message,
            hint: detail.hint,
            retry_after: Duration::from_millis(detail.retry_after_millis.into()),
            leader: Some(detail.leader).filter(|leader| !leader.is_empty()),
            request_id: detail.request_id,
        }
    }
}

impl From<RpcError> for Status {
    fn from(error: RpcError) -> Status {
        let (code, detail) = (grpc_code(error.kind), ErrorDetail::from(error));
        let mut metadata = MetadataMap::new();
        if let Some(id) = detail.request_id.parse().ok().filter(|_| !detail.request_id.is_empty()) {
            metadata.insert(REQUEST_ID_HEADER, id);
        }
        Status::with_details_and_metadata(code, detail.message.clone(), detail.encode_to_vec().into(), metadata)
    }
}

/// The advice for a client that was given the address of the console or of S3.
pub const GATEWAY_PORT_HINT: &str =
    "this port is for browsers or S3 clients: name the port of a supernode, which is 7001 by default";

/// Returns the error for a connection attempt that failed because of the peer's certificate.
fn untrusted_peer_error(status: &Status) -> Option<RpcError> {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if let Some(untrusted) = error.downcast_ref::<UntrustedPeer>() {
            let impostor = "another installation or an impostor answers at this address: compare the output of `dbfs \
                            cert fingerprint` on a server before you log in again";
            let hint = if untrusted.is_gateway { GATEWAY_PORT_HINT } else { impostor };
            return Some(RpcError::new(Kind::Denied, ErrorCode::Untrusted, untrusted.to_string()).hint(hint));
        }
        source = error.source();
    }
    None
}

impl From<Status> for RpcError {
    fn from(status: Status) -> RpcError {
        if let Some(error) = untrusted_peer_error(&status) {
            return error;
        }
        match ErrorDetail::decode(status.details()) {
            Ok(detail) if detail.kind != 0 => detail.into(),
            _ => {
                let message = if status.message().is_empty() {
                    format!("the call failed: {}", status.code())
                } else {
                    status.message().to_owned()
                };
                RpcError::new(kind_of_code(status.code()), ErrorCode::Transport, message)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_survive_the_wire() {
        let error = RpcError::not_leader(Some("127.0.0.1:7001".to_owned()))
            .hint("wait for an election")
            .retry_after(Duration::from_millis(50));
        assert_eq!(RpcError::from(Status::from(error.clone())), error);
    }

    #[test]
    fn foreign_statuses_have_a_kind() {
        assert_eq!(RpcError::from(Status::unavailable("gone")).kind, Kind::Retry);
        assert_eq!(RpcError::from(Status::not_found("")).kind, Kind::NotFound);
    }
}

//! A resolved part is outdated if other stored content has taken its place: a fold has rewritten it, or a longer
//! version has superseded its own. The same bytes can be read after resolving them again.

use common::error::Kind;
use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::error::{ErrorCode, RpcError};

use crate::error::Error;

/// How often one step of a read starts again. Each restart needs a further fold or version within that step.
pub(super) const RESTARTS_MAX: u32 = 16;

pub(super) fn error(path: &RemotePath) -> Error {
    let message = format!("{path} is being rewritten too often to be read");
    Error::Call { call: "read", source: Box::new(RpcError::new(Kind::Conflict, ErrorCode::Version, message)) }
}

pub(super) fn is_cause_of<T>(result: &Result<T, Error>) -> bool {
    result.as_ref().is_err_and(|error| error.error_code() == ErrorCode::Version)
}

/// Repeats `attempt` while it fails because a part is outdated.
pub(super) async fn retry<'a, T>(attempt: impl Fn() -> BoxFuture<'a, Result<T, Error>>) -> Result<T, Error> {
    for _ in 0..RESTARTS_MAX {
        let result = attempt().await;
        if !is_cause_of(&result) {
            return result;
        }
    }
    attempt().await
}

//! Decides whether a failure concerns one version or the whole run.

use cli::output::failure::{Exit, Failure};
use client::upload::FAILOVERS_MAX;
use proto::error::ErrorCode;
use s3_client::source;
use tokio::task::JoinError;

#[derive(Debug)]
pub(super) enum Error {
    /// The source has deleted or replaced the version since it was listed.
    Vanished,
    /// The version is not imported, for this reason.
    Omitted(String),
    /// Either the source is down, or it cannot serve this version.
    SourceUnavailable(String),
    /// Other versions would fail too.
    Fatal(Failure),
    /// The task of a newer version has ended the run.
    Cancelled,
}

impl From<source::Error> for Error {
    fn from(error: source::Error) -> Self {
        match error {
            source::Error::Gone => Self::Vanished,
            source::Error::Unavailable(_) => Self::SourceUnavailable(error.to_string()),
            source::Error::NoBucket(_) | source::Error::Credentials(_) => Self::Fatal(source_failure(error)),
            _ => Self::Omitted(error.to_string()),
        }
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        let failure = Failure::from(error);
        let is_fatal = match failure.code {
            ErrorCode::Locked | ErrorCode::Leased | ErrorCode::ReadOnly => false,
            ErrorCode::BucketNotFound => true,
            _ => matches!(failure.exit, Exit::Denied | Exit::Full | Exit::Unavailable),
        };
        if is_fatal { Self::Fatal(failure) } else { Self::Omitted(failure.message) }
    }
}

impl From<JoinError> for Error {
    fn from(error: JoinError) -> Self {
        Self::Fatal(task_failure(error))
    }
}

/// Repeats `copy`, which reads its content from the source, if its upload has left a failed cluster.
pub(super) async fn with_failover<T, F: Future<Output = Result<T, Error>>>(copy: impl Fn() -> F) -> Result<T, Error> {
    for _ in 0..FAILOVERS_MAX {
        match copy().await {
            Err(Error::Fatal(failure)) if failure.code == ErrorCode::ClusterUnreachable => {}
            outcome => return outcome,
        }
    }
    copy().await
}

pub(super) fn source_failure(error: source::Error) -> Failure {
    client::Error::Call { call: "read the source", source: Box::new(error.into()) }.into()
}

pub(super) fn task_failure(error: JoinError) -> Failure {
    client::Error::of_task(error).into()
}

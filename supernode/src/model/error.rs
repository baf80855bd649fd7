//! The error of commands and queries.

use crate::core::refusal::Refusal;

/// Why a command was not applied.
#[derive(Debug)]
pub(crate) enum ApplyError {
    /// A check failed, and nothing changed.
    Refused(Refusal),
    /// SQLite failed: the member must stop.
    Sql(rusqlite::Error),
}

impl ApplyError {
    pub(crate) fn is_denial(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.denied_path().is_some())
    }
}

impl From<Refusal> for ApplyError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<rusqlite::Error> for ApplyError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sql(error)
    }
}

/// Separates refusals from SQLite errors. The group handles the SQLite errors.
pub(crate) fn split_refusal<T>(outcome: Result<T, ApplyError>) -> rusqlite::Result<Result<T, Refusal>> {
    match outcome {
        Ok(value) => Ok(Ok(value)),
        Err(ApplyError::Refused(refusal)) => Ok(Err(refusal)),
        Err(ApplyError::Sql(error)) => Err(error),
    }
}

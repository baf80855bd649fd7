//! Maps the errors of stored backups to exit codes and hints.

use cli::output::failure::Failure;
use proto::error::ErrorCode;
use raft_server::backup::stored::Error;
use raft_server::backup::writer::WriteError;

pub fn to_failure(error: Error) -> Failure {
    match &error {
        Error::Io { path, source } => Failure::local("cannot use", path, source),
        Error::Damaged { .. } => Failure::of(ErrorCode::Corrupt, error.to_string())
            .hint("use another backup; `dbfs backup list DIR` verifies them"),
        Error::Format { .. } => Failure::usage(error.to_string()).hint("use the release that wrote the backup"),
    }
}

pub fn write_failure(error: WriteError<client::Error>) -> Failure {
    match error {
        WriteError::Fetch(error) => error.into(),
        WriteError::Store(error) => to_failure(error),
    }
}

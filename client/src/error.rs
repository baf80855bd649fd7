//! The errors of the client, separated by what the caller may conclude from them.
//!
//! Invariant: [`Error::UploadFailed`] is returned only if the version can never appear (its abort is committed at the
//! supernodes, the upload was never opened, or the caller lost access before sealing it). In any other case the error
//! is [`Error::OutcomeUnknown`].

use std::io;
use std::path::PathBuf;

use common::error::Kind;
use common::ids::{IdempotencyKey, NodeId, UploadId};
use common::path::RemotePath;
use proto::error::{ErrorCode, RpcError};
use serde::{Serialize, Serializer};
use tokio::task::JoinError;

/// The error codes that mean an upload's session or idempotency key can no longer be used.
const UPLOAD_OVER: &[ErrorCode] = &[
    ErrorCode::Abandoned,
    ErrorCode::ChunkLength,
    ErrorCode::Key,
    ErrorCode::KeyExpired,
    ErrorCode::KeyFromFuture,
    ErrorCode::KeyReused,
    ErrorCode::SessionLost,
    ErrorCode::UploadAborted,
    ErrorCode::UploadEnded,
    ErrorCode::UploadForgotten,
    ErrorCode::UploadNotFound,
    ErrorCode::UploadUnknown,
];

/// An error of the client library.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say what the fields are")]
pub enum Error {
    /// A server refused the call, or no attempt succeeded within the retry budget.
    #[error("{call} failed")]
    Call { call: &'static str, source: Box<RpcError> },
    /// No supernode, or no member of a cluster, could be reached.
    #[error("none of the {whom} answers: tried {}", tried.join(", "))]
    Unreachable {
        /// `supernodes`, or `members of cluster alpha`.
        whom: String,
        tried: Vec<String>,
        source: Box<RpcError>,
    },
    /// The upload failed, and its version will never appear.
    #[error("the upload of {path} failed; nothing was published")]
    UploadFailed {
        path: RemotePath,
        /// `None` if the upload was never opened.
        upload: Option<UploadId>,
        source: Box<Error>,
    },
    /// The client could not learn whether the upload was or will be published.
    #[error("the outcome of the upload of {path} is unknown")]
    OutcomeUnknown {
        path: RemotePath,
        /// `None` if no server answered the request to open the upload.
        upload: Option<UploadId>,
        /// A retry with this key never creates a second version.
        key: IdempotencyKey,
        source: Box<Error>,
    },
    /// The upload was stopped on request and can be resumed.
    #[error("the upload of {path} was interrupted")]
    UploadInterrupted { path: RemotePath, upload: UploadId },
    /// The names group refused to publish: a precondition failed, the quota is exhausted, or a permission was revoked.
    #[error("{message}")]
    Refused { code: String, message: String },
    /// No node stored a chunk.
    #[error("chunk {index} could not be stored in {tries} tries")]
    ChunkNotStored { index: u32, tries: u32, source: Box<RpcError> },
    /// No copy of a chunk could be read.
    #[error("cannot read chunk {index} of {path} from any node{}", bad.iter().map(|bad| format!("; {bad}")).collect::<String>())]
    ChunkNotReadable { path: RemotePath, index: u32, bad: Vec<BadCopy> },
    /// The digest of the whole file differs from the version's, although the digest of each chunk was correct.
    #[error("the content of {path} does not match the digest of its version")]
    WrongDigest { path: RemotePath },
    /// The local file changed during the upload.
    #[error("{path} changed while it was uploaded")]
    SourceChanged { path: PathBuf },
    /// The source differs from the one that the upload began with, or the upload can no longer be resumed.
    #[error("the upload cannot be resumed: {0}")]
    NotResumable(String),
    /// A local file or stream failed.
    #[error("cannot {action} {path}")]
    Local { action: &'static str, path: PathBuf, source: io::Error },
    /// The operation was stopped on request.
    #[error("interrupted")]
    Interrupted,
    /// A task of this process panicked. This is always a bug in this program.
    #[error("a task panicked: {0}")]
    Panicked(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The path is a directory or a bucket, but the operation needs a file.
    #[error("{0} is not a file")]
    NotAFile(RemotePath),
    /// A server sent a message that this build cannot interpret.
    #[error("a server sent {0}")]
    Protocol(String),
    /// The CA certificate or a server's name is invalid.
    #[error("cannot set up TLS")]
    Tls(#[from] common::tls::Error),
}

/// A copy of a chunk that could not be used.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct BadCopy {
    /// The index of the chunk in the file.
    pub chunk: u32,
    /// The node that holds the copy.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// `Corrupt` if the bytes failed their checksum; otherwise the kind of the node's failure.
    #[serde(rename = "corrupt", serialize_with = "is_corrupt")]
    pub kind: Kind,
    /// One sentence for the user.
    pub reason: String,
}

fn is_corrupt<S: Serializer>(kind: &Kind, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bool(*kind == Kind::Corrupt)
}

impl std::fmt::Display for BadCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "chunk {} at {} (node {}): {}", self.chunk, self.name, self.node, self.reason)
    }
}

impl Error {
    /// Converts the failure of a joined task: it panicked, or its runtime shut down.
    pub fn of_task(error: JoinError) -> Self {
        match error.try_into_panic() {
            Ok(payload) => Error::Panicked(panic_message(payload.as_ref())),
            Err(_) => Error::Interrupted,
        }
    }

    /// Whether the upload can no longer be resumed because its session has ended, has been forgotten by the servers, or
    /// belongs to another upload. The caller must upload from the beginning.
    pub fn is_upload_over(&self) -> bool {
        match self {
            Error::NotResumable(_) => true,
            Error::UploadFailed { source, .. } | Error::OutcomeUnknown { source, .. } => source.is_upload_over(),
            other => UPLOAD_OVER.contains(&other.error_code()),
        }
    }

    /// Whether an upload has given up its cluster, and will never be published. A new upload avoids that cluster.
    pub fn is_cluster_unreachable(&self) -> bool {
        self.error_code() == ErrorCode::ClusterUnreachable
    }

    /// The cause of a failed upload, without the wrapping errors.
    pub fn root_cause(&self) -> &Self {
        match self {
            Error::UploadFailed { source, .. } | Error::OutcomeUnknown { source, .. } => source.root_cause(),
            other => other,
        }
    }

    /// A copy of this error for another caller that shared the same batched request.
    pub(crate) fn clone_for_batch(&self) -> Self {
        match self {
            Error::Call { call, source } => Error::Call { call, source: source.clone() },
            Error::Unreachable { whom, tried, source } => {
                Error::Unreachable { whom: whom.clone(), tried: tried.clone(), source: source.clone() }
            }
            other => Error::Protocol(common::error::chain(other)),
        }
    }

    /// The error for reading a file whose content is lost.
    pub fn content_lost(path: &RemotePath) -> Self {
        let error = RpcError::new(Kind::Corrupt, ErrorCode::ContentLost, format!("the content of {path} is lost"));
        Error::Call { call: "read", source: Box::new(error.hint(proto::loss::HINT)) }
    }

    pub(crate) fn protocol(what: impl Into<String>) -> Self {
        Error::Protocol(what.into())
    }

    pub(crate) fn local(action: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        Error::Local { action, path: path.into(), source }
    }

    /// The error as a server would return it.
    pub(crate) fn into_rpc(self) -> RpcError {
        match self {
            Error::Call { source, .. } | Error::Unreachable { source, .. } => *source,
            other => RpcError::new(other.kind(), other.error_code(), common::error::chain(&other)).hint(other.hint()),
        }
    }

    /// The kind of the error, which tells the caller how to react.
    pub fn kind(&self) -> Kind {
        self.properties().0
    }

    /// Whether a server of the installation denied access. Returns false for an untrusted server certificate, because
    /// that error says nothing about the caller's permissions.
    pub fn is_denied(&self) -> bool {
        self.kind() == Kind::Denied && self.error_code() != ErrorCode::Untrusted
    }

    /// Whether the supernodes rejected the token because it is invalid, expired or revoked.
    pub(crate) fn is_token_rejected(&self) -> bool {
        matches!(self.error_code(), ErrorCode::Unauthenticated | ErrorCode::TokenRevoked)
    }

    /// A stable code, for example `E_NO_LEADER`. `dbfs explain CODE` explains it.
    pub fn code(&self) -> &str {
        match self {
            Error::Call { source, .. } => &source.code,
            Error::Refused { code, .. } => code,
            Error::UploadFailed { source, .. } => source.code(),
            other => other.error_code().known_text().unwrap_or_default(),
        }
    }

    /// The same code as an enum.
    pub fn error_code(&self) -> ErrorCode {
        self.properties().1
    }

    /// Advice for the user; may be empty.
    pub fn hint(&self) -> &str {
        self.properties().2
    }

    /// The kind, the code and the hint of every error.
    fn properties(&self) -> (Kind, ErrorCode, &str) {
        const RESUME: &str = "run the same upload again: it resumes this one, or reports how it ended";
        match self {
            Error::Call { source, .. } => (source.kind, source.error_code(), &source.hint),
            Error::Unreachable { source, .. } => (Kind::Retry, ErrorCode::Unreachable, &source.hint),
            Error::UploadFailed { source, .. } => source.properties(),
            Error::OutcomeUnknown { .. } => (Kind::Retry, ErrorCode::OutcomeUnknown, RESUME),
            Error::UploadInterrupted { .. } => (Kind::Retry, ErrorCode::Interrupted, RESUME),
            Error::Interrupted => (Kind::Retry, ErrorCode::Interrupted, ""),
            Error::Refused { code, .. } => {
                let code = ErrorCode::from(code.as_str());
                (kind_of_refusal(&code), code, "")
            }
            Error::ChunkNotStored { source, .. } => match source.kind {
                Kind::Full => (Kind::Full, ErrorCode::NoSpace, &source.hint),
                kind if kind.is_passing() => (Kind::Retry, ErrorCode::ChunkNotStored, &source.hint),
                kind => (kind, ErrorCode::ChunkNotStored, &source.hint),
            },
            Error::ChunkNotReadable { bad, .. } => {
                let is_corrupt = !bad.is_empty() && bad.iter().all(|copy| copy.kind == Kind::Corrupt);
                (if is_corrupt { Kind::Corrupt } else { Kind::Retry }, ErrorCode::ChunkNotReadable, "")
            }
            Error::WrongDigest { .. } => (Kind::Corrupt, ErrorCode::Corrupt, ""),
            Error::SourceChanged { .. } => (Kind::Conflict, ErrorCode::SourceChanged, ""),
            Error::Local { source, .. } => (kind_of_io(source), ErrorCode::LocalFile, ""),
            Error::NotResumable(_) => (Kind::Invalid, ErrorCode::NotResumable, ""),
            Error::Invalid(_) => (Kind::Invalid, ErrorCode::Invalid, ""),
            Error::NotAFile(_) => (Kind::Invalid, ErrorCode::NotAFile, ""),
            Error::Protocol(_) => (Kind::Invalid, ErrorCode::Protocol, ""),
            Error::Panicked(_) => (Kind::Fatal, ErrorCode::Panic, ""),
            Error::Tls(_) => (Kind::Fatal, ErrorCode::Tls, ""),
        }
    }

    /// The request id under which the server logged the call, if the server returned one.
    pub fn request_id(&self) -> Option<&str> {
        let source = match self {
            Error::Call { source, .. } | Error::Unreachable { source, .. } | Error::ChunkNotStored { source, .. } => {
                source
            }
            Error::UploadFailed { source, .. } | Error::OutcomeUnknown { source, .. } => {
                return source.request_id();
            }
            _ => return None,
        };
        Some(source.request_id.as_str()).filter(|id| !id.is_empty())
    }
}

/// Derives the error kind from the code of a refused publication, because the wire message does not carry the kind.
/// Covers every code that a publication can return.
fn kind_of_refusal(code: &ErrorCode) -> Kind {
    match code {
        ErrorCode::Denied | ErrorCode::TokenRevoked | ErrorCode::ReadOnly => Kind::Denied,
        ErrorCode::Quota | ErrorCode::NoSpace => Kind::Full,
        ErrorCode::NotFound | ErrorCode::Absent | ErrorCode::UploadUnknown | ErrorCode::UploadForgotten => {
            Kind::NotFound
        }
        ErrorCode::TooLarge | ErrorCode::FileTooLarge | ErrorCode::ExtensionNotAllowed | ErrorCode::Digest => {
            Kind::Invalid
        }
        ErrorCode::SessionLost | ErrorCode::NotEnoughClusters => Kind::Retry,
        _ => Kind::Conflict,
    }
}

/// Maps an error of a local file to the kind that the command reports.
pub fn kind_of_io(error: &io::Error) -> Kind {
    match error.kind() {
        io::ErrorKind::NotFound => Kind::NotFound,
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => Kind::Denied,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => Kind::Full,
        io::ErrorKind::AlreadyExists => Kind::Conflict,
        io::ErrorKind::Interrupted | io::ErrorKind::TimedOut => Kind::Retry,
        // The user must name another path or file.
        io::ErrorKind::InvalidInput
        | io::ErrorKind::InvalidFilename
        | io::ErrorKind::IsADirectory
        | io::ErrorKind::NotADirectory
        | io::ErrorKind::Unsupported => Kind::Invalid,
        _ => Kind::Fatal,
    }
}

fn panic_message(payload: &(dyn std::any::Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned()).unwrap_or_else(|| "without a message".to_owned())
}

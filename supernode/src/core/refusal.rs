//! The errors with which the names group refuses requests, and their conversion to RPC errors.

use std::fmt::Display;

use common::error::Kind;
use common::ids::{ClusterGeneration, UploadId, VersionId};
use common::path::RemotePath;
use common::units::ByteCount;
use proto::error::ErrorCode;
use proto::names_log::v1::Recall;
use proto::rights::Rights;

/// The rejection of a request. A refusal leaves the state unchanged.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Refusal {
    kind: Kind,
    code: ErrorCode,
    message: String,
    hint: String,
    /// Set if a missing permission caused the refusal. The path may be empty, and appears only in the audit log.
    denied_path: Option<String>,
    /// The delegations that must be lowered before a query can be answered.
    recall: Option<Box<Recall>>,
}

/// Refusals are equal if a caller cannot tell them apart.
impl PartialEq for Refusal {
    fn eq(&self, other: &Self) -> bool {
        (self.kind, &self.code, &self.message, &self.hint) == (other.kind, &other.code, &other.message, &other.hint)
    }
}

impl Refusal {
    /// A refusal of `kind` with a stable `code` (`E_...`) and one sentence.
    pub(crate) fn new(kind: Kind, code: ErrorCode, message: impl Display) -> Self {
        Self {
            kind,
            code,
            message: message.to_string(),
            hint: String::new(),
            denied_path: (kind == Kind::Denied).then(String::new),
            recall: None,
        }
    }

    /// The request had no effect, and can be repeated once a mount has returned its delegation.
    pub(crate) fn delegated() -> Self {
        Self::new(Kind::Busy, ErrorCode::Busy, "a mount has not yet returned its delegation")
            .hint("try again; `dbfs lease list` shows the delegations")
    }

    /// Like [`Refusal::delegated`], for a query, which cannot commit `recall` itself.
    pub(crate) fn needs_recall(recall: Recall) -> Self {
        Self { recall: Some(Box::new(recall)), ..Self::delegated() }
    }

    pub(crate) fn recall(&self) -> Option<&Recall> {
        self.recall.as_deref()
    }

    /// Marks the refusal as a denial at `path` for the audit log, even if the caller gets "not found".
    #[must_use]
    pub(crate) fn mark_denied(self, path: &str) -> Self {
        Self { denied_path: Some(path.to_owned()), ..self }
    }

    /// Returns `None` unless the refusal is a denial.
    pub(crate) fn denied_path(&self) -> Option<&str> {
        self.denied_path.as_deref()
    }

    /// Adds advice for the caller.
    #[must_use]
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    /// Says whether a retry can help.
    pub(crate) const fn kind(&self) -> Kind {
        self.kind
    }

    /// Stable name, for example `E_NOT_FOUND`.
    pub(crate) fn code(&self) -> &str {
        self.code.as_str()
    }

    pub(crate) fn error_code(&self) -> ErrorCode {
        self.code.clone()
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Advice for the caller; may be empty.
    pub(crate) fn hint_text(&self) -> &str {
        &self.hint
    }

    /// `path` does not exist, or the caller may not see it. The answer is deliberately the same (P9).
    pub(crate) fn no_path(path: &RemotePath) -> Self {
        Self::new(Kind::NotFound, ErrorCode::NotFound, format!("there is nothing at {path}"))
    }

    /// The caller may see `path`, but the version is neither current nor in the trash.
    pub(crate) fn no_version(path: &RemotePath, version: VersionId) -> Self {
        Self::new(Kind::NotFound, ErrorCode::NotFound, format!("{path} has no version {version}"))
    }

    /// The idempotency key was used for another request (P4).
    pub(crate) fn key_reused() -> Self {
        Self::new(Kind::Conflict, ErrorCode::KeyReused, "the idempotency key was used for another request")
            .hint("choose a new key for every request")
    }

    /// There is no such upload, or it belongs to another user (P9).
    pub(crate) fn no_upload(id: UploadId) -> Self {
        Self::new(Kind::NotFound, ErrorCode::UploadNotFound, format!("there is no upload {id}"))
    }

    pub(crate) fn no_multipart(id: u64) -> Self {
        Self::new(Kind::NotFound, ErrorCode::MultipartNotFound, format!("there is no multipart upload {id}"))
    }

    /// The trash item does not exist, belongs to another user, or has expired (P9).
    pub(crate) fn no_trash(id: u64) -> Self {
        Self::new(Kind::NotFound, ErrorCode::NotFound, format!("there is no item {id} in the trash"))
    }

    pub(crate) fn needs_rights(path: &str, missing: Rights) -> Self {
        Self::new(Kind::Denied, ErrorCode::Denied, format!("missing rights at {path}: {missing}"))
            .hint("`dbfs grant explain PATH` shows your rights; the bucket's owner can grant more")
            .mark_denied(path)
    }

    pub(crate) fn read_only(path: &RemotePath) -> Self {
        Self::new(Kind::Denied, ErrorCode::ReadOnly, format!("{path} is in a snapshot, which is read-only"))
    }

    /// A limit of [`proto::rights`] is reached.
    pub(crate) fn access_limit(message: String) -> Self {
        Self::new(Kind::Full, ErrorCode::AccessLimit, message)
    }

    pub(crate) fn not_enough_clusters(wanted: u32, why: &str) -> Self {
        let message =
            format!("the bucket requires {wanted} clusters to store a file before it is acknowledged, but {why}");
        Self::new(Kind::Retry, ErrorCode::NotEnoughClusters, message).hint(
            "see `dbfs status`; an administrator can allow uploads with `dbfs bucket set NAME --cluster-ack async`",
        )
    }

    pub(crate) fn no_other_site() -> Self {
        let message = "the bucket requires supernodes in two sites to store a file before it is acknowledged, but only \
                       those of one site answer";
        Self::new(Kind::Retry, ErrorCode::NotEnoughClusters, message).hint(
            "see `dbfs status`; an administrator can allow uploads with `dbfs bucket set NAME --cluster-ack async`",
        )
    }

    pub(crate) fn content_lost(path: &str) -> Self {
        Self::new(Kind::Corrupt, ErrorCode::ContentLost, format!("the content of {path} is lost"))
            .hint(proto::loss::HINT)
    }

    pub(crate) fn cluster_alive(name: &str) -> Self {
        Self::new(Kind::Conflict, ErrorCode::ClusterAlive, format!("cluster {name} still reports, and is not drained"))
            .hint(format!(
                "move its files first: `dbfs cluster drain {name} --wait`; if it is lost, stop all its nodes"
            ))
    }

    pub(crate) fn no_bucket(name: &str) -> Self {
        Self::new(Kind::NotFound, ErrorCode::BucketNotFound, format!("there is no bucket '{name}'"))
    }

    /// The store does not exist, or the caller has no right in it (P9).
    pub(crate) fn no_store(name: &str) -> Self {
        Self::new(Kind::NotFound, ErrorCode::KvStoreNotFound, format!("there is no key-value store '{name}'"))
    }

    /// The request needs a bucket for files, and `name` is the bucket of a store.
    pub(crate) fn store_bucket(name: &str) -> Self {
        Self::new(Kind::Conflict, ErrorCode::KvBucket, format!("'{name}' is a key-value store, which holds no files"))
            .hint("use it with `dbfs kv`, or name another bucket")
    }

    pub(crate) fn no_group(name: &str) -> Self {
        Self::new(Kind::NotFound, ErrorCode::GroupNotFound, format!("there is no group '{name}'"))
    }

    /// The message does not repeat the id, because the caller may have passed the secret by mistake.
    pub(crate) fn no_access_key() -> Self {
        Self::new(Kind::NotFound, ErrorCode::AccessKeyNotFound, "there is no access key with this id")
    }

    pub(crate) fn no_share() -> Self {
        Self::new(Kind::NotFound, ErrorCode::ShareNotFound, "the share link does not exist or was revoked")
    }

    pub(crate) fn no_user(name: &str) -> Self {
        Self::new(Kind::NotFound, ErrorCode::UserNotFound, format!("there is no user '{name}'"))
    }

    /// A file is at `path`, where a directory is needed.
    pub(crate) fn not_a_directory(path: &str) -> Self {
        Self::new(Kind::Conflict, ErrorCode::NotADirectory, format!("{path} is a file, not a directory"))
    }

    /// A directory is at `path`, where a file is needed.
    pub(crate) fn is_a_directory(path: &str) -> Self {
        Self::new(Kind::Conflict, ErrorCode::IsADirectory, format!("{path} is a directory"))
    }

    /// The file is larger than any version can be.
    pub(crate) fn too_large(bytes: u64) -> Self {
        Self::new(
            Kind::Invalid,
            ErrorCode::TooLarge,
            format!(
                "a file of {} exceeds the limit of {}",
                ByteCount::new(bytes),
                ByteCount::new(super::limits::VERSION_BYTES_MAX)
            ),
        )
    }

    /// The user has `entries` files and directories, and the limit is `max`.
    pub(crate) fn too_many_entries(entries: u64, max: u64) -> Self {
        let message =
            format!("the owner of the bucket has {entries} files and directories, and at most {max} are allowed");
        Self::new(Kind::Full, ErrorCode::TooManyEntries, message)
            .hint("those in the trash count too: empty it with `dbfs trash empty`")
    }

    pub(crate) fn no_available_cluster() -> Self {
        Self::new(Kind::Retry, ErrorCode::NoCluster, "no cluster accepts new files at the moment")
            .hint("`dbfs status` shows the reason for each cluster")
    }

    /// The file cannot be stored inline. The client opens an ordinary upload instead.
    pub(crate) fn not_inline(why: &str) -> Self {
        Self::new(Kind::Full, ErrorCode::NotInline, format!("the file must be stored in a cluster: {why}"))
    }

    /// The cluster has not registered yet.
    pub(crate) fn unknown_cluster() -> Self {
        Self::new(
            Kind::Retry,
            ErrorCode::ClusterUnknown,
            "the cluster is not registered yet; its next heartbeat registers it",
        )
    }

    /// The cluster was permanently retired.
    pub(crate) fn retired(name: &str) -> Self {
        Self::new(
            Kind::Stale,
            ErrorCode::ClusterRetired,
            format!("cluster {name} was retired: the supernodes refuse its requests"),
        )
        .hint("found a new cluster under another name")
    }

    pub(crate) fn no_cluster(name: &str) -> Self {
        Self::new(Kind::NotFound, ErrorCode::ClusterNotFound, format!("there is no cluster '{name}'"))
    }

    /// The cluster `name` has generation `current`, and the request names another one.
    pub(crate) fn stale_generation(name: &str, current: ClusterGeneration, given: ClusterGeneration) -> Self {
        Self::new(Kind::Stale, ErrorCode::Generation, format!("cluster {name} is of generation {current}, not {given}"))
    }

    /// Something below `path` cannot be listed, because its path is too long for any request.
    pub(crate) fn path_too_long_below(path: &str) -> Self {
        Self::new(
            Kind::Conflict,
            ErrorCode::Path,
            format!("an entry below {path}... cannot be listed: its path is too long for any request"),
        )
        .hint("move one of its parent directories closer to the bucket's root")
    }

    /// A number is larger than the tables can hold.
    pub(crate) fn number_too_large(given: u64) -> Self {
        Self::new(Kind::Invalid, ErrorCode::Number, format!("{given} is larger than any number that the tables hold"))
    }

    /// The request cannot succeed unless the caller changes it.
    pub(crate) fn invalid(code: ErrorCode, message: impl Display) -> Self {
        Self::new(Kind::Invalid, code, message)
    }
}

//! Copies and moves files and directories.

use client::names::Entry;
use common::path::RemotePath;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::parse_path;
use crate::auth::Caller;
use crate::extract::Json;
use crate::problem::Problem;
use crate::read_only::refuse_snapshot;
use crate::transfer::copy;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewCopy {
    #[schema(example = "/team/draft.txt")]
    from: String,
    /// The path of the copy. A trailing slash means "into this directory".
    #[schema(example = "/team/docs/")]
    to: String,
    /// Replaces an existing file, and merges a directory into an existing one. Otherwise the path must not exist.
    #[serde(default)]
    replace: bool,
}

/// A complete copy. The counts include the files that were already up to date.
#[derive(Serialize, ToSchema)]
pub(super) struct Copied {
    path: String,
    files: u64,
    bytes: u64,
}

/// Copies a file, or a directory with its content, also to another bucket.
///
/// The copy continues if the connection closes. After a failure, a request with `replace` copies the rest.
#[utoipa::path(post, path = "/api/v1/copy", tag = "files", request_body = NewCopy,
    responses((status = OK, description = "Everything is copied", body = Copied)))]
pub(super) async fn copy_entry(caller: Caller, Json(request): Json<NewCopy>) -> Result<Json<Copied>, Problem> {
    let (from, to) = parse_paths(&request.from, &request.to)?;
    refuse_snapshot(&caller, to.bucket()).await?;
    let copy::Summary { files, bytes, file, .. } = copy::copy(&caller, &from, &to, request.replace).await?;
    Ok(Json(Copied { path: file.map_or(to, |file| file.path).to_string(), files, bytes }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Move {
    #[schema(example = "/team/draft.txt")]
    from: String,
    /// The new path. A trailing slash means "into this directory".
    #[schema(example = "/team/docs/")]
    to: String,
    /// Replaces an existing file at the new path. Between buckets, also merges a directory into an existing one.
    #[serde(default)]
    replace: bool,
    /// Permits a move to another bucket, which is not atomic: it copies everything, and then deletes what it copied.
    #[serde(default)]
    between_buckets: bool,
}

/// Moves or renames a file or directory. Within a bucket, this is one atomic step.
#[utoipa::path(post, path = "/api/v1/move", tag = "files", request_body = Move,
    responses((status = OK, description = "The entry at its new path", body = Entry)))]
pub(super) async fn move_entry(caller: Caller, Json(request): Json<Move>) -> Result<Json<Entry>, Problem> {
    let (from, to) = parse_paths(&request.from, &request.to)?;
    refuse_snapshot(&caller, from.bucket()).await?;
    refuse_snapshot(&caller, to.bucket()).await?;
    if request.between_buckets {
        copy::check_quotas_follow(&caller, &from, &to).await?;
        return Ok(Json(copy::move_to(&caller, &from, &to, request.replace).await?));
    }
    match caller.rename(&from, &to, request.replace).await {
        Err(error) if error.error_code() == client::ErrorCode::OtherBucket => {
            Err(Problem::from(error).hint("set `between_buckets` to copy the files and then delete them"))
        }
        moved => Ok(Json(moved?)),
    }
}

fn parse_paths(from: &str, to: &str) -> Result<(RemotePath, RemotePath), Problem> {
    let (from, mut target) = (parse_path(from)?, parse_path(to)?);
    if let Some(name) = from.name().filter(|_| to.ends_with('/')) {
        target = target.join(name)?;
    }
    Ok((from, target))
}

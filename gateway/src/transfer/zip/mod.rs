//! Streams a directory, or some of its entries, as a zip archive. If a file cannot be read, the download fails.

mod writer;

use std::collections::BTreeSet;

use axum::body::Body;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::names::Entry;
use common::path::RemotePath;
use futures::{StreamExt, TryStreamExt};
use proto::access_rule::local::{new_directory_mode, new_file_mode, usual_file_mode, withheld_below};
use proto::error::ErrorCode;

use super::download::Source;
use super::response_body::{self, BUFFERED_BYTES_MAX, Pipe};
use super::tree::Tree;
use super::{download, media_type};
use crate::auth::Caller;
use crate::problem::Problem;
use writer::{Member, Writer};

const NAMES_MAX: usize = 1000;
const LOOKUPS_AT_ONCE: usize = 16;
/// The widest mode of a member, because `unzip` ignores the umask.
const MODE_MAX: u32 = 0o755;

/// The archived directory, which is not a member itself.
struct Base {
    path: RemotePath,
    /// The permission bits that members may have.
    allowed: u32,
}

pub(super) async fn respond(caller: &Caller, directory: Entry, method: &Method) -> Result<Response, Problem> {
    respond_with_selection(caller, directory, BTreeSet::new(), method).await
}

/// Archives the entries of `directory` that have these `names`, or all entries if there are no names.
pub(super) async fn respond_with_selection(
    caller: &Caller,
    directory: Entry,
    names: BTreeSet<String>,
    method: &Method,
) -> Result<Response, Problem> {
    if directory.is_file() {
        return Err(Problem::new(StatusCode::CONFLICT, ErrorCode::NotADirectory, "only a directory can be archived"));
    }
    if names.len() > NAMES_MAX || names.iter().any(|name| name.is_empty() || name.contains('/')) {
        return Err(Problem::invalid(format!("select at most {NAMES_MAX} names, each of an entry of the directory")));
    }
    let allowed = MODE_MAX & !withheld_below(&directory.metadata, MODE_MAX);
    let base = Base { path: directory.path.clone(), allowed };
    let mut roots = vec![directory];
    if !names.is_empty() {
        let base = &base.path;
        let look_up = |name: String| async move { Ok::<_, Problem>(caller.stat(&base.join(&name)?).await?) };
        roots = futures::stream::iter(names).map(look_up).buffered(LOOKUPS_AT_ONCE).try_collect().await?;
    }
    let disposition = media_type::disposition("attachment", &format!("{}.zip", base.path.name().unwrap_or("files")));
    let headers = [(header::CONTENT_TYPE, "application/zip".to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    if method == Method::HEAD {
        // Use an empty stream, so that HEAD omits Content-Length just as GET does.
        return Ok((headers, Body::from_stream(futures::stream::empty::<std::io::Result<Vec<u8>>>())).into_response());
    }
    let tree = Tree { caller: caller.clone(), roots, with_markers: false };
    // The archive's index is written last, so it stays in memory until the end.
    let (index_bytes, window) = (tree.measure().await?.list_bytes, download::window_bytes(caller));
    let memory = caller.reserve(index_bytes + window + BUFFERED_BYTES_MAX).await?;
    let produce = |pipe| write_archive(tree, base, index_bytes, window, pipe);
    Ok((headers, response_body::stream(&caller.exchange, memory, produce).await?).into_response())
}

async fn write_archive(tree: Tree, base: Base, index_bytes: u64, window: u64, to: Pipe) -> Result<(), Problem> {
    let (mut archive, mut walk) = (Writer::new(to), tree.walk(index_bytes));
    while let Some(entry) = walk.next().await? {
        if entry.is_file() {
            let source = match Source::resolve(&tree.caller, &entry.path, entry.version()).await {
                // An append may have superseded the listed version.
                Err(problem) if problem.status == StatusCode::NOT_FOUND => {
                    Source::resolve(&tree.caller, &entry.path, None).await?
                }
                source => Source { entry, ..source? },
            };
            let (pipe, pieces) = response_body::pipe();
            let adding =
                async { archive.add_file(member(&base, &source.entry), pieces).await.map_err(Problem::internal) };
            tokio::try_join!(download::read(&tree.caller, &source, None, window, pipe), adding)?;
        } else if entry.path != base.path {
            archive.add_directory(member(&base, &entry)).await.map_err(Problem::internal)?;
        }
    }
    archive.finish().await.map_err(Problem::internal)
}

fn member(base: &Base, entry: &Entry) -> Member {
    let below: Vec<&str> = entry.path.components().skip(base.path.components().count()).collect();
    Member {
        // Escape backslashes. Windows reads them as separators, so a name could point outside the target directory.
        name: below.join("/").replace('\\', "%5C"),
        size: entry.size().get(),
        // Readers take the format's 32 bits as 1970 to 2106.
        modified_seconds: (entry.mtime_millis() / 1000).clamp(0, u32::MAX.into()) as u32,
        mode: match entry.is_file() {
            true => new_file_mode(&entry.metadata, usual_file_mode(&entry.metadata) & base.allowed),
            false => new_directory_mode(&entry.metadata, base.allowed),
        },
    }
}

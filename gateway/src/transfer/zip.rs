//! Streams a directory as an uncompressed zip archive. If a file cannot be read, the download fails.

use std::num::NonZeroU32;

use async_zip::base::write::ZipFileWriter;
use async_zip::{Compression, ZipDateTime, ZipDateTimeBuilder, ZipEntryBuilder};
use axum::body::Body;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::names::{Entry, ListOptions, Pages};
use common::path::RemotePath;
use futures::io::{AsyncWriteExt, BufWriter};
use proto::error::ErrorCode;
use time::UtcDateTime;

use super::response_body::{self, BUFFERED_BYTES_MAX, Pipe};
use super::{download, media_type};
use crate::auth::Caller;
use crate::problem::Problem;

const ENTRIES_MAX: usize = 100_000;
/// The memory for a page of the listing, and for entries that are added during the download.
const SPARE_BYTES: u64 = 1 << 20;

pub(super) async fn respond(caller: &Caller, directory: Entry, method: &Method) -> Result<Response, Problem> {
    if directory.is_file() {
        return Err(Problem::new(StatusCode::CONFLICT, ErrorCode::NotADirectory, "only a directory can be archived"));
    }
    let root = directory.path;
    let disposition = media_type::disposition("attachment", &format!("{}.zip", root.name().unwrap_or("files")));
    let headers = [(header::CONTENT_TYPE, "application/zip".to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    if method == Method::HEAD {
        // Use an empty stream, so that HEAD omits Content-Length just as GET does.
        return Ok((headers, Body::from_stream(futures::stream::empty::<std::io::Result<Vec<u8>>>())).into_response());
    }
    let index_bytes = measure_index(caller, &root).await? + SPARE_BYTES;
    let (window, reader) = (download::window_bytes(caller), caller.clone());
    let memory = caller.reserve(index_bytes + window + BUFFERED_BYTES_MAX).await?;
    let produce = |pipe| write_archive(reader, root, index_bytes, window, pipe);
    Ok((headers, response_body::stream(&caller.exchange, memory, produce).await?).into_response())
}

fn walk(caller: &Caller, root: &RemotePath) -> Pages {
    let page_entries_max = NonZeroU32::new(250);
    caller.list(root, ListOptions { recursive: true, directories: true, page_entries_max, ..ListOptions::default() })
}

/// The memory for `entry` in the archive's index. The index is written last, so it stays in memory until the end.
fn index_bytes_of(entry: &Entry) -> u64 {
    512 + entry.path.as_str().len() as u64
}

async fn measure_index(caller: &Caller, root: &RemotePath) -> Result<u64, Problem> {
    let _memory = caller.reserve(SPARE_BYTES).await?;
    let (mut pages, mut count, mut bytes) = (walk(caller, root), 0, 0);
    while let Some(page) = pages.next_page().await? {
        count += page.len();
        bytes += page.iter().map(index_bytes_of).sum::<u64>();
        if count > ENTRIES_MAX {
            return Err(Problem::too_large(format!("an archive can have at most {ENTRIES_MAX} entries"))
                .hint("download the subdirectories separately, or use `dbfs download -r`"));
        }
    }
    Ok(bytes)
}

async fn write_archive(
    caller: Caller,
    root: RemotePath,
    mut index_bytes: u64,
    window: u64,
    to: Pipe,
) -> Result<(), Problem> {
    let (mut archive, mut pages) = (ZipFileWriter::new(BufWriter::with_capacity(64 << 10, to)), walk(&caller, &root));
    while let Some(page) = pages.next_page().await? {
        for entry in page {
            let left = index_bytes.checked_sub(index_bytes_of(&entry));
            index_bytes = left.ok_or_else(|| Problem::busy("the directory grew too much during the download"))?;
            if !entry.is_file() {
                archive.write_entry_whole(zip_entry(&root, &entry), &[]).await.map_err(Problem::internal)?;
                continue;
            }
            let mut file = archive.write_entry_stream(zip_entry(&root, &entry)).await.map_err(Problem::internal)?;
            let (pipe, mut pieces) = response_body::pipe();
            let copying = async {
                while let Some(piece) = pieces.recv().await {
                    file.write_all(&piece).await.map_err(Problem::internal)?;
                }
                Ok(())
            };
            tokio::try_join!(download::read(&caller, &entry, None, window, pipe), copying)?;
            file.close().await.map_err(Problem::internal)?;
        }
    }
    archive.close().await.map_err(Problem::internal)?.flush().await.map_err(Problem::internal)
}

fn zip_entry(root: &RemotePath, entry: &Entry) -> ZipEntryBuilder {
    let below: Vec<&str> = entry.path.components().skip(root.components().count()).collect();
    // Escape backslashes. Windows reads them as separators, so a name could point outside the target directory.
    let name = below.join("/").replace('\\', "%5C");
    let (name, mode) = match entry.is_file() {
        true if entry.metadata.contains_key(proto::metadata::EXECUTABLE) => (name, 0o100_755),
        true => (name, 0o100_644),
        false => (name + "/", 0o040_755),
    };
    ZipEntryBuilder::new(name.into(), Compression::Stored).unix_permissions(mode).last_modification_date(date(entry))
}

/// The stored modification time, or else the time of the last write.
fn date(entry: &Entry) -> ZipDateTime {
    let stored = entry.metadata.get(proto::metadata::MODIFIED_NANOS).and_then(|nanos| nanos.parse().ok());
    let nanos = stored.unwrap_or(i128::from(entry.modified.as_millis()) * 1_000_000);
    let time = UtcDateTime::from_unix_timestamp_nanos(nanos).unwrap_or(UtcDateTime::UNIX_EPOCH);
    ZipDateTimeBuilder::new()
        .year(time.year().clamp(1980, 2107))
        .month(u8::from(time.month()).into())
        .day(time.day().into())
        .hour(time.hour().into())
        .minute(time.minute().into())
        .second(time.second().into())
        .build()
}

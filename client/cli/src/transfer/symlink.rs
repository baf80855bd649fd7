//! Stores a symbolic link as a small file: its content is the link's target path, and a metadata key marks the file as
//! a link. The servers never interpret the link.

use std::ffi::OsStr;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::metadata::{SYMLINK, TYPE};
use tokio::io::AsyncReadExt;

use crate::output::failure::Failure;
use crate::transfer::attributes;
use crate::transfer::local_target::LocalTarget;
use client::Client;
use client::download::{DownloadOptions, DownloadReport, Sink};
use client::names::Entry;
use client::pinned::PinnedPath;
use client::upload::{Source, UploadDetails, UploadOptions};

/// The maximum length of a link's target path on Linux.
const TEXT_BYTES_MAX: usize = 4095;

pub(crate) fn is_link(entry: &Entry) -> bool {
    entry.is_file() && attributes::is_link(&entry.metadata)
}

/// The error for a named source that is a stored link and is not restored. The destination itself never becomes a link,
/// because the next run of the command would follow it.
pub(crate) fn link_source_error(path: &RemotePath) -> Failure {
    Failure::usage(format!("{path} is a symbolic link"))
        .at(path.as_str())
        .hint("`dbfs download --preserve PATH DIRECTORY/` restores the link, and `dbfs cat PATH` prints its text")
}

/// Uploads the link `local`, and follows none below `named`.
pub(crate) async fn upload(
    client: &Client,
    named: &Path,
    local: &Path,
    to: &RemotePath,
    mut options: UploadOptions,
) -> Result<UploadDetails, Failure> {
    let unreadable = |error: std::io::Error| Failure::local("cannot read", local, &error);
    let link = PinnedPath::below(named, local).map_err(unreadable)?;
    let text = link.read_link().map_err(unreadable)?;
    for (key, value) in link.symlink_metadata().iter().flat_map(attributes::to_stored_metadata) {
        options.metadata.entry(key).or_insert(value);
    }
    options.metadata.insert(TYPE.to_owned(), SYMLINK.to_owned());
    Ok(client.uploads().send(Source::bytes(text.into_os_string().into_vec()), to, options).await?)
}

pub(crate) async fn download(
    client: &Client,
    from: &RemotePath,
    target: &LocalTarget,
    local: &Path,
    options: DownloadOptions,
) -> Result<DownloadReport, Failure> {
    let (writer, reader) = tokio::io::duplex(TEXT_BYTES_MAX);
    let reading = async move {
        let mut text = Vec::new();
        // Reading from a pipe in memory cannot fail. If the file is too long to be a link, dropping the reader stops
        // the download.
        let _ = reader.take(TEXT_BYTES_MAX as u64 + 1).read_to_end(&mut text).await;
        text
    };
    let options = DownloadOptions { skip_damaged: false, ..options };
    let (report, text) = tokio::join!(client.download(from, Sink::writer(writer), options), reading);
    let invalid = || {
        let message = format!("{from} is not a valid symbolic link: it needs 1 to {TEXT_BYTES_MAX} bytes without NUL");
        Failure::of(ErrorCode::Metadata, message).hint(format!("upload the file again without the key {TYPE}"))
    };
    if text.len() > TEXT_BYTES_MAX || text.contains(&0) {
        return Err(invalid());
    }
    let report = report?;
    if text.is_empty() || !is_link(&report.entry) {
        return Err(invalid());
    }
    target.create_link(local, OsStr::from_bytes(&text))?;
    Ok(report)
}

//! The live properties of an entry, in the form that `dav-server` reads.

use std::time::{Duration, SystemTime};

use client::names::Entry;
use dav_server::fs::{DavMetaData, FsResult};
use proto::metadata::{MODIFIED_NANOS, S3_MODIFIED, format_seconds};

use crate::transfer::conditions;

/// The default is an empty file.
#[derive(Clone, Default, Debug)]
pub(super) struct Metadata {
    is_directory: bool,
    bytes: u64,
    since_1970: Duration,
    etag: Option<String>,
}

impl Metadata {
    /// `dav-server` reports the length of a directory as its `quota-used-bytes`.
    pub(super) fn new(entry: &Entry, used_bytes: u64) -> Self {
        let stored = entry.metadata.get(MODIFIED_NANOS).and_then(|text| text.parse::<i64>().ok());
        let stored = stored.map(|nanos| Duration::from_nanos(nanos.max(0).cast_unsigned()));
        // Sync tools then replace a lost file instead of skipping it (P14).
        let stored = if entry.is_lost() { Some(Duration::ZERO) } else { stored };
        Self {
            is_directory: !entry.is_file(),
            bytes: if entry.is_file() { entry.size().get() } else { used_bytes },
            since_1970: stored.unwrap_or(Duration::from_millis(entry.modified.as_millis())),
            etag: etag(entry),
        }
    }
}

impl DavMetaData for Metadata {
    fn len(&self) -> u64 {
        self.bytes
    }

    fn modified(&self) -> FsResult<SystemTime> {
        Ok(SystemTime::UNIX_EPOCH + self.since_1970)
    }

    fn created(&self) -> FsResult<SystemTime> {
        self.modified()
    }

    fn is_dir(&self) -> bool {
        self.is_directory
    }

    fn etag(&self) -> Option<String> {
        self.etag.clone()
    }
}

/// The ETag of a file, with its quotes.
pub(super) fn etag(entry: &Entry) -> Option<String> {
    Some(conditions::etag_text(entry.version()?, entry.stable_digest()?))
}

/// The metadata that records a modification time (P13).
pub(super) fn time_entries(nanos: i64) -> [(String, String); 2] {
    [(MODIFIED_NANOS.to_owned(), nanos.to_string()), (S3_MODIFIED.to_owned(), format_seconds(nanos))]
}

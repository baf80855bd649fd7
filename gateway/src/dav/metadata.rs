//! The live properties of an entry, in the form that `dav-server` reads.

use std::time::{Duration, SystemTime};

use client::names::Entry;
use dav_server::fs::{DavMetaData, DavProp, FsError, FsResult};
use proto::metadata::{MODIFIED_NANOS, S3_MODIFIED, format_seconds};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::dead_properties::WINDOWS;
use crate::transfer::conditions::{self, DATE_MILLIS_MAX};
use crate::transfer::dates::HTTP;

/// The default is an empty file.
#[derive(Clone, Default, Debug)]
pub(super) struct Metadata {
    is_directory: bool,
    bytes: u64,
    mtime_millis: i64,
    etag: Option<String>,
}

impl Metadata {
    pub(super) fn new(entry: &Entry) -> Self {
        Self {
            is_directory: !entry.is_file(),
            bytes: entry.size().get() + u64::from(entry.is_lost()),
            // Sync tools then replace a lost file instead of skipping it (P14).
            mtime_millis: if entry.is_lost() { 0 } else { entry.mtime_millis().min(DATE_MILLIS_MAX.cast_signed()) },
            etag: etag(entry),
        }
    }

    /// The dates of an entry from before 1970. The library panics on such a time, so it gets none.
    pub(super) fn early_dates(&self) -> Vec<DavProp> {
        let time = OffsetDateTime::from_unix_timestamp(self.mtime_millis.div_euclid(1000));
        let Some(time) = time.ok().filter(|_| self.mtime_millis < 0) else { return Vec::new() };
        let http = time.format(HTTP).unwrap_or_default();
        let dav = |name: &str, value: String| DavProp::new(name.into(), "D".into(), "DAV:".into(), value);
        let windows = |name: &str| DavProp::new(name.into(), "Z".into(), WINDOWS.into(), http.clone());
        vec![
            dav("creationdate", time.format(&Rfc3339).unwrap_or_default()),
            dav("getlastmodified", http.clone()),
            windows("Win32CreationTime"),
            windows("Win32LastModifiedTime"),
        ]
    }
}

impl DavMetaData for Metadata {
    fn len(&self) -> u64 {
        self.bytes
    }

    fn modified(&self) -> FsResult<SystemTime> {
        let millis = u64::try_from(self.mtime_millis).map_err(|_| FsError::NotImplemented)?;
        Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(millis))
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

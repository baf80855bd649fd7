//! Checks the rights on both sides before anything changes.

use cli::connection::Connection;
use cli::output::failure::{Exit, Failure};
use client::names::Role;
use futures::TryStreamExt;
use proto::error::ErrorCode;
use s3_client::source::{Error, Listed, Source};

use super::error::source_failure;
use super::mapping::Mapping;
use super::report::Report;

/// The number of versions that are tried until one shows the rights of the source's key.
const PROBES_MAX: usize = 20;

pub(super) async fn require_administrator(connection: &Connection) -> Result<(), Failure> {
    if connection.access_key_id.is_some() || connection.client.users().whoami().await?.role != Role::Admin {
        let message = "only an administrator can import, because an import sets past times and version ids";
        let hint = "log in as an administrator with `dbfs login`; an access key is not sufficient";
        return Err(Failure::new(Exit::Denied, ErrorCode::Denied, message).hint(hint));
    }
    Ok(())
}

/// The attributes that the source has and shows. S3 omits the others without an error, which must not be taken for
/// their removal.
#[derive(Clone, Copy)]
pub(super) struct Readable {
    pub(super) tags: bool,
    pub(super) locks: bool,
}

impl Readable {
    /// Asks for the attributes of one version, and reports those that are denied. Fails for a prefix without keys.
    pub(super) async fn probe(
        source: &Source,
        mapping: &Mapping,
        has_locks: bool,
        report: &Report,
    ) -> Result<Self, Failure> {
        let mut listing = source.list(&mapping.source_prefix);
        let mut is_empty = true;
        let mut probes = 0;
        while probes < PROBES_MAX
            && let Some(listed) = listing.try_next().await.map_err(source_failure)?
        {
            is_empty = false;
            if listed.is_delete_marker {
                continue;
            }
            if let Some(readable) = Self::of_version(source, &listed, has_locks, report).await {
                return Ok(readable);
            }
            probes += 1;
        }
        if is_empty && !mapping.source_prefix.is_empty() {
            let message = format!("s3://{}/{} has no objects", mapping.source_bucket, mapping.source_prefix);
            let hint = "the prefix must be a directory, not an object or the beginning of a name";
            return Err(Failure::new(Exit::NotFound, ErrorCode::NotFound, message).hint(hint));
        }
        Ok(Self { tags: true, locks: has_locks })
    }

    /// Returns `None` if the replies prove nothing.
    async fn of_version(source: &Source, listed: &Listed, has_locks: bool, report: &Report) -> Option<Self> {
        let tags = source.tags(listed).await.err();
        let locks = if has_locks { source.lock(listed).await.err() } else { None };
        if !tags.iter().chain(&locks).all(|error| matches!(error, Error::Denied(_) | Error::Unsupported(_))) {
            return None;
        }
        if matches!(tags, Some(Error::Denied(_))) {
            report.omit_setting("object tags", "the source denies s3:GetObjectTagging or s3:GetObjectVersionTagging");
        }
        if locks.is_some() {
            report.omit_setting("object locks", "the source denies s3:GetObjectRetention or s3:GetObjectLegalHold");
        }
        Some(Self { tags: tags.is_none(), locks: has_locks && locks.is_none() })
    }
}

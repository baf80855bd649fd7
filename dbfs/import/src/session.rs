//! The state that all tasks of one run share.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use client::Client;
use common::ids::UploadId;
use common::time::WallTime;
use parking_lot::Mutex;
use proto::objects::v1::change::Action;
use proto::objects::v1::origin::Position;
use proto::objects::v1::{Change, Origin};
use s3_client::source::{Listed, Source};

use super::budget::Budgets;
use super::ledger::Ledger;
use super::limits::Limits;
use super::mapping::{Mapping, fingerprint};
use super::preflight::Readable;
use super::report::{Report, Subject};

const JOBS_MAX: i64 = 1024;

#[derive(Clone, Copy, Debug, clap::Args)]
#[group(skip)]
pub(super) struct Options {
    /// Copy up to this many versions in parallel; fewer if they are large
    #[arg(short, long, value_name = "N", default_value_t = 64)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=JOBS_MAX))]
    pub(super) jobs: u16,
    /// Do not compare the tags and locks of versions that are already imported
    #[arg(long)]
    pub(super) quick: bool,
    /// Keep imported versions that the source no longer has
    #[arg(long)]
    pub(super) keep_removed: bool,
    /// Copy versions again that were imported before, and then deleted or moved in DBFS
    #[arg(long)]
    pub(super) restore_deleted: bool,
    /// Accept content that differs from its ETag, for a source whose ETags only look like MD5 digests
    #[arg(long)]
    pub(super) ignore_etags: bool,
    /// List what cannot be imported, and change nothing
    #[arg(short = 'n', long)]
    pub(super) dry_run: bool,
}

pub(super) struct Session {
    pub(super) source: Source,
    pub(super) client: Client,
    pub(super) mapping: Mapping,
    pub(super) options: Options,
    pub(super) readable: Readable,
    pub(super) limits: Limits,
    /// An earlier run may have imported versions that must not come back.
    pub(super) checks_past_imports: bool,
    pub(super) began: WallTime,
    pub(super) report: Arc<Report>,
    pub(super) ledger: Ledger,
    pub(super) budgets: Budgets,
    /// The uploads to abort if their tasks are cancelled.
    pub(super) open_uploads: Mutex<BTreeSet<UploadId>>,
}

impl Session {
    pub(super) fn fingerprint(&self, source_key: &str) -> Bytes {
        fingerprint(self.source.url(), source_key)
    }

    /// The folder object of a prefix that becomes a bucket needs no copy.
    pub(super) fn needs_copy(&self, listed: &Listed) -> bool {
        listed.size > 0 || !self.mapping.key(&listed.key).is_empty()
    }

    pub(super) fn origin(&self, listed: &Listed, position: Option<Position>) -> Origin {
        Origin {
            source: self.fingerprint(&listed.key),
            version_id: listed.version_id.clone().unwrap_or_default(),
            modified_wall_millis: listed.modified.as_millis(),
            etag: listed.etag.clone(),
            position,
            ..Origin::default()
        }
    }

    pub(super) fn build_change(&self, source_key: &str, action: Action) -> Change {
        Change {
            bucket: self.mapping.bucket.clone(),
            key: self.mapping.key(source_key),
            action: Some(action),
            ..Change::default()
        }
    }

    /// Returns the version or the upload that the change has created.
    pub(super) async fn change(&self, source_key: &str, action: Action) -> Result<u64, client::Error> {
        Ok(self.client.objects().change(self.build_change(source_key, action)).await?.version)
    }

    pub(super) fn subject(&self, listed: &Listed) -> Subject {
        Subject {
            bucket: self.mapping.source_bucket.clone(),
            key: listed.key.clone(),
            version_id: listed.version_id.clone(),
            delete_marker: listed.is_delete_marker,
            size: listed.size,
            is_latest: listed.is_latest,
        }
    }
}

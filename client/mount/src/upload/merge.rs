//! Decides whether a file's changes can be put on top of another client's version.
//!
//! Invariant (P15): a merge overwrites no byte that the other client has changed. A truncation to 0 is no merge: it
//! applies to the current version, which goes to the trash or the history.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future, stream};

use super::Uploader;
use super::job::Job;
use crate::data::base::Base;
use crate::error::{Errno, Error, Result};
use crate::state::node::Location;

/// The changes within one aligned window of this size are compared with one read of each version.
const WINDOW_BYTES: u64 = 2 << 20;
const WINDOWS_IN_FLIGHT_MAX: usize = 4;

/// How the current version of a file relates to a job.
pub(super) enum Comparison {
    /// It is the job's base.
    Unchanged,
    /// The job's changes can move to it.
    Compatible(Arc<Base>),
    /// Both have changed the same bytes, one has truncated the file, or the file is gone.
    Conflicting,
}

impl Uploader {
    /// Fails with `ESTALE` if the current version disappears during the comparison.
    pub(super) async fn compare_with_current(&self, job: &Job) -> Result<Comparison> {
        let content = &job.content;
        let base = &content.base;
        let node = match self.servers.ask_for_file(&job.location, false).await {
            Err(error) if error.is_outdated() => None,
            reply => reply?.node,
        };
        let node = node.filter(|node| node.inode.is_some_and(|inode| inode.number == job.location.number));
        let Some(current) = node.and_then(|node| Some(Arc::new(Base::of_entry(&node.entry?, node.inode?)))) else {
            return Ok(Comparison::Conflicting);
        };
        if current.digest == base.digest {
            return Ok(Comparison::Unchanged);
        }
        // Of two rewrites, the second must not replace the first unnoticed.
        let has_only_grown = base.size > 0 && base.is_prefix_of(current.lineage, current.size);
        if content.is_emptied() && (content.size == 0 || has_only_grown) {
            return Ok(Comparison::Compatible(current));
        }
        let is_related = current.generation == base.generation && current.size >= base.size && !content.is_cut();
        let is_compatible = content.has_only_appends() || (is_related && self.is_disjoint(job, &current).await?);
        Ok(if is_compatible { Comparison::Compatible(current) } else { Comparison::Conflicting })
    }

    /// Whether the ranges that the job changes are equal in its base and in `current`.
    async fn is_disjoint(&self, job: &Job, current: &Arc<Base>) -> Result<bool> {
        let base = &job.content.base;
        let start = if base.is_prefix_of(current.lineage, current.size) { base.size } else { 0 };
        let windows = to_windows(job.content.changed_ranges().map(|it| it.start.max(start)..it.end.min(current.size)));
        let compared = stream::iter(windows).map(|ranges| self.is_window_equal(job, current, ranges));
        match compared.buffer_unordered(WINDOWS_IN_FLIGHT_MAX).boxed().try_all(future::ready).await {
            Err(Error { errno: Errno::ACCESS, .. }) => Ok(false),
            outcome => outcome,
        }
    }

    async fn is_window_equal(&self, job: &Job, current: &Arc<Base>, ranges: Vec<Range<u64>>) -> Result<bool> {
        let span = ranges.first().map_or(0, |it| it.start)..ranges.last().map_or(0, |it| it.end);
        let theirs = self.read_padded(current, &job.location, span.clone()).await?;
        let original = match self.read_padded(&job.content.base, &job.location, span.clone()).await {
            // Without the base, only zeros are known to hold no data of the other client.
            Err(error) if error.is_outdated() => vec![0; theirs.len()].into(),
            bytes => bytes?,
        };
        let mut within = ranges.iter().map(|it| (it.start - span.start) as usize..(it.end - span.start) as usize);
        Ok(within.all(|range| original.get(range.clone()) == theirs.get(range)))
    }

    /// The bytes of `range`, with zeros after the end of the version.
    async fn read_padded(&self, version: &Arc<Base>, at: &Location, range: Range<u64>) -> Result<Bytes> {
        let end = version.size.clamp(range.start, range.end);
        let stored = if end > range.start {
            self.servers.read_base(version, at, range.start..end, false).await?
        } else {
            Bytes::new()
        };
        Ok(if end == range.end { stored } else { [&*stored, &vec![0; (range.end - end) as usize]].concat().into() })
    }
}

/// Splits and groups ascending ranges by window.
fn to_windows(ranges: impl Iterator<Item = Range<u64>>) -> Vec<Vec<Range<u64>>> {
    let mut parts = Vec::new();
    for mut range in ranges {
        while !range.is_empty() {
            let end = range.end.min((range.start + 1).next_multiple_of(WINDOW_BYTES));
            parts.push(range.start..end);
            range.start = end;
        }
    }
    parts.chunk_by(|one, next| one.start / WINDOW_BYTES == next.start / WINDOW_BYTES).map(<[_]>::to_vec).collect()
}

//! Chooses the next request of a publication.
//!
//! Growth may take several requests, each of which leaves a prefix of the content. A change of existing bytes is one
//! atomic request, unless its upload would be many times larger, or keeps losing the race against smaller changes.

use std::ops::Range;

use proto::mounts::{PATCH_BYTES_MAX, PATCH_RANGES_MAX};

use super::job::Job;
use crate::data::content::Content;
use crate::data::extent::{Data, Extent};

/// Up to this much growth is sent as patches.
pub(super) const FAST_GROWTH_BYTES: u64 = 2 << 20;
/// A content with this many zeros is sparse. An upload would have to send them.
const SPARSE_ZERO_BYTES: u64 = 16 << 20;
/// The limit on sparse or scattered data that is sent as patches. The supernodes hold little more for one file.
const SERIES_BYTES_MAX: u64 = 12 << 20;
/// An upload of this size is worth a series of patches.
const COSTLY_UPLOAD_BYTES: u64 = 64 << 20;
/// The chunk size for estimating an upload.
const TYPICAL_CHUNK_BYTES: u64 = 4 << 20;
/// The limit on a blob, and on an upload of appends that competes with other clients. A longer upload would lose more
/// often.
pub(super) const CONTENDED_UPLOAD_BYTES: u64 = 8 << 20;

/// The requests that a publication can use, as far as it knows.
#[derive(Clone, Copy)]
pub(super) struct Conditions {
    /// The supernodes take patches without data.
    pub(super) takes_zeros: bool,
    /// They also take patches with data.
    pub(super) takes_data: bool,
    /// They also take patches that append an uploaded blob.
    pub(super) takes_blobs: bool,
    /// Other clients append to the file too.
    pub(super) is_contended: bool,
    /// The size up to which they store a whole file in one commit.
    pub(super) inline_bytes_max: u64,
    /// Uploads are costly, lose against other clients, or would each leave a locked version.
    pub(super) avoids_uploads: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) range: Range<u64>,
    pub(super) is_zeros: bool,
}

/// One request, which stores the changes below `end`.
pub(super) struct Step {
    pub(super) end: u64,
    /// `None` for an upload.
    pub(super) patch: Option<Vec<Piece>>,
}

/// Whether the changes need several patches, and an upload might send many times as much.
pub(super) fn is_scattered(content: &Content) -> bool {
    if content.size < COSTLY_UPLOAD_BYTES || content.extends_base() || content.is_cut() {
        return false;
    }
    let touched_bytes = content.chunks_with(TYPICAL_CHUNK_BYTES, |_| true).len() as u64 * TYPICAL_CHUNK_BYTES;
    (content.base.has_patches || touched_bytes >= COSTLY_UPLOAD_BYTES)
        && fits_series(content)
        && first_patch(content).end < content.size
}

/// Whether the next step is an upload, although a series of patches could store the changes.
pub(super) fn has_avoidable_upload(job: &Job, conditions: Conditions) -> bool {
    next_step(job, conditions).patch.is_none()
        && (fits_series(&job.content) || (conditions.takes_blobs && job.content.has_only_appends()))
        && next_step(job, Conditions { avoids_uploads: true, ..conditions }).patch.is_some()
}

fn fits_series(content: &Content) -> bool {
    changed_data(content).map(|extent| extent.length).sum::<u64>() <= SERIES_BYTES_MAX
}

fn changed_data(content: &Content) -> impl Iterator<Item = Extent> {
    content.changed_extents().filter(|extent| extent.data != Data::Zeros)
}

pub(super) fn next_step(job: &Job, conditions: Conditions) -> Step {
    let content = &job.content;
    let upload = |end| Step { end, patch: None };
    // The supernodes refuse every patch of a lost version.
    if content.relies_on_draft() || (content.base.is_lost() && (!content.uses_base() || content.base.has_local_copy()))
    {
        return upload(content.size);
    }
    let data_bytes: u64 = changed_data(content).map(|extent| extent.length).sum();
    let is_sparse = content.size - content.base_bytes() >= data_bytes + SPARSE_ZERO_BYTES;
    let can_patch = if data_bytes == 0 { conditions.takes_zeros } else { conditions.takes_data };
    let grows = content.extends_base() && !content.is_cut();
    let is_log = content.has_only_appends() || job.is_interim;
    let is_little = (is_log && data_bytes <= FAST_GROWTH_BYTES) || (is_sparse && data_bytes <= SERIES_BYTES_MAX);
    if conditions.takes_blobs && content.has_only_appends() && content.base.version != 0 {
        let end = content.end_of_appends(CONTENDED_UPLOAD_BYTES);
        let range = content.base.size..end;
        // A fold copies the blob once more, so a long append is an upload unless that would lose.
        if is_blob(&range) && (end == content.size || conditions.is_contended || conditions.avoids_uploads) {
            return Step { end, patch: Some(vec![Piece { range, is_zeros: false }]) };
        }
    }
    if can_patch && content.base.version != 0 {
        let step = first_patch(content);
        // Only an upload can choose the generation, by which readers recognize a truncation even after later writes.
        let is_cheap_cut = content.is_cut() && (!content.uses_base() || content.size <= conditions.inline_bytes_max);
        let is_whole = step.end == content.size && (is_sparse || (!is_cheap_cut && (content.uses_base() || is_log)));
        if is_whole || (grows && is_little) || (conditions.avoids_uploads && !content.is_cut()) {
            return step;
        }
    }
    if content.has_only_appends() && conditions.avoids_uploads {
        return upload(content.end_of_appends(CONTENDED_UPLOAD_BYTES));
    }
    // A patch needs a stored file.
    if can_patch && grows && is_sparse && is_little && !job.stored.exists() {
        return upload(0);
    }
    let data_end = changed_data(content).last().map_or(0, |extent| extent.range().end);
    let ends_in_hole = grows && data_end > 0 && content.size - data_end >= SPARSE_ZERO_BYTES;
    upload(if ends_in_hole && conditions.takes_zeros { data_end } else { content.size })
}

/// Whether an append of `range` is too long for the supernodes, so that its patch needs a blob.
pub(super) const fn is_blob(range: &Range<u64>) -> bool {
    range.end - range.start > PATCH_BYTES_MAX as u64
}

/// The first changes that fit into one patch.
fn first_patch(content: &Content) -> Step {
    let mut room = PATCH_BYTES_MAX as u64;
    if content.has_only_appends() {
        let end = content.end_of_appends(room);
        return Step { end, patch: Some(vec![Piece { range: content.base.size..end, is_zeros: false }]) };
    }
    let mut pieces = Vec::<Piece>::new();
    for extent in content.changed_extents() {
        let is_zeros = extent.data == Data::Zeros;
        if room == 0 || pieces.len() == PATCH_RANGES_MAX {
            return Step { end: extent.start, patch: Some(pieces) };
        }
        let length = if is_zeros { extent.length } else { extent.length.min(room) };
        let end = extent.start + length;
        match pieces.last_mut() {
            Some(last) if last.range.end == extent.start && last.is_zeros == is_zeros => last.range.end = end,
            _ => pieces.push(Piece { range: extent.start..end, is_zeros }),
        }
        if length < extent.length {
            return Step { end, patch: Some(pieces) };
        }
        room -= if is_zeros { 0 } else { length };
    }
    Step { end: content.size, patch: Some(pieces) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::staging::Staging;

    #[test]
    fn patch_omits_gaps_and_stays_within_its_limits() {
        let staging = Staging::new("unused".into(), u64::MAX, 0);
        let mut content = Content::default();
        content.write(100, &vec![1; PATCH_BYTES_MAX + 1], &staging);
        content.zero(10..20);
        let end = 100 + PATCH_BYTES_MAX as u64;
        let step = first_patch(&content);
        let pieces = vec![Piece { range: 10..20, is_zeros: true }, Piece { range: 100..end, is_zeros: false }];
        assert_eq!((step.end, step.patch), (end, Some(pieces)));

        let mut content = Content::default();
        (0..2000).for_each(|index| content.write(2 * index, b"x", &staging));
        assert_eq!(first_patch(&content).end, 2 * PATCH_RANGES_MAX as u64);
    }
}

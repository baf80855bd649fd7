//! Checks a patch, and computes its effect on the content of a file.

use common::ids::Digest;
use proto::error::ErrorCode;
use proto::mounts::v1::Patch;
use proto::mounts::{PATCH_BYTES_MAX, PATCH_RANGES_MAX};
use proto::names::v1::PatchRange;
use proto::patches;

use crate::core::limits::VERSION_BYTES_MAX;
use crate::core::refusal::Refusal;

/// A truncation is stored as zeros up to this offset, which no write reaches.
pub(crate) const TRUNCATION_END: u64 = i64::MAX as u64;

/// A patch, applied to content of a known size.
pub(crate) struct Edit {
    /// In the order in which they apply.
    pub(crate) ranges: Vec<PatchRange>,
    /// The size of the result.
    pub(crate) size_bytes: u64,
    pub(crate) truncates: bool,
    /// Whether the old content is a prefix of the result.
    pub(crate) only_appends: bool,
    /// The digest of the blob that supplies the bytes of the only range.
    blob_digest: Option<Digest>,
}

impl Edit {
    /// Appends a blob of `length` bytes.
    pub(crate) fn of_blob(length: u64, digest: Digest, old_bytes: u64) -> Result<Self, Refusal> {
        let size_bytes = old_bytes.saturating_add(length);
        if size_bytes > VERSION_BYTES_MAX {
            return Err(Refusal::too_large(size_bytes));
        }
        let ranges = vec![PatchRange { offset: old_bytes, length, ..Default::default() }];
        Ok(Self { ranges, size_bytes, truncates: false, only_appends: true, blob_digest: Some(digest) })
    }

    pub(crate) fn new(patch: &Patch, old_bytes: u64) -> Result<Self, Refusal> {
        let edit = if patch.appended.is_empty() {
            check_ranges(patch)?;
            let cut = patch.truncated_to.filter(|size| *size < old_bytes);
            let zeros = cut.map(|offset| PatchRange { offset, length: TRUNCATION_END - offset, ..Default::default() });
            let ranges: Vec<PatchRange> = zeros.into_iter().chain(patch.ranges.iter().cloned()).collect();
            Self {
                size_bytes: cut.unwrap_or(old_bytes).max(patch.size),
                truncates: cut.is_some(),
                only_appends: ranges.iter().all(|range| range.offset >= old_bytes),
                ranges,
                blob_digest: None,
            }
        } else {
            let length = patch.appended.len() as u64;
            let ranges = vec![PatchRange { offset: old_bytes, length, content: patch.appended.clone() }];
            let size_bytes = old_bytes.saturating_add(length);
            Self { ranges, size_bytes, truncates: false, only_appends: true, blob_digest: None }
        };
        if edit.content_bytes() > PATCH_BYTES_MAX as u64 {
            return Err(Refusal::invalid(ErrorCode::Invalid, format!("a patch has at most {PATCH_BYTES_MAX} bytes")));
        }
        if edit.size_bytes > VERSION_BYTES_MAX {
            return Err(Refusal::too_large(edit.size_bytes));
        }
        Ok(edit)
    }

    pub(crate) fn content_bytes(&self) -> u64 {
        self.ranges.iter().map(|range| range.content.len() as u64).sum()
    }

    /// Identifies the result of this edit on the content `old`, without reading that content.
    pub(crate) fn patch_digest(&self, old: Digest) -> Digest {
        let mut hasher = blake3::Hasher::new_derive_key("dbfs patch digest 1");
        hasher.update(old.bytes()).update(&self.size_bytes.to_be_bytes());
        for range in &self.ranges {
            for number in [range.offset, range.length, range.content.len() as u64] {
                hasher.update(&number.to_be_bytes());
            }
            hasher.update(&range.content);
        }
        if let Some(digest) = self.blob_digest {
            hasher.update(digest.bytes());
        }
        Digest::new(*hasher.finalize().as_bytes())
    }
}

fn check_ranges(patch: &Patch) -> Result<(), Refusal> {
    if patch.ranges.len() > PATCH_RANGES_MAX {
        return Err(Refusal::invalid(ErrorCode::Invalid, format!("a patch has at most {PATCH_RANGES_MAX} ranges")));
    }
    if !patches::are_valid(&patch.ranges, 0..patch.size) {
        let message = "the ranges of a patch must be ascending, disjoint, complete and within its size";
        return Err(Refusal::invalid(ErrorCode::Invalid, message));
    }
    Ok(())
}

//! Decides whether an upload may be sealed with the receipts that its client presents.
//!
//! Invariant (P1, P3): a sealed version has no missing chunk, no foreign chunk and no chunk of the wrong length. The
//! version's digest matches its chunks, and every chunk has enough copies on live nodes. A copy counts only if its disk
//! is still present. The client is trusted only for the digest of a single-chunk file, which the leader cannot compute.

use std::collections::{BTreeMap, BTreeSet};

use common::digest;
use common::error::Kind;
use common::ids::{AttemptId, ClusterUploadSeq, Digest, DiskId, NodeId, VersionId};
use common::units::ByteCount;
use proto::CHUNKS_PER_VERSION_MAX;
use proto::bulk::grant::DataPlaneKeys;
use proto::bulk::receipt::Receipt;
use proto::error::ErrorCode;

/// Properties of the upload, and requirements on its chunks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SealRequirements<'a> {
    /// The upload's number in this cluster.
    pub(crate) number: ClusterUploadSeq,
    /// The version that the upload makes.
    pub(crate) version: VersionId,
    /// Length of every chunk but the last.
    pub(crate) chunk_bytes: u64,
    /// The most bytes that the quota allows; `None` means no limit.
    pub(crate) size_max: Option<u64>,
    /// The number of copies that every chunk needs on live nodes.
    pub(crate) copies_min: usize,
    /// Keys with which nodes authenticate receipts.
    pub(crate) keys: &'a DataPlaneKeys,
    /// Disks that receipts may name, and whether a copy on each disk counts. A copy counts only if its node is live.
    pub(crate) disks: &'a BTreeMap<(NodeId, DiskId), bool>,
}

/// A chunk that an update keeps from its base version.
#[derive(Clone, Debug)]
pub(crate) struct KeptChunk {
    pub(crate) attempt: AttemptId,
    pub(crate) length: u64,
    pub(crate) digest: Digest,
    /// The live nodes that store it.
    pub(crate) nodes: BTreeSet<NodeId>,
}

/// The content, as the client describes it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClaimedContent<'a> {
    /// One receipt for every chunk that is not kept, in order.
    pub(crate) receipts: &'a [Receipt],
    /// The chunks kept from the base version, by chunk index.
    pub(crate) kept: &'a BTreeMap<u32, KeptChunk>,
    pub(crate) size: u64,
    /// BLAKE3 of the content.
    pub(crate) digest: Digest,
}

/// Whether the upload can be sealed, or which chunks must be sent again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// The copies to record for each chunk, in order of the receipts.
    Sealable(Vec<Vec<(NodeId, DiskId)>>),
    /// Chunks that must be sent again.
    NeedChunks(Vec<u32>),
}

/// Why the claim can never be sealed as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{count} chunks exceed the limit of {CHUNKS_PER_VERSION_MAX} per version")]
    TooManyChunks { count: usize },
    /// The receipts are not exactly one per chunk, in order.
    #[error("receipt {at} is for chunk {index}")]
    OutOfOrder {
        /// The chunk that the receipt should be for.
        at: u32,
        /// The chunk that the receipt names.
        index: u32,
    },
    #[error("chunk {index} has no receipt and is not kept")]
    Missing { index: u32 },
    #[error("the receipt for chunk {index} belongs to another upload")]
    Foreign { index: u32 },
    /// A copy on the receipt has a wrong authentication code.
    #[error("the receipt for chunk {index} is not genuine")]
    Forged { index: u32 },
    #[error("chunk {index} has {length} bytes; expected {chunk_bytes} (the last may be shorter, but not empty)")]
    Length { index: u32, length: u64, chunk_bytes: u64 },
    /// The lengths do not add up to the claimed size.
    #[error("the chunks have {found} bytes in all, not {claimed}")]
    Size {
        /// The sum of the lengths.
        found: u64,
        claimed: u64,
    },
    /// More bytes than the quota reserved.
    #[error(
        "{} do not fit: the quota left {} when the upload began",
        ByteCount::new(*.size),
        ByteCount::new(*.size_max)
    )]
    OverReservation { size: u64, size_max: u64 },
    #[error("the file's digest does not match the digests of its chunks")]
    Digest,
}

impl Refusal {
    /// Tells the client how to react.
    pub(crate) const fn kind(self) -> Kind {
        match self {
            Refusal::Foreign { .. } | Refusal::Forged { .. } => Kind::Denied,
            Refusal::OverReservation { .. } => Kind::Full,
            Refusal::Digest => Kind::Corrupt,
            Refusal::TooManyChunks { .. }
            | Refusal::OutOfOrder { .. }
            | Refusal::Missing { .. }
            | Refusal::Length { .. }
            | Refusal::Size { .. } => Kind::Invalid,
        }
    }

    pub(crate) const fn code(self) -> ErrorCode {
        match self {
            Refusal::TooManyChunks { .. } => ErrorCode::TooManyChunks,
            Refusal::OutOfOrder { .. } | Refusal::Missing { .. } => ErrorCode::ReceiptOrder,
            Refusal::Foreign { .. } => ErrorCode::ReceiptForeign,
            Refusal::Forged { .. } => ErrorCode::ReceiptForged,
            Refusal::Length { .. } => ErrorCode::ChunkLength,
            Refusal::Size { .. } => ErrorCode::SizeMismatch,
            Refusal::OverReservation { .. } => ErrorCode::OverReservation,
            Refusal::Digest => ErrorCode::DigestMismatch,
        }
    }
}

/// Validates `claim` against `terms`.
/// Errors: the first reason why the claim can never be sealed.
pub(crate) fn evaluate(terms: &SealRequirements<'_>, claim: &ClaimedContent<'_>) -> Result<Verdict, Refusal> {
    check_content(terms, claim)?;
    let mut all = Vec::with_capacity(claim.receipts.len());
    let mut need = Vec::new();
    for receipt in claim.receipts {
        match copies_to_record(terms, receipt)? {
            Some(copies) => all.push(copies),
            None => need.push(receipt.statement.index),
        }
    }
    Ok(if need.is_empty() { Verdict::Sealable(all) } else { Verdict::NeedChunks(need) })
}

fn check_content(terms: &SealRequirements<'_>, claim: &ClaimedContent<'_>) -> Result<(), Refusal> {
    let count = claim.receipts.len() + claim.kept.len();
    if count > CHUNKS_PER_VERSION_MAX as usize {
        return Err(Refusal::TooManyChunks { count });
    }
    let (mut receipts, mut digests, mut size) = (claim.receipts.iter(), Vec::with_capacity(count), 0_u64);
    for index in (0_u32..).take(count) {
        let (length, digest) = match claim.kept.get(&index) {
            Some(kept) => (kept.length, kept.digest),
            None => {
                let said = &receipts.next().ok_or(Refusal::Missing { index })?.statement;
                if said.index != index {
                    return Err(Refusal::OutOfOrder { at: index, index: said.index });
                }
                if said.version != terms.version {
                    return Err(Refusal::Foreign { index });
                }
                (said.length, said.digest)
            }
        };
        let is_last = index as usize + 1 == count;
        let fits = length == terms.chunk_bytes || (is_last && (1..terms.chunk_bytes).contains(&length));
        if !fits {
            return Err(Refusal::Length { index, length, chunk_bytes: terms.chunk_bytes });
        }
        size = size.saturating_add(length);
        digests.push(digest);
    }
    if size != claim.size {
        return Err(Refusal::Size { found: size, claimed: claim.size });
    }
    if let Some(size_max) = terms.size_max.filter(|most| size > *most) {
        return Err(Refusal::OverReservation { size, size_max });
    }
    check_digest(&digests, claim.digest)
}

fn check_digest(chunks: &[Digest], claimed: Digest) -> Result<(), Refusal> {
    let expected = match chunks {
        [] => digest::empty(),
        // The digest of a single-chunk file cannot be derived from the chunk's BLAKE3 chaining value, only from its
        // bytes.
        [_] => return Ok(()),
        many => digest::combine(many).ok_or(Refusal::Digest)?,
    };
    if expected == claimed { Ok(()) } else { Err(Refusal::Digest) }
}

/// Returns the copies of a chunk to record, or `None` if the chunk must be sent again. The chunk must be sent again if
/// too few of its copies count. It must also be sent again if it was written under an earlier upload number, known only
/// to a leader that has since failed.
fn copies_to_record(terms: &SealRequirements<'_>, receipt: &Receipt) -> Result<Option<Vec<(NodeId, DiskId)>>, Refusal> {
    if receipt.statement.upload != terms.number {
        return Ok(None);
    }
    let mut recorded: Vec<(NodeId, DiskId)> = Vec::with_capacity(receipt.copies.len());
    let mut counted = 0;
    for (node, disk) in verified_copies(receipt, terms.version, terms.keys)? {
        if recorded.iter().any(|(other, _)| *other == node) {
            continue;
        }
        if let Some(counts) = terms.disks.get(&(node, disk)) {
            recorded.push((node, disk));
            counted += usize::from(*counts);
        }
    }
    Ok((counted >= terms.copies_min).then_some(recorded))
}

/// Checks the receipt of a chunk of `version`. Returns each copy that the storing node authenticated with one of
/// `keys`. Skips copies that were authenticated with a key that is no longer known.
/// Errors: the receipt is for another version, or a copy is not genuine.
pub(crate) fn verified_copies(
    receipt: &Receipt,
    version: VersionId,
    keys: &DataPlaneKeys,
) -> Result<Vec<(NodeId, DiskId)>, Refusal> {
    let index = receipt.statement.index;
    if receipt.statement.version != version {
        return Err(Refusal::Foreign { index });
    }
    let known = receipt.copies.iter().filter(|copy| keys.find(copy.key).is_some());
    known
        .map(|copy| {
            let genuine = copy.is_genuine(&receipt.statement, keys);
            genuine.then_some((copy.node, copy.disk)).ok_or(Refusal::Forged { index })
        })
        .collect()
}

#[cfg(test)]
mod tests;

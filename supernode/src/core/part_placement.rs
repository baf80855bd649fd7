//! Chooses the cluster for a part of a multipart upload.
//!
//! The loss of one part destroys the whole object, so a part follows the earlier parts for as long as their cluster
//! accepts files. The first part is placed by rendezvous hashing instead of by load. A new leader therefore repeats the
//! choice of its predecessor, even if no part has been published yet.

use common::ids::{ClusterId, VersionId};

use crate::core::placement::{Candidate, Policy};

/// The facts about one part.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) multipart: VersionId,
    pub(crate) size_hint: Option<u64>,
    /// The clusters of earlier parts, best first.
    pub(crate) earlier: Vec<ClusterId>,
    /// The client's home cluster.
    pub(crate) home: Option<ClusterId>,
    /// The clusters in the writer's site.
    pub(crate) near: Vec<ClusterId>,
    /// The clusters whose first report to this leader may still arrive.
    pub(crate) unreported: Vec<ClusterId>,
    /// The clusters that have only just begun to refuse files, as they do after an election.
    pub(crate) pausing: Vec<ClusterId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Cluster(ClusterId),
    /// The right cluster will probably accept the part in a few seconds.
    Wait,
    /// No cluster can take the part.
    Nowhere,
}

pub(crate) fn choose(candidates: &[Candidate<ClusterId>], part: &Part, policy: Policy) -> Choice {
    let usable = || candidates.iter().filter(|one| one.can_take(part.size_hint, policy));
    for id in part.earlier.iter().chain(&part.home) {
        if usable().any(|one| one.id == *id) {
            return Choice::Cluster(*id);
        }
        if part.unreported.contains(id) || part.pausing.contains(id) {
            return Choice::Wait;
        }
    }
    if !part.unreported.is_empty() {
        return Choice::Wait;
    }
    let best = usable().max_by(|one, other| {
        let by_site = part.near.contains(&one.id).cmp(&part.near.contains(&other.id));
        by_site.then(score(one, part.multipart).total_cmp(&score(other, part.multipart)))
    });
    best.map_or(Choice::Nowhere, |one| Choice::Cluster(one.id))
}

/// Each cluster has the highest score for a share of the uploads that is proportional to its free space. That space is
/// rounded to a power of two, so that the scores rarely change.
fn score(candidate: &Candidate<ClusterId>, multipart: VersionId) -> f64 {
    let mut bytes = [0; 4];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&multipart.get().to_le_bytes()).update(candidate.id.bytes()).finalize_xof().fill(&mut bytes);
    let uniform = (f64::from(u32::from_le_bytes(bytes)) + 1.0) / (f64::from(u32::MAX) + 2.0);
    f64::from(candidate.free_bytes.max(1).ilog2()).exp2() / -uniform.ln()
}

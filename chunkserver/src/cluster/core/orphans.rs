//! Decides which stored write attempts are known to be dead, meaning that no version can use them.
//!
//! Invariant (P6): an attempt is never dead merely because it is unknown. An upload gets a sequence number from a
//! committed counter before any of its attempts is planned. Sealing the upload permanently fixes which attempts it
//! keeps. For an attempt without a chunk row, there are therefore three cases:
//!
//! - The attempt is dead if its upload has ended, was forgotten, or existed only in a former leader's memory.
//! - The attempt is in flight while its upload is open, even under a different sequence number.
//! - If this cluster never reserved the upload's sequence number, the attempt proves that state was lost.
//!
//! An attempt is not evaluated if its upload is open and exists only in the current leader's memory.
//!
//! The leader reserves another 128 sequence numbers when 64 unused ones remain. Up to 192 numbers are therefore
//! reserved in advance, and the check for lost state can miss the latest 192 uploads.

use common::ids::{ClusterUploadSeq, VersionId};
use common::lifecycle::Upload;
use common::time::ClusterTime;

/// A stored attempt, as a node reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Item {
    /// The upload's sequence number in this cluster when the attempt was written.
    pub(crate) number: ClusterUploadSeq,
    /// The version it was written for.
    pub(crate) version: VersionId,
}

/// The recorded state of the item's upload. The upload is looked up by the item's sequence number. If no upload has
/// that number, it is looked up by the item's version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RecordedUpload {
    /// The version that the upload makes.
    pub(crate) version: VersionId,
    pub(crate) state: Upload,
    /// When the upload ended. For an open one, when its client was last active.
    pub(crate) since: ClusterTime,
    /// Whether the upload is sealed, but its publication is undecided or was refused.
    pub(crate) is_unpublished: bool,
}

/// What happens to the attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AttemptVerdict {
    /// The attempt is in use, in flight, or not known to be dead.
    Keep,
    Dead,
    /// State was lost: this log never assigned the item's upload number, or assigned it to another upload.
    NeverPlanned,
}

/// Evaluates one item. `has_chunk` is true if the log has a chunk row for this attempt, in any state.
pub(crate) fn evaluate(
    item: Item,
    has_chunk: bool,
    known: Option<RecordedUpload>,
    high_water: ClusterUploadSeq,
    ended_before: ClusterTime,
) -> AttemptVerdict {
    if item.number > high_water || known.is_some_and(|known| known.version != item.version) {
        return AttemptVerdict::NeverPlanned;
    }
    if has_chunk {
        return AttemptVerdict::Keep;
    }
    let Some(known) = known else { return AttemptVerdict::Dead };
    let is_needed = match known.state {
        Upload::Open => true,
        // A mount rescues a refused file from all the chunks that it has sent, not only from those of the seal (P15).
        Upload::Sealed => known.is_unpublished && known.since > ended_before,
        Upload::Abandoned => known.since > ended_before,
    };
    if is_needed { AttemptVerdict::Keep } else { AttemptVerdict::Dead }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ITEM: Item = Item { number: ClusterUploadSeq::new(5), version: VersionId::new(50) };

    fn verdict_for(has_chunk: bool, state: Option<Upload>, high_water: u64) -> AttemptVerdict {
        let known = state.map(|state| RecordedUpload {
            version: VersionId::new(50),
            state,
            since: ClusterTime::from_millis(100),
            is_unpublished: true,
        });
        let before = ClusterTime::from_millis(200);
        evaluate(ITEM, has_chunk, known, ClusterUploadSeq::new(high_water), before)
    }

    #[test]
    fn unreferenced_attempt_is_dead_unless_its_upload_is_open() {
        assert_eq!(verdict_for(false, Some(Upload::Open), 9), AttemptVerdict::Keep);
        assert_eq!(verdict_for(false, Some(Upload::Sealed), 9), AttemptVerdict::Dead);
        assert_eq!(verdict_for(false, Some(Upload::Abandoned), 9), AttemptVerdict::Dead);
        assert_eq!(verdict_for(false, None, 9), AttemptVerdict::Dead);
        assert_eq!(verdict_for(false, None, 5), AttemptVerdict::Dead);
    }

    #[test]
    fn attempt_referenced_by_a_manifest_is_kept() {
        for state in [None, Some(Upload::Sealed), Some(Upload::Abandoned)] {
            assert_eq!(verdict_for(true, state, 9), AttemptVerdict::Keep);
        }
    }

    #[test]
    fn attempt_unknown_after_state_loss_is_never_planned() {
        assert_eq!(verdict_for(false, None, 4), AttemptVerdict::NeverPlanned);
        assert_eq!(verdict_for(true, None, 4), AttemptVerdict::NeverPlanned);
        let other = RecordedUpload {
            version: VersionId::new(51),
            state: Upload::Abandoned,
            since: ClusterTime::default(),
            is_unpublished: false,
        };
        let high_water = ClusterUploadSeq::new(9);
        let judged = evaluate(ITEM, false, Some(other), high_water, ClusterTime::from_millis(1));
        assert_eq!(judged, AttemptVerdict::NeverPlanned);
    }

    #[test]
    fn attempt_of_a_recently_ended_upload_is_kept_unless_its_version_is_published() {
        let verdict = |state, is_unpublished| {
            let since = ClusterTime::from_millis(300);
            let known = RecordedUpload { version: VersionId::new(50), state, since, is_unpublished };
            evaluate(ITEM, false, Some(known), ClusterUploadSeq::new(9), ClusterTime::from_millis(200))
        };
        assert_eq!(verdict(Upload::Abandoned, false), AttemptVerdict::Keep);
        assert_eq!(verdict(Upload::Sealed, true), AttemptVerdict::Keep);
        assert_eq!(verdict(Upload::Sealed, false), AttemptVerdict::Dead);
    }
}

//! Classifies commands by their effect on the Raft group's disk space (P11). On a nearly full disk, the group accepts
//! only commands that free space or add a bounded number of rows.

use consensus::SpaceUse;
use proto::cluster_log::v1::Command;
use proto::cluster_log::v1::command::Command as C;
use proto::tier_log::v1::step::Step;

/// Classifies `command`. The match is exhaustive, so that a new command does not compile until it is classified.
pub(super) fn space_use(command: &Command) -> SpaceUse {
    let Some(command) = &command.command else {
        return SpaceUse::Adds;
    };
    match command {
        C::ReserveNumbers(_) | C::OpenUpload(_) | C::Seal(_) | C::BeginCopies(_) | C::RebuildVersion(_) => SpaceUse::Adds,
        C::ConvertChunks(it) if !it.begin.is_empty() => SpaceUse::Adds,
        C::Tier(step) => match step.step {
            Some(Step::Scan(_) | Step::Assign(_) | Step::BeginObject(_)) => SpaceUse::Adds,
            Some(Step::Define(_) | Step::EndObject(_) | Step::Recall(_) | Step::Release(_)) => SpaceUse::Frees,
            Some(Step::Verified(_) | Step::EndVerification(_) | Step::Scrubbed(_)) => SpaceUse::Frees,
            Some(Step::Doom(_) | Step::Forget(_)) | None => SpaceUse::Frees,
        },
        // These record decisions about existing rows.
        C::PublishOutcomes(_)
        | C::TouchUploads(_)
        | C::AbandonUploads(_)
        | C::AbandonsReported(_)
        | C::ReleaseVersions(_)
        | C::MarkVersions(_)
        | C::DoomChunks(_)
        | C::ChunksDropped(_)
        | C::EndCopies(_)
        | C::DropSurplus(_)
        | C::ConvertChunks(_)
        | C::ForgetReplicas(_)
        | C::SetRepair(_)
        | C::ForgetUploads(_)
        | C::HoldReclaim(_)
        // These are accepted too, because they add at most one row per replica, node, key or key-value store.
        | C::PlaceStore(_)
        | C::SuspectReplicas(_)
        | C::NodeSeen(_)
        | C::MoveNodes(_)
        | C::DrainDisk(_)
        | C::BindNamesGroup(_)
        | C::FollowNames(_)
        | C::AdoptReplicas(_)
        | C::ConfirmRecovery(_)
        | C::ReopenRecovery(_)
        | C::RotateKeys(_) => SpaceUse::Frees,
    }
}

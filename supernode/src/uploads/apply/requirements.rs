//! The feature level and the largest number of a request to open an upload, which several commands carry.

use consensus::FeatureLevel;
use proto::mounts::v1::Target;
use proto::names_log::v1 as log;
use raft_server::row::NUMBER_MAX;

use crate::model::command::largest;
use crate::model::levels;
use crate::model::write::owner::level_of_owner;

pub(crate) fn level_of_target(target: Option<&Target>) -> FeatureLevel {
    let Some(target) = target else { return FeatureLevel::FIRST };
    let is_fenced = target.lock_epoch != 0 || target.inode.is_some_and(|inode| inode.is_incomplete);
    levels::needed_if(is_fenced, levels::FENCED_WRITES)
        .max(levels::needed_if(target.continued_version != 0, levels::KEPT_SAVES))
}

pub(super) fn level_of_upload(upload: &log::OpenUpload) -> FeatureLevel {
    level_of_target(upload.write.as_ref().and_then(|write| write.mount.as_ref()?.target.as_ref()))
        .max(level_of_owner(upload.write.as_ref().and_then(|write| write.attributes.as_ref())))
}

pub(super) fn level_of_openings<'a>(openings: impl IntoIterator<Item = &'a log::Opening>) -> FeatureLevel {
    openings.into_iter().flat_map(|opening| &opening.upload).map(level_of_upload).fold(FeatureLevel::FIRST, Ord::max)
}

pub(super) fn largest_in_upload(upload: &log::OpenUpload) -> u64 {
    let log::OpenUpload {
        caller,
        idempotency_key: _,
        key_born_millis,
        path: _,
        size_hint,
        condition,
        metadata: _,
        cluster_id: _,
        command_digest: _,
        open_per_user_max: _,
        failed_per_user_max: _,
        source: _,
        // The id of a multipart upload is clamped where it is looked up.
        write: _,
    } = upload;
    // An oversized `size_hint` is refused by a separate check, with a different error.
    let size = size_hint.filter(|size| *size <= NUMBER_MAX).unwrap_or(0);
    let version = condition.and_then(|condition| condition.if_version);
    largest(*caller, [*key_born_millis, size, version.unwrap_or(0)])
}

pub(super) fn largest_in_opening(opening: &log::Opening) -> u64 {
    let log::Opening { upload_id, upload, generation } = opening;
    largest(None, [*upload_id, *generation, upload.as_ref().map_or(0, largest_in_upload)])
}

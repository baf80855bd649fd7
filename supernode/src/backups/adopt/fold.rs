//! Adopts the blob of a fold whose content the restored tables have as patches.
//!
//! The blob is no new file, because the patched versions may have been renamed, copied or replaced before the backup.
//! They need it nevertheless: the lost history may have released their base.

use proto::backup::v1::FoldOrigin;
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::backups::staged::Found;
use crate::model::patches::chain::Position;
use crate::model::patches::member::{self, Member};
use crate::model::patches::{base, fold};
use crate::model::versions::version::{self, Version};

/// A version with the content of `found`. A patch after the rebuild may have reused the sequence, but not the digest.
fn find_member(tables: &Connection, found: &Found) -> rusqlite::Result<Option<Member>> {
    let Some(FoldOrigin { chain_id, sequence, patch_digest, .. }) = &found.origin.fold else { return Ok(None) };
    let member = member::at(tables, Position { chain: *chain_id, sequence: *sequence })?;
    Ok(member.filter(|it| it.digest.bytes() == patch_digest.as_ref() && it.size_bytes == found.stored.size))
}

/// Makes `found` the base of the versions that have its content. Returns false if there are none, or they are folded.
pub(super) fn add_as_base(at: ApplyContext<'_>, found: &Found) -> rusqlite::Result<bool> {
    let Some(member) = find_member(at.tables, found)?.filter(|_| found.is_readable()) else { return Ok(false) };
    let earlier = base::below(at.tables, member.position())?;
    if earlier.position() == member.position() {
        return Ok(false);
    }
    if let Some(repeated) = fold::of_chain(at.tables, member.chain)?.filter(|it| it.sequence == member.sequence) {
        repeated.remove(at.tables)?;
    }
    let blob = Version {
        id: found.id,
        cluster: found.cluster(),
        size_bytes: found.stored.size,
        digest: found.digest,
        ..version::referenced(at.tables, earlier.version)?
    };
    fold::add_base(at, member.position(), blob, None)?;
    found.record_locations(at.tables)?;
    Ok(true)
}

/// Whether `found` is a fold that must not replace the file at its path: its content is known, or of unknown age.
pub(super) fn is_outdated(tables: &Connection, found: &Found) -> rusqlite::Result<bool> {
    Ok(found.origin.fold.as_ref().is_some_and(|it| it.modified_wall_millis == 0)
        || find_member(tables, found)?.is_some())
}

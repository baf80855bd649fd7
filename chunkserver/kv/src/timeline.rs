//! Brings the files of a stopped replica to the timeline that its placement demands.
//!
//! Invariant (P7): files from before a rebuild never run again, so former members cannot form a second majority, even
//! while they cannot reach the rebuilt group. Their files are kept: they may have writes that the survivor lacks.

use consensus::rebuild::StoppedMember;
use consensus::{Error, Settings};
use tokio::runtime::Handle;

use crate::replica::Assignment;
use crate::shard::machine::ShardMachine;

/// Sets the replica's files aside if the group was rebuilt without them. Blocks the thread.
pub(crate) fn set_aside_if_outdated(settings: Settings, assignment: &Assignment) -> Result<(), Error> {
    let member = StoppedMember::open::<ShardMachine>(settings)?;
    if member.timeline().is_none_or(|own| own.get() >= assignment.timeline) {
        return Ok(());
    }
    let directory = assignment.directory.display();
    tracing::warn!(%directory, "the shard was rebuilt from another replica; joining it again");
    member.start_over()
}

/// Starts a new timeline with this replica as the only voter, unless it has already done so. Blocks the thread.
pub(crate) fn rebuild(settings: Settings, assignment: &Assignment, runtime: &Handle) -> Result<(), Error> {
    let member = StoppedMember::open::<ShardMachine>(settings)?;
    if member.timeline().is_some_and(|own| own.get() > assignment.timeline) {
        return Ok(());
    }
    runtime.block_on(member.prepare(None))?.commit()?;
    tracing::warn!(directory = %assignment.directory.display(), "rebuilt a lost shard from this replica");
    Ok(())
}

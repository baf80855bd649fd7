//! Refuses a `write` whose publication the supernodes would refuse. Most programs ignore an error from `close`.
//!
//! Invariant: only a fresh answer about the file itself refuses a write. A cached answer, or none, only admits writes,
//! and the recovery directory gets those that were admitted wrongly (P15).

use std::time::Duration;

use proto::metadata::MODIFIED_NANOS;
use proto::mounts::v1 as wire;

use super::OpenFiles;
use crate::error::{Errno, Error, Result};
use crate::publish::save::room_for_file;
use crate::publish::space::WANTED_ROOM_BYTES;
use crate::state::State;
use crate::state::file::RefusedWrite;
use crate::state::handles::HandleId;
use crate::state::node::{Allowance, Link, NodeId};
use crate::state::tree::Tree;

/// How long an answer admits further writes in the same directory.
const ANSWER_LIFETIME: Duration = Duration::from_secs(1);
/// A write waits for an answer for the outage timeout divided by this value.
const WAITS_PER_OUTAGE: u32 = 20;

impl OpenFiles {
    /// Fails if the file could not be stored after a write of `length` bytes at `offset`, or with `None` at the end.
    pub(crate) async fn check_write(&self, handle: HandleId, offset: Option<u64>, length: u64) -> Result<()> {
        let (open, unfinished_until) = {
            let state = &mut *self.context.writable_state()?;
            let open = state.handles.file(handle)?;
            let file = state.tree.file(open.id)?;
            file.check_not_fenced()?;
            (open, file.growth.unfinished_until)
        };
        let id = open.id;
        match offset {
            Some(_) => self.publisher.store_appends(id).await?,
            // The rest of an append shares the fate of its beginning.
            None if unfinished_until.is_some_and(|until| self.context.now() < until) => return Ok(()),
            None => {}
        }
        self.check_growth(id, |size| offset.unwrap_or(size).saturating_add(length)).await?;
        // This may store a truncation, which a refused append must not leave behind.
        if offset.is_none() { self.prepare_append(open).await } else { Ok(()) }
    }

    /// Fails if the open file could not be stored after `ftruncate` or `fallocate` has extended it to `size`. A program
    /// that fills it through a mapping gets no later error.
    pub(crate) async fn check_extension(&self, id: NodeId, size: u64) -> Result<()> {
        let grows = size > self.context.state_to_change(id)?.tree.file(id)?.content().size;
        if grows { self.check_growth(id, |_| size).await } else { Ok(()) }
    }

    /// `end_of_change` gets the size of the file.
    async fn check_growth(&self, id: NodeId, end_of_change: impl FnOnce(u64) -> u64) -> Result<()> {
        let size = {
            let state = &mut *self.context.writable_state()?;
            let file = state.tree.file(id)?;
            let before = file.content().size;
            // Programs overlook a short write. The next one must fail too, unless the refused bytes fit by now.
            let size_min = file.blocking_write().map_or(before, |refused| refused.size);
            let size = end_of_change(before).max(size_min);
            if self.admit_locally(state, id, size, size - before)? {
                return Ok(());
            }
            size
        };
        let outage = self.context.options.outage_timeout;
        let ask = async {
            self.context.drain().await?;
            self.servers
                .ask_for_limits(self.publisher.expected_target(id)?, size.saturating_add(WANTED_ROOM_BYTES))
                .await
        };
        let answer = self.context.clock.timeout(outage / WAITS_PER_OUTAGE, Box::pin(ask)).await;
        let until = self.context.now() + if answer.is_some() { ANSWER_LIFETIME } else { outage / 2 };
        let limits = match answer {
            Some(Ok(limits)) => check_size(size, &limits).map(|()| limits),
            Some(Err(error)) if matches!(error.errno, Errno::ACCESS | Errno::PERM | Errno::BUSY) => Err(error),
            Some(Err(_)) | None => Ok(wire::SizeLimits::default()),
        };
        // The refused file stays empty, as it does without a delegation.
        if limits.is_err() && !self.context.policy(id).queues_changes() {
            Box::pin(self.publisher.store_creations([id])).await?;
        }
        let tree = &mut self.context.writable_state()?.tree;
        let parent = allowance_holder(tree, id)?;
        let limits = match limits {
            Ok(limits) => limits,
            Err(error) => {
                let node = tree.node(id)?;
                node.file()?.refused_write = Some(RefusedWrite { error: error.clone(), size, is_waived: false });
                // The truncation of an empty file has changed only its time, which the stored file keeps too.
                if !node.has_unpublished_content() {
                    node.pending.remove(MODIFIED_NANOS);
                }
                return Err(error);
            }
        };
        let growth_bytes = limits.quota_bytes.unwrap_or(u64::MAX).saturating_sub(size);
        if let Ok(directory) = tree.directory(parent) {
            directory.allowance =
                Allowance { until, growth_bytes, file_bytes_max: limits.file_bytes.unwrap_or(u64::MAX) };
        }
        Ok(())
    }

    /// Whether the file may reach `size` without a request. Charges the `growth` to its directory's allowance.
    fn admit_locally(&self, state: &mut State, id: NodeId, size: u64, growth: u64) -> Result<bool> {
        let fits_into_queue = state.tree.policy(id).queues_changes() && size <= room_for_file(state, id);
        let node = state.tree.node(id)?;
        // The limit depends on the stored version, which a publication in flight is about to replace.
        if fits_into_queue || node.link == Link::Removed || node.changes_in_flight > 0 {
            return Ok(true);
        }
        let growth = growth.saturating_mul(node.name_count().into());
        let parent = allowance_holder(&mut state.tree, id)?;
        let Ok(allowance) = state.tree.directory(parent).map(|it| &mut it.allowance) else { return Ok(true) };
        let fits = self.context.now() < allowance.until
            && size <= allowance.file_bytes_max
            && growth <= allowance.growth_bytes;
        allowance.growth_bytes = allowance.growth_bytes.saturating_sub(growth);
        Ok(fits)
    }
}

/// The directory whose allowance applies to the file. Rights and rules are the same wherever creations are deferred.
fn allowance_holder(tree: &mut Tree, id: NodeId) -> Result<NodeId> {
    let delegation = tree.delegation_of(id).and_then(|it| tree.delegations.get(it));
    let root = delegation.filter(|it| it.policy.defers_creation()).map(|it| it.root);
    Ok(root.unwrap_or(tree.node(id)?.parent))
}

fn check_size(size: u64, limits: &wire::SizeLimits) -> Result<()> {
    if let Some(max) = limits.file_bytes.filter(|max| size > *max) {
        let reason = format!("the file would have {size} bytes, but the bucket allows {max}");
        return Err(Error::formatted(Errno::FBIG, reason));
    }
    if let Some(max) = limits.quota_bytes.filter(|max| size > *max) {
        let reason = format!("the file would have {size} bytes, but the quota leaves {max}");
        return Err(Error::formatted(Errno::DQUOT, reason));
    }
    Ok(())
}

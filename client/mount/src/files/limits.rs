//! Refuses a `write` whose publication the supernodes would refuse. Most programs ignore an error from `close`.
//!
//! A write passes two checks: the limits of its file alone, and the room that the mount's other unsent changes leave
//! (`publish/quotas.rs`).
//!
//! Invariant: only a fresh answer refuses a write. A cached answer, or none, only admits writes, and the recovery
//! directory gets those that were admitted wrongly (P15).

use proto::metadata::MODIFIED_NANOS;
use proto::mounts::v1 as wire;

use super::OpenFiles;
use crate::error::{Errno, Error, Result};
use crate::publish::quotas::WANTED_ROOM_BYTES;
use crate::publish::save::room_for_file;
use crate::state::State;
use crate::state::claims::Claim;
use crate::state::file::RefusedWrite;
use crate::state::growth::Allowance;
use crate::state::handles::HandleId;
use crate::state::node::{Link, NodeId};

impl OpenFiles {
    /// Fails if the file could not be stored after a write of `length` bytes at `offset`, or with `None` at the end.
    pub(crate) async fn check_write(&self, handle: HandleId, offset: Option<u64>, length: u64) -> Result<()> {
        let (open, unfinished_until) = {
            let state = &mut *self.context.writable_state()?;
            let open = state.handles.file(handle)?;
            let file = state.tree.file(open.id)?;
            file.check_not_fenced()?;
            let unfinished_until = file.growth.unfinished_until;
            (open, unfinished_until.filter(|_| !state.tree.is_leased()))
        };
        let id = open.id;
        match offset {
            Some(_) => self.publisher.store_appends(id).await?,
            // Where other clients append too, the rest of an append shares the fate of its beginning.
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

    /// Like [`OpenFiles::check_extension`], for `truncate`. That call publishes the file, and learns of other refusals.
    pub(crate) async fn check_extension_by_name(&self, id: NodeId, size: u64) -> Result<()> {
        drop(self.context.state_to_change(id)?);
        self.publisher.claim_room(Claim::Size { id, size }).await.map(drop)
    }

    /// `end_of_change` gets the size of the file.
    async fn check_growth(&self, id: NodeId, end_of_change: impl FnOnce(u64) -> u64) -> Result<()> {
        let (size, is_admitted) = {
            let state = &mut *self.context.writable_state()?;
            let file = state.tree.file(id)?;
            let before = file.content().size;
            // Programs overlook a short write. The next one must fail too, unless the refused bytes fit by now.
            let size_min = file.blocking_write().map_or(before, |refused| refused.size);
            let size = end_of_change(before).max(size_min);
            (size, self.admit_locally(state, id, size, size - before)?)
        };
        let checked = async {
            if !is_admitted {
                Box::pin(self.renew_allowance(id, size)).await?;
            }
            self.publisher.claim_room(Claim::Size { id, size }).await.map(drop)
        };
        match checked.await {
            Ok(()) => Ok(()),
            Err(error) => Box::pin(self.refuse_write(id, size, error)).await,
        }
    }

    /// Asks whether the file alone may reach `size`.
    async fn renew_allowance(&self, id: NodeId, size: u64) -> Result<()> {
        let ask = async {
            self.context.drain().await?;
            let target = self.publisher.expected_target(id)?;
            let mut inquiry = {
                let state = &mut *self.context.working_state()?;
                let parent = state.tree.node(id)?.parent;
                state.begin_inquiry(parent, false)
            };
            inquiry.keeps_fresh_budgets = true;
            let limits = self.servers.ask_for_limits(target, size, size.saturating_add(WANTED_ROOM_BYTES)).await?;
            if let Some(quotas) = &limits.quotas {
                self.context.state().absorb_quotas(&inquiry, quotas, self.context.now());
            }
            Ok::<_, Error>(limits)
        };
        let answer = self.context.clock.timeout(self.publisher.answer_wait(), Box::pin(ask)).await;
        let lifetime = self.publisher.answer_lifetime(answer.is_some());
        let limits = match answer {
            Some(Ok(limits)) => self.check_size(size, &limits).map(|()| limits)?,
            Some(Err(error)) if matches!(error.errno, Errno::ACCESS | Errno::PERM | Errno::BUSY) => return Err(error),
            Some(Err(_)) | None => wire::SizeLimits::default(),
        };
        let state = &mut *self.context.writable_state()?;
        let renewed = Allowance {
            until: self.context.now() + lifetime,
            revision: state.budgets.revision(),
            growth_bytes: limits.quota_bytes.unwrap_or(u64::MAX).saturating_sub(size),
            file_bytes_max: limits.file_bytes.unwrap_or(u64::MAX),
        };
        if let Some(allowance) = allowance(state, id)? {
            *allowance = renewed;
        }
        Ok(())
    }

    /// Records that the file could not reach `size`, and fails with `error`.
    async fn refuse_write(&self, id: NodeId, size: u64, error: Error) -> Result<()> {
        // The refused file stays empty, as it does without a delegation.
        if !self.context.policy(id).queues_changes() {
            self.publisher.store_creations([id]).await?;
        }
        let tree = &mut self.context.writable_state()?.tree;
        let node = tree.node(id)?;
        node.file()?.refused_write = Some(RefusedWrite { error: error.clone(), size, is_waived: false });
        // The truncation of an empty file has changed only its time, which the stored file keeps too.
        if !node.has_unpublished_content() {
            node.pending.remove(MODIFIED_NANOS);
        }
        Err(error)
    }

    /// Whether the file alone may reach `size` without a request. Charges the `growth` to its allowance.
    fn admit_locally(&self, state: &mut State, id: NodeId, size: u64, growth: u64) -> Result<bool> {
        let fits_into_queue = state.tree.policy(id).queues_changes() && size <= room_for_file(state, id);
        let revision = state.budgets.revision();
        let node = state.tree.node(id)?;
        // The limit depends on the stored version, which a publication in flight is about to replace.
        if fits_into_queue || node.link == Link::Removed || node.changes_in_flight > 0 {
            return Ok(true);
        }
        let growth = growth.saturating_mul(node.name_count().into());
        let Some(allowance) = allowance(state, id)? else { return Ok(true) };
        let fits = self.context.now() < allowance.until
            && allowance.revision == revision
            && size <= allowance.file_bytes_max
            && growth <= allowance.growth_bytes;
        allowance.growth_bytes = allowance.growth_bytes.saturating_sub(growth);
        Ok(fits)
    }

    fn check_size(&self, size: u64, limits: &wire::SizeLimits) -> Result<()> {
        if let Some(max) = limits.file_bytes.filter(|max| size > *max) {
            let reason = format!("the file would have {size} bytes, but the bucket allows {max}");
            return Err(Error::formatted(Errno::FBIG, reason));
        }
        let Some(max) = limits.quota_bytes.filter(|max| size > *max) else { return Ok(()) };
        // Supernodes of release 0.4.0 give no reason.
        let reason = Some(limits.refusal.clone()).filter(|reason| !reason.is_empty());
        let plain = || format!("the file would have {size} bytes, but the quota leaves {max}");
        Err(self.publisher.refuse_for_quota(reason.unwrap_or_else(plain)))
    }
}

/// The allowance that applies to the file, if its directory is in memory. Rights and rules are the same wherever
/// creations are deferred, and the budgets know the quotas there.
fn allowance(state: &mut State, id: NodeId) -> Result<Option<&mut Allowance>> {
    let tree = &mut state.tree;
    if state.budgets.may_limit_directories() && tree.node(id)?.name_count() > 1 {
        let own: &mut Allowance = tree.file(id)?.growth.own_allowance.get_or_insert_default();
        return Ok(Some(own));
    }
    let delegation = tree.delegation_of(id).and_then(|it| tree.delegations.get(it));
    let root = delegation.filter(|it| it.policy.defers_creation()).map(|it| it.root);
    let holder = root.unwrap_or(tree.node(id)?.parent);
    Ok(tree.directory(holder).ok().map(|directory| &mut directory.allowance))
}

//! Stores open files that only grow, so that other machines can follow them and a killed mount loses little.
//!
//! Invariant: an interim version is a prefix of what the program writes. The next version supersedes it.
//! It never needs the quota of the content that the program is replacing, because the rest may yet be refused.

use std::sync::Arc;
use std::time::Duration;

use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use tokio::sync::Semaphore;

use super::Publisher;
use super::quotas::WANTED_ROOM_BYTES;
use super::save::Occasion;
use crate::error::Result;
use crate::state::State;
use crate::state::file::StoredVersion;
use crate::state::node::NodeId;

const TICKS_PER_INTERVAL: u32 = 20;
const TICK_MIN: Duration = Duration::from_millis(10);
const STORES_IN_FLIGHT_MAX: usize = 64;

impl Publisher {
    pub(super) async fn store_growing_files(self: &Arc<Self>) {
        let interval = self.context.options.flush_interval;
        let tick = (interval / TICKS_PER_INTERVAL).max(TICK_MIN);
        // The timer notices both a change and its deadline up to a tick late.
        let delay = interval.saturating_sub(2 * tick);
        let slots = Arc::new(Semaphore::new(STORES_IN_FLIGHT_MAX));
        while !interval.is_zero() && self.context.writable_state().is_ok() {
            self.context.clock.sleep(tick).await;
            for id in self.take_due_files(delay) {
                let slot = Arc::clone(&slots).acquire_owned().await;
                drop(self.context.tasks.spawn(self, |publisher| async move {
                    let _slot = slot;
                    let begun = publisher.context.now();
                    let stored = publisher.store_interim(id).await;
                    publisher.context.state().tree.file(id)?.growth.finish_store(begun, publisher.context.now(), delay);
                    stored
                }));
            }
        }
    }

    fn take_due_files(&self, delay: Duration) -> Vec<NodeId> {
        let now = self.context.now();
        let State { handles, tree, .. } = &mut *self.context.state();
        let mut due = Vec::new();
        for (_, open) in handles.files().filter(|(_, open)| open.mode.writes) {
            let Some(file) = tree.file(open.id).ok().filter(|file| !file.growth.is_storing) else { continue };
            if file.is_growing() && now >= *file.growth.due.get_or_insert(now + delay) {
                file.growth.is_storing = true;
                due.push(open.id);
            }
        }
        due
    }

    /// Stores a growing file if that is possible now.
    pub(crate) async fn store_interim(self: &Arc<Self>, id: NodeId) -> Result<()> {
        // A submission would end the draft in vain.
        let is_streamed = self.context.working_state()?.tree.file(id)?.stream.draft.is_some();
        if is_streamed && self.servers.keeps_versions(&self.expected_target(id)?).await? {
            return Ok(());
        }
        let room_bytes = Box::pin(self.ask_for_interim_room(id)).await?;
        let has_room = {
            let tree = &mut self.context.working_state()?.tree;
            let file = tree.file(id)?;
            file.growth.room_bytes = room_bytes;
            file.has_interim_room()
        };
        if has_room { self.save(id, Occasion::Interim).await } else { Ok(()) }
    }

    /// The size that the quotas allow, if the file replaces other content. They count the trash as free.
    async fn ask_for_interim_room(&self, id: NodeId) -> Result<Option<u64>> {
        let wanted_bytes = {
            let tree = &mut self.context.working_state()?.tree;
            let file = tree.file(id)?;
            match file.replaced_bytes() {
                0 => return Ok(None),
                replaced_bytes => file.content().size + replaced_bytes + WANTED_ROOM_BYTES,
            }
        };
        let target = self.expected_target(id)?;
        let limits = self.servers.ask_for_limits(target, 0, wanted_bytes).await;
        Ok(limits.ok().and_then(|limits| limits.quota_bytes))
    }

    /// Makes the stored version an ordinary one, if a program has asked for no more than an interim store has stored.
    pub(super) async fn confirm_interim(&self, id: NodeId) -> Result<()> {
        let (if_digest, time) = {
            let tree = &mut self.context.working_state()?.tree;
            let time = tree.node(id)?.properties.changed;
            let file = tree.file(id)?;
            file.growth.due = None;
            match &mut file.stored {
                StoredVersion::Own(own) if own.is_interim => own.is_interim = false,
                _ => return Ok(()),
            }
            (file.content().base.digest.clone(), time)
        };
        let growth = wire::Growth::Appended.into();
        let target = Some(wire::Target { if_digest, growth, replaced: None, ..self.expected_target(id)? });
        // The content is durable whatever the outcome.
        self.servers.send(time, Action::Patch(wire::Patch { target, ..Default::default() })).await.ok();
        Ok(())
    }
}

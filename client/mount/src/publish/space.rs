//! The free space: for `statfs`, and to decide whether a change can be held back without risking a late refusal.

use std::collections::BTreeMap;

use super::Publisher;
use crate::error::Result;
use crate::report::Space;
use crate::state::node::NodeId;

/// The room that the supernodes must look for in the trash, so that writes are admitted without further requests.
pub(crate) const WANTED_ROOM_BYTES: u64 = 64 << 20;

impl Publisher {
    /// The answer to `statfs`.
    pub(crate) async fn space(&self) -> Result<Space> {
        let mut space = self.ask_for_space(NodeId::ROOT, 0).await?;
        let mut state = self.context.state();
        // The login may learn its room only in a directory further down.
        if state.tree.policy(NodeId::ROOT).defers_creation() {
            state.queue.set_space(space);
        }
        space.free_bytes = space.free_bytes.saturating_sub(state.queue.waiting_bytes());
        Ok(space)
    }

    /// Reads the space that deferred and queued changes may use. With several buckets, the fullest one counts.
    pub(crate) async fn refresh_space(&self) {
        let mut spaces = Vec::new();
        for directory in self.deferring_buckets().into_values() {
            spaces.extend(self.ask_for_space(directory, WANTED_ROOM_BYTES).await);
        }
        if let Some(space) = spaces.into_iter().reduce(tighter) {
            self.context.state().queue.set_space(space);
        }
    }

    /// Call this before changes in `directory` are held back.
    pub(crate) async fn include_space_of(&self, directory: NodeId) -> Result<()> {
        let is_first = self.deferring_buckets().is_empty();
        let space = self.ask_for_space(directory, WANTED_ROOM_BYTES).await?;
        let queue = &mut self.context.state().queue;
        queue.set_space(if is_first { space } else { tighter(space, queue.space()) });
        Ok(())
    }

    async fn ask_for_space(&self, directory: NodeId, wanted_bytes: u64) -> Result<Space> {
        let number = self.context.working_state()?.tree.node(directory)?.number;
        self.servers.call(|| self.servers.client.mounts().space_up_to(number, wanted_bytes)).await
    }

    /// One directory of each bucket in which changes may be held back.
    fn deferring_buckets(&self) -> BTreeMap<String, NodeId> {
        let tree = &self.context.state().tree;
        let roots = tree.delegations.in_use().map(|it| it.root).chain([NodeId::ROOT]);
        // Any name in the directory has a path in its bucket.
        let with_bucket = |id| Some((tree.path(id, "name").ok()?.bucket()?.to_owned(), id));
        roots.filter(|id| tree.policy(*id).defers_creation()).filter_map(with_bucket).collect()
    }
}

fn tighter(one: Space, other: Space) -> Space {
    Space {
        free_bytes: one.free_bytes.min(other.free_bytes),
        free_entries: one.free_entries.min(other.free_entries),
        keeps_history: one.keeps_history || other.keeps_history,
        ..one
    }
}

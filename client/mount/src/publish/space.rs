//! The free space: for `statfs`, and to decide whether a change can be held back without risking a late refusal.

use std::collections::BTreeMap;

use proto::mounts::v1 as wire;

use super::Publisher;
use super::quotas::{WANTED_ROOM_BYTES, request_for_queue};
use crate::attributes::Kind;
use crate::error::Result;
use crate::report::Space;
use crate::state::node::NodeId;

impl Publisher {
    /// The answer to `statfs` for the node `id`.
    pub(crate) async fn space(&self, id: NodeId) -> Result<Space> {
        let directory = match self.context.working_state()?.tree.node(id) {
            Ok(node) if node.kind == Kind::Directory => id,
            Ok(node) => node.parent,
            Err(_) => NodeId::ROOT,
        };
        match self.space_in(directory).await {
            // The directory has been removed.
            Err(error) if error.is_outdated() && directory != NodeId::ROOT => self.space_in(NodeId::ROOT).await,
            space => space,
        }
    }

    async fn space_in(&self, directory: NodeId) -> Result<Space> {
        // Queued deletions free room under a quota.
        let is_limited = self.context.state().enters_quota(None, directory);
        if is_limited {
            self.context.clock.timeout(self.answer_wait(), self.context.drain()).await.transpose()?;
        }
        let asked = {
            let state = self.context.state();
            if state.queue.is_idle() { directory } else { state.stored_directory(directory) }
        };
        let space = self.ask_for_space(asked, wire::GetSpaceRequest::default()).await?;
        let state = self.context.state();
        let room = state.room_in_budgets(asked);
        // A budget has subtracted the queued files already.
        let waiting_bytes = if room.bytes == u64::MAX { state.queue.waiting_bytes() } else { 0 };
        Ok(Space {
            free_bytes: space.free_bytes.saturating_sub(waiting_bytes).min(room.bytes),
            free_entries: space.free_entries.min(room.files),
            ..space
        })
    }

    /// Reads the space that deferred and queued changes may use. With several buckets, the fullest one counts.
    pub(crate) async fn refresh_space(&self) {
        let mut spaces = Vec::new();
        for directory in self.deferring_buckets().into_values() {
            spaces.extend(self.ask_for_space(directory, request_for_queue(WANTED_ROOM_BYTES, false)).await);
        }
        if let Some(space) = spaces.into_iter().reduce(|one, other| tighter(one, &other)) {
            self.context.state().queue.set_space(space);
        }
    }

    /// Call this before changes in `directory` are held back. It also finds the quotas further down.
    pub(crate) async fn include_space_of(&self, directory: NodeId) -> Result<()> {
        let is_first = self.deferring_buckets().is_empty();
        let space = self.ask_for_space(directory, request_for_queue(WANTED_ROOM_BYTES, true)).await?;
        let queue = &mut self.context.state().queue;
        let space = if is_first { space } else { tighter(space, queue.space()) };
        queue.set_space(space);
        Ok(())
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

fn tighter(one: Space, other: &Space) -> Space {
    Space {
        free_bytes: one.free_bytes.min(other.free_bytes),
        free_entries: one.free_entries.min(other.free_entries),
        keeps_history: one.keeps_history || other.keeps_history,
        ..one
    }
}

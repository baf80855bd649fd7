//! Counts the users of a file, and frees its resources after the last one.

use std::sync::Arc;

use super::Publisher;
use super::withdrawal::Withdrawal;
use crate::error::Errno;
use crate::state::State;
use crate::state::file::{AbandonedContent, File};
use crate::state::node::{Link, NodeId};

/// Counts as an open handle of a file. Must not be dropped while the state is locked.
pub(crate) struct FileInUse {
    publisher: Arc<Publisher>,
    id: NodeId,
}

impl FileInUse {
    pub(crate) const fn id(&self) -> NodeId {
        self.id
    }
}

impl Drop for FileInUse {
    fn drop(&mut self) {
        self.publisher.end_use(self.id);
    }
}

impl Publisher {
    pub(crate) fn begin_use(self: &Arc<Self>, state: &mut State, id: NodeId) -> FileInUse {
        state.tree.hold(id);
        state.tree.file(id).map(|file| file.users += 1).ok();
        self.take_over_use(id)
    }

    /// Takes over the use of a handle that has been removed.
    pub(crate) fn take_over_use(self: &Arc<Self>, id: NodeId) -> FileInUse {
        FileInUse { publisher: Arc::clone(self), id }
    }

    fn end_use(&self, id: NodeId) {
        let state = &mut *self.context.state();
        let is_removed = state.tree.node(id).is_ok_and(|node| node.link == Link::Removed);
        self.record_missing_write(state, id);
        if let Ok(file) = state.tree.file(id) {
            file.users -= 1;
            self.context.closed_removals.add_if_closed(file);
            if file.users == 0 {
                // A rescue may need the base.
                if !file.has_unpublished_changes() {
                    file.content().base.close();
                }
                file.lock_number = None;
                file.refused_write = None;
                file.growth.admitted_size = 0;
                file.growth.own_allowance = None;
                if is_removed {
                    file.reset(Default::default());
                    file.stream.restart();
                }
                self.settle_failure(state, id);
            }
        }
        state.tree.release_to_cache(id);
    }

    /// Once nobody has the file open, gives up content that was refused. The name then shows the stored file again,
    /// unless that is withdrawn.
    pub(super) fn settle_failure(&self, state: &mut State, id: NodeId) {
        let Ok(location) = state.tree.location(id) else { return };
        let Ok(node) = state.tree.node(id) else { return };
        let is_interim = node.file().is_ok_and(|file| file.has_interim_version());
        let abandoned = node.file().ok().and_then(File::settle_failure).filter(|_| node.link != Link::Removed);
        let Some(AbandonedContent { content, failure }) = abandoned else { return };
        self.forget_creation(id);
        let is_fragment = is_interim || content.base.size == 0;
        let marking = self.record_refusal(&location, &content.base, is_fragment, &failure.error);
        let lacks_clusters = failure.error.errno == Errno::HOSTDOWN;
        let withdrawal = Withdrawal::of_new_file(node, &location, &content.base).filter(|_| lacks_clusters);
        node.pending.clear();
        node.is_uncached = false;
        self.context.forget_name_in_kernel(node.entry_name());
        state.tree.disown(id);
        if let Some(withdrawal) = withdrawal {
            self.withdraw(state, withdrawal, marking);
        }
        if !failure.is_reported {
            *self.unreported.lock() = Some(failure.error);
        }
        if content.has_written_bytes() || !failure.is_reported {
            self.recovery.rescue(content, location);
        }
    }
}

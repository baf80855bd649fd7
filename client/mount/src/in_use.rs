//! Counts the users of a file, and frees its resources after the last one.

use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::node::{Link, NodeId};

/// Counts as an open handle of a file. Must not be dropped while the state is locked.
pub(crate) struct FileInUse {
    pub(crate) filesystem: Filesystem,
    pub(crate) id: NodeId,
}

impl FileInUse {
    pub(crate) const fn id(&self) -> NodeId {
        self.id
    }
}

impl Drop for FileInUse {
    fn drop(&mut self) {
        self.filesystem.end_use(self.id);
    }
}

impl Filesystem {
    pub(crate) fn begin_use(&self, state: &mut State, id: NodeId) -> FileInUse {
        state.tree.hold(id);
        state.tree.file(id).map(|file| file.users += 1).ok();
        FileInUse { filesystem: self.clone(), id }
    }

    fn end_use(&self, id: NodeId) {
        let state = &mut *self.state.lock();
        let is_removed = state.tree.node(id).is_ok_and(|node| node.link == Link::Removed);
        if let Ok(file) = state.tree.file(id) {
            file.users -= 1;
            if file.users == 0 {
                // A rescue may need the base.
                if !file.has_unpublished_changes() {
                    file.content().base.close();
                }
                file.lock_number = None;
                file.refused_write = None;
                if is_removed {
                    file.reset(Default::default());
                    file.stream.restart();
                }
                self.settle_failure(state, id);
            }
        }
        state.tree.release_to_cache(id);
    }
}

//! Decides whether a file's queued content must be sent before a call continues.
//!
//! Invariant (P6): in a bucket with versioning, the queue never drops a save. Elsewhere, a file that is replaced or
//! removed before its round costs no request.

use super::State;
use super::node::NodeId;

impl State {
    /// Whether the file's next submission would drop a save from the queue.
    pub(crate) fn must_send_before_submission(&mut self, id: NodeId) -> bool {
        self.has_queued_version(id) && self.tree.file(id).is_ok_and(|file| file.would_replace_save())
    }

    /// Whether the loss of a name would drop a save of the file from the queue.
    pub(crate) fn must_send_before_removal(&mut self, id: NodeId) -> bool {
        self.has_queued_version(id) && self.tree.node(id).is_ok_and(|node| node.name_count() <= 1)
    }

    fn has_queued_version(&mut self, id: NodeId) -> bool {
        self.queue.space().keeps_history
            && self.queue.has_node(id)
            && self.tree.file(id).is_ok_and(|file| file.ready().is_some())
    }
}

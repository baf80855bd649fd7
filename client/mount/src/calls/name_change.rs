//! The steps that all changes of a name share.
//!
//! A call begins with [`Filesystem::begin_name_change`], which says whether the change is queued or sent. A change that
//! cannot be queued after all is sent too, with [`Filesystem::send_name_change`] unless it is a creation.
//!
//! Invariant: a delegation can end at any await, so a call queues its change only under the lock under which it has
//! read the policy once more.

use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use tokio::sync::OwnedMutexGuard;

use crate::context::changes::{Announcement, ChangeInFlight, PreparedChange};
use crate::delegation::request::Intent;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::node::{EntryName, NodeId};
use crate::state::tree::Tree;
use crate::state::unsent::Subject;

/// With `may_defer`, a new file can wait for its first content even without a queue.
#[derive(Clone, Copy)]
pub(super) enum NameChange<'a> {
    Create { entry: &'a EntryName, may_defer: bool },
    Remove(&'a EntryName),
    Link { id: NodeId, to: &'a EntryName },
    Rename { from: &'a EntryName, to: &'a EntryName },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// The policy lets the call return before its change is sent.
    Queued,
    Sent,
}

/// Keep this until the call returns.
pub(super) struct Admission<'a> {
    pub(super) route: Route,
    _announcements: Vec<Announcement<'a>>,
}

/// The nodes of a change that is sent.
pub(super) struct ChangedNodes {
    pub(super) gains_name: Option<NodeId>,
    pub(super) loses_name: Option<NodeId>,
}

/// Keep this until the tree has the outcome. It must not be dropped while the state is locked.
pub(super) struct SentChange {
    pub(super) outcome: Result<wire::Outcome>,
    pub(super) time: i64,
    _in_flight: Vec<ChangeInFlight>,
    _turns: [Option<OwnedMutexGuard<()>>; 2],
    _leaving: Option<ChangeInFlight>,
}

impl<'a> NameChange<'a> {
    pub(super) fn route(self, state: &mut State) -> Route {
        let policy = match self {
            Self::Link { id, to } => state.tree.common_policy(id, [to.parent]),
            _ => state.tree.policy(self.target().parent),
        };
        let is_deferred = matches!(self, Self::Create { may_defer: true, .. }) && policy.defers_creation();
        if policy.queues_changes() || is_deferred { Route::Queued } else { Route::Sent }
    }

    /// The entry that gets another node, or none.
    fn target(self) -> &'a EntryName {
        match self {
            Self::Create { entry, .. } | Self::Remove(entry) => entry,
            Self::Link { to, .. } | Self::Rename { to, .. } => to,
        }
    }

    fn entries(self) -> Vec<&'a EntryName> {
        if let Self::Rename { from, to } = self { vec![from, to] } else { vec![self.target()] }
    }
}

impl Filesystem {
    /// Counts the call towards a delegation, checks the cached paths and the locks, and chooses the route.
    pub(super) async fn begin_name_change(&self, change: NameChange<'_>) -> Result<Admission<'_>> {
        let target = change.target();
        let source = if let NameChange::Rename { from, .. } = change { from } else { target };
        let intent = if matches!(change, NameChange::Create { .. }) { Intent::Create } else { Intent::Change };
        self.delegator.note_call(source.parent, intent).await;
        self.names.check_cached_path(source.parent).await?;
        if target.parent != source.parent {
            self.names.check_cached_path(target.parent).await?;
        }
        for entry in change.entries() {
            self.context.wait_for_withdrawal(entry).await?;
            self.check_locks(entry.parent, &entry.name).await?;
        }
        // Even a link or a move that is sent at once can give the queued changes of other calls a new path.
        let subjects = match change {
            NameChange::Create { .. } | NameChange::Remove(_) => Vec::new(),
            NameChange::Link { id, to } => vec![Subject::Entry(to.clone()), Subject::Node(id)],
            NameChange::Rename { from, to } => vec![Subject::Entry(from.clone()), Subject::Entry(to.clone())],
        };
        let mut announcements = Vec::new();
        for subject in subjects {
            announcements.push(self.context.announce(subject).await?);
        }
        let route = change.route(&mut self.context.state());
        Ok(Admission { route, _announcements: announcements })
    }

    /// Waits until no other request depends on the nodes, and then sends the action that `build` returns. The caller
    /// has sent the queued changes that must precede it.
    pub(super) async fn send_name_change(
        &self,
        change: NameChange<'_>,
        ChangedNodes { gains_name, loses_name }: ChangedNodes,
        build: impl FnOnce(&mut State) -> Result<Action>,
    ) -> Result<SentChange> {
        for id in gains_name.into_iter().chain(loses_name) {
            self.context.wait_for_stalled_edits(id).await?;
        }
        let entries = change.entries();
        let directories: Vec<NodeId> = entries.iter().map(|entry| entry.parent).collect();
        let reduce: fn(&mut Tree, NodeId) =
            if matches!(change, NameChange::Link { .. }) { Tree::cover_partly } else { Tree::uncover };
        let leaving = match gains_name {
            Some(id) => Some(self.delegator.leave_delegation(id, &directories, reduce).await?),
            None => None,
        };
        // The turns are taken in order of id, so that two renames cannot wait for each other.
        let first_turn = self.context.take_turn(gains_name.min(loses_name)).await;
        let second_turn = self.context.take_turn(gains_name.max(loses_name)).await;
        let PreparedChange { time, action, _in_flight } = {
            let state = &mut *self.context.writable_state()?;
            let action = build(state)?;
            let nodes = loses_name.into_iter().chain(gains_name).chain(directories);
            let changes = nodes.map(|id| self.context.begin_change(state, id)).collect();
            loses_name.into_iter().for_each(|id| state.tree.prepare_removal(id, change.target()));
            PreparedChange { time: self.context.next_time(), action, _in_flight: changes }
        };
        let outcome = self.context.change_names(&entries, self.send_change(time, action)).await;
        Ok(SentChange { outcome, time, _in_flight, _turns: [second_turn, first_turn], _leaving: leaving })
    }
}

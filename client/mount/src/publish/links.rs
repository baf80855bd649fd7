//! Sends the hard links that the mount has queued. They follow the content of their round.
//!
//! Invariant (P15): a refused link goes to the recovery directory as a copy. Its program believes that the link exists,
//! and may remove the file's other name next.

use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use proto::quota_room::Amount;

use super::Publisher;
use crate::context::changes::ChangeInFlight;
use crate::context::reservation::Reservation;
use crate::error::{Errno, Result};
use crate::state::State;
use crate::state::node::{EntryName, Location, NodeId};

pub(super) struct QueuedLink {
    id: NodeId,
    pub(super) entry: EntryName,
    pub(super) size: u64,
    pub(super) change: wire::Change,
    _in_flight: ChangeInFlight,
    _room: Option<Reservation>,
}

pub(crate) fn link_action(state: &mut State, id: NodeId, to: &EntryName) -> Result<Action> {
    let to = Some(state.tree.place(to.parent, &to.name)?);
    let node = state.tree.node(id)?;
    Ok(Action::Link(wire::Link { from: Some(node.place.clone()), number: node.number, to }))
}

impl Publisher {
    /// Begins to send the unsent names of the node.
    pub(super) fn take_links(&self, state: &mut State, id: NodeId) -> Vec<QueuedLink> {
        std::iter::from_fn(|| self.take_link(state, id)).collect()
    }

    fn take_link(&self, state: &mut State, id: NodeId) -> Option<QueuedLink> {
        let node = state.tree.node(id).ok()?;
        let size = node.file().ok()?.content().size;
        let time_nanos = node.properties.changed;
        let name = node.unsent_names().next()?;
        name.is_unsent = false;
        let entry = name.entry.clone();
        let change = wire::Change { time_nanos, action: Some(link_action(state, id, &entry).ok()?), lock_epoch: 0 };
        let charges = state.charges_of_name(entry.parent, Amount::file(size));
        let _room = self.context.reserve(state, charges);
        Some(QueuedLink { id, entry, size, change, _in_flight: self.context.begin_change(state, id), _room })
    }

    pub(super) async fn send_links(&self, batch: &[QueuedLink]) -> Result<()> {
        let outcomes = self.send_queued(batch.iter().map(|link| link.change.clone()).collect()).await?;
        for (link, outcome) in batch.iter().zip(outcomes) {
            self.finish_link(link, outcome).ok();
        }
        Ok(())
    }

    fn finish_link(&self, link: &QueuedLink, outcome: Result<wire::Outcome>) -> Result<()> {
        let QueuedLink { id, ref entry, .. } = *link;
        let error = match outcome {
            Ok(outcome) => {
                return self.context.state().tree.node(id).map(|node| node.record_link(entry, outcome.version));
            }
            Err(refusal) => refusal,
        };
        let state = &mut *self.context.state();
        self.context.forget_name_in_kernel(entry.clone());
        if state.tree.child(entry.parent, &entry.name)? != Some(id) {
            return Ok(());
        }
        state.tree.remove_link(id, entry);
        let node = state.tree.node(id)?;
        node.set_other_names(node.name_count().saturating_sub(2));
        // A file is absent if its content was refused, which has its own report and its own copy.
        if error.errno != Errno::NOENT {
            let content = node.file()?.content().clone();
            let location = Location {
                number: node.number,
                place: state.tree.place(entry.parent, &entry.name)?,
                path: state.tree.path(entry.parent, &entry.name)?,
            };
            *self.unreported.lock() = Some(error);
            self.recovery.rescue(content, location);
        }
        Ok(())
    }
}

//! Removes a new file again whose first content was refused for lack of clusters.
//!
//! A shared mount commits a name before its content: `O_EXCL` must succeed only once, and other creations wait only
//! briefly. Invariant (P6): a *withdrawal* removes only the empty version of that creation, under its first and only
//! name. Lookups and changes of the name wait for it, so that a retry never opens the file that is being removed.

use std::sync::Arc;

use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;

use super::Publisher;
use super::incomplete::Marking;
use crate::data::base::Base;
use crate::error::Result;
use crate::servers::Servers;
use crate::state::State;
use crate::state::node::{Body, EntryName, Link, Location, Node};
use crate::upload::job::discard;

pub(super) struct Withdrawal {
    entry: EntryName,
    location: Location,
    empty: Arc<Base>,
}

impl Withdrawal {
    /// `None` unless `stored` is the empty version with which the file's last writer has created it.
    pub(super) fn of_new_file(node: &Node, location: &Location, stored: &Arc<Base>) -> Option<Self> {
        let Body::File(file) = &node.body else { return None };
        let is_creation = file.stored.own().is_some_and(|own| own.since.is_none() && own.id == stored.version);
        let is_in_place = node.link == Link::Linked && file.created_at.as_deref() == Some(&node.place);
        let withdrawal = || Self { entry: node.entry_name(), location: location.clone(), empty: Arc::clone(stored) };
        (is_creation && is_in_place).then(withdrawal)
    }

    /// Returns false if the file has changed, has moved, or has another name.
    async fn send(&self, servers: &Servers, time: i64) -> Result<bool> {
        let Location { number, place, .. } = &self.location;
        let current = servers.ask(place).await?.node.filter(|node| node.other_names == 0);
        if current.and_then(|node| node.entry).is_none_or(|entry| entry.version != self.empty.version) {
            return Ok(false);
        }
        let removal = wire::Remove {
            place: Some(place.clone()),
            is_directory: false,
            disposal: Some(discard(self.empty.version)),
            expected: Some(wire::ExpectedFile { number: *number, digest: self.empty.digest.clone() }),
        };
        servers.change(time, Action::Remove(removal)).await.map(|()| true)
    }
}

impl Publisher {
    /// Starts the withdrawal after `marking`. An unmarked version would go to the trash or the history.
    pub(super) fn withdraw(&self, state: &mut State, withdrawal: Withdrawal, marking: Option<Marking>) {
        state.tree.withdrawals.insert(withdrawal.entry.clone());
        let context = Arc::clone(&self.context);
        let servers = Arc::clone(&self.servers);
        drop(self.context.tasks.start(async move {
            if let Some(marking) = marking {
                marking.await.ok();
            }
            let time = context.next_time();
            let outcome = withdrawal.send(&servers, time).await;
            let Withdrawal { entry, location, .. } = withdrawal;
            let tree = &mut context.state().tree;
            if outcome == Ok(true) {
                tree.node(entry.parent).map(|directory| directory.properties.touch(time)).ok();
            }
            tree.end_withdrawal(&entry, location.number);
            context.forget_name_in_kernel(entry);
            context.notify_change();
            outcome
        }));
    }
}

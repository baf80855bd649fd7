//! Charges the changes of calls to the budgets of the directories above them, and renews the budgets from answers.
//!
//! The tree says which budgets apply, so they follow renames. The growth that a budget holds is counted afresh from the
//! open and the queued files with each renewal, so an error in a charge does not last.

use std::collections::{BTreeMap, BTreeSet};

use common::time::Instant;
use proto::mounts::v1 as wire;
use proto::quota_room::Amount;

use super::State;
use super::budgets::{Charge, Verdict};
use super::node::{Body, Link, Node, NodeId};
use super::tree::{DEPTH_MAX, Tree};
use super::write_state::WriteState;

/// Beyond this number, only the budgets of the directories in memory are kept (P10).
const BUDGETS_MAX: usize = 1 << 16;

/// A change that needs room.
#[derive(Clone, Copy)]
pub(crate) enum Claim {
    /// The file grows to this size.
    Size { id: NodeId, size: u64 },
    /// The directory `to` gets a name. If that comes `from` another directory, the quotas above both do not count.
    Name { to: NodeId, from: Option<NodeId>, amount: Amount },
}

/// Why a claim cannot be granted without a request.
pub(crate) struct Obstacle {
    /// The directory to ask about.
    pub(crate) directory: NodeId,
    /// The message of `E_QUOTA`, if the last answer leaves too little room.
    pub(crate) shortage: Option<String>,
    /// See `Budget::is_exact`.
    pub(crate) is_exact: bool,
    /// The room with which the claim would fit.
    pub(crate) wanted_bytes: u64,
}

/// The state of the budgets when a request for the quotas of `directory` was sent.
pub(crate) struct Inquiry {
    directory: NodeId,
    pub(crate) with_tree: bool,
    /// The request is about one file. A renewal visits all open and queued files, which is too much for each of those.
    pub(crate) keeps_fresh_budgets: bool,
    changes: u64,
    /// `Budget::ended`, by inode number.
    ended: BTreeMap<u64, Amount>,
}

#[derive(Clone, Copy)]
struct Ancestor {
    id: NodeId,
    /// The inode number.
    number: u64,
}

/// One name of a file.
#[derive(Clone, Copy)]
struct FileName {
    parent: NodeId,
    is_queued_link: bool,
}

/// A charge, and a directory that it applies to.
#[derive(Clone, Copy)]
struct PlacedCharge {
    parent: NodeId,
    charge: Charge,
}

/// A file with growth that the supernodes lack.
struct UnsentFile {
    id: NodeId,
    amount: Amount,
    is_in_flight: bool,
}

impl Tree {
    /// The directory and those above it, innermost first.
    fn ancestors(&self, directory: NodeId) -> impl Iterator<Item = Ancestor> {
        let parent = |id: &NodeId| self.nodes.get(id).filter(|_| *id != NodeId::ROOT).map(|node| node.parent);
        // The moves of other clients can leave a cycle.
        let ids = std::iter::successors(Some(directory), parent).take(DEPTH_MAX + 1);
        ids.filter_map(|id| Some(Ancestor { id, number: self.nodes.get(&id)?.number }))
    }

    fn is_below(&self, directory: NodeId, top: NodeId) -> bool {
        top == NodeId::ROOT || self.ancestors(directory).any(|ancestor| ancestor.id == top)
    }
}

/// The names of a file that are in memory.
fn names_of(node: &Node) -> impl Iterator<Item = FileName> {
    let first = (node.link != Link::Removed).then_some(FileName { parent: node.parent, is_queued_link: false });
    let further = node.links.iter().flat_map(|links| &links.further);
    first.into_iter().chain(further.map(|it| FileName { parent: it.entry.parent, is_queued_link: it.is_unsent }))
}

/// The growth at one name of a file that the supernodes lack. A file that shrinks frees nothing until it is stored.
fn unsent(node: &Node, is_queued_link: bool) -> Amount {
    let Body::File(file) = &node.body else { return Amount::default() };
    let content = file.content();
    // A queued save is stored even if the program has truncated the file again.
    let queued_size = file.ready().map_or(0, |ready| ready.content.size);
    let size = content.size.max(queued_size).max(file.growth.admitted_size);
    match file.state() {
        WriteState::Failed(_) | WriteState::Abandoned => Amount::default(),
        _ if is_queued_link => Amount::file(size),
        state => {
            let is_new = content.base.version == 0 && state.has_unpublished_changes();
            Amount { bytes: size.saturating_sub(content.base.size), files: is_new.into() }
        }
    }
}

impl State {
    /// Charges the budgets of `claim`, if all have room. Returns the charges that need a reservation.
    pub(crate) fn try_claim(&mut self, claim: Claim, now: Instant) -> Result<Vec<Charge>, Obstacle> {
        let is_checked = now >= self.budgets.waived_until;
        if is_checked && self.lacks_list_of_quotas() {
            return Err(Obstacle { directory: NodeId::ROOT, shortage: None, is_exact: false, wanted_bytes: 0 });
        }
        let charges = self.charges(claim);
        for &PlacedCharge { parent, charge } in charges.iter().filter(|_| is_checked) {
            let Some(budget) = self.budgets.by_directory.get(&charge.directory) else { continue };
            let shortage = match budget.judge(charge, now) {
                Verdict::Fits => continue,
                Verdict::Unknown => None,
                Verdict::Exceeds(message) => Some(message),
            };
            let wanted_bytes = budget.held.plus(charge.amount).bytes;
            let directory = self.stored_directory(parent);
            return Err(Obstacle { directory, shortage, is_exact: budget.is_exact, wanted_bytes });
        }
        let charges = Vec::from_iter(charges.into_iter().map(|placed| placed.charge));
        for charge in &charges {
            self.budgets.by_directory.entry(charge.directory).and_modify(|it| it.held = it.held.plus(charge.amount));
        }
        let Claim::Size { id, size } = claim else { return Ok(charges) };
        self.tree.file(id).map(|file| file.growth.admitted_size = size).ok();
        Ok(Vec::new())
    }

    /// The charges of a name of `amount` in `directory`.
    pub(crate) fn charges_of_name(&self, directory: NodeId, amount: Amount) -> Vec<Charge> {
        self.charges(Claim::Name { to: directory, from: None, amount }).into_iter().map(|it| it.charge).collect()
    }

    fn charges(&self, claim: Claim) -> Vec<PlacedCharge> {
        match claim {
            _ if self.budgets.by_directory.is_empty() => Vec::new(),
            Claim::Name { amount, .. } if amount.is_zero() => Vec::new(),
            Claim::Name { to, from, amount } => {
                let earlier = Amount::default();
                let charge = |directory| PlacedCharge { parent: to, charge: Charge { directory, amount, earlier } };
                self.budgets_entered(from, to).map(charge).collect()
            }
            Claim::Size { id, size } => {
                let Some(node @ Node { body: Body::File(file), .. }) = self.tree.nodes.get(&id) else {
                    return Vec::new();
                };
                let earlier = Amount { files: 0, ..unsent(node, false) };
                let bytes = size.saturating_sub(file.content().base.size).saturating_sub(earlier.bytes);
                self.charges_of_file(node, Amount { bytes, files: 0 }, earlier)
            }
        }
    }

    /// Each name of the file counts in full.
    fn charges_of_file(&self, node: &Node, amount: Amount, earlier: Amount) -> Vec<PlacedCharge> {
        let mut charges = Vec::<PlacedCharge>::new();
        for FileName { parent, .. } in names_of(node).filter(|_| !amount.is_zero()) {
            for directory in self.budgets_entered(None, parent) {
                match charges.iter_mut().find(|placed| placed.charge.directory == directory) {
                    Some(PlacedCharge { charge, .. }) => {
                        charge.amount = charge.amount.plus(amount);
                        charge.earlier = charge.earlier.plus(earlier);
                    }
                    None => charges.push(PlacedCharge { parent, charge: Charge { directory, amount, earlier } }),
                }
            }
        }
        charges
    }

    /// The directories at and above `directory` that have a budget, innermost first.
    fn limited_ancestors(&self, directory: NodeId) -> impl Iterator<Item = Ancestor> {
        self.tree.ancestors(directory).filter(|ancestor| self.budgets.by_directory.contains_key(&ancestor.number))
    }

    /// The budgets that are at or above `to`, but not at or above `from`.
    fn budgets_entered(&self, from: Option<NodeId>, to: NodeId) -> impl Iterator<Item = u64> {
        let is_entered = move |ancestor: &Ancestor| from.is_none_or(|from| !self.tree.is_below(from, ancestor.id));
        self.limited_ancestors(to).filter(is_entered).map(|ancestor| ancestor.number)
    }

    /// Whether a name in `to` may be under a quota that one in `from` is not under. With `None`, any quota counts.
    pub(crate) fn enters_quota(&self, from: Option<NodeId>, to: NodeId) -> bool {
        from != Some(to) && (self.lacks_list_of_quotas() || self.budgets_entered(from, to).next().is_some())
    }

    /// Whether a quota was set since an exclusive mount listed them. For a shared one, that recalls its delegations.
    pub(crate) fn lacks_list_of_quotas(&self) -> bool {
        self.budgets.listed_changes < self.budgets.changes
            && self.tree.is_leased()
            && self.tree.policy(NodeId::ROOT).defers_creation()
    }

    /// A directory that the supernodes have, and that is under the same quotas as `directory`.
    pub(crate) fn stored_directory(&self, directory: NodeId) -> NodeId {
        let mut stored = directory;
        if self.tree.policy(directory).defers_creation() {
            let delegation = self.tree.delegation_of(directory);
            let covered = self.tree.ancestors(directory).take_while(|it| self.tree.delegation_of(it.id) == delegation);
            for Ancestor { id, number } in covered {
                stored = id;
                if self.budgets.by_directory.contains_key(&number) {
                    break;
                }
            }
        }
        stored
    }

    /// The room that the budgets at and above `directory` leave.
    pub(crate) fn room_in_budgets(&self, directory: NodeId) -> Amount {
        let budgets = self.budgets_entered(None, directory).filter_map(|it| self.budgets.by_directory.get(&it));
        let tighter = |one: Amount, other: Amount| Amount {
            bytes: one.bytes.min(other.bytes),
            files: one.files.min(other.files),
        };
        budgets.map(|budget| budget.left()).fold(Amount { bytes: u64::MAX, files: u64::MAX }, tighter)
    }

    /// Whether a quota above the file is known to lack the room for the changes that the mount has accepted.
    pub(crate) fn is_overdrawn(&self, id: NodeId) -> bool {
        let Some(node) = self.tree.nodes.get(&id).filter(|_| !self.budgets.by_directory.is_empty()) else {
            return false;
        };
        let mut budgets = self.budgets_entered(None, node.parent).filter_map(|it| self.budgets.by_directory.get(&it));
        budgets.any(|budget| budget.is_overdrawn())
    }

    /// The nodes that may have growth that the supernodes lack.
    fn changing_nodes(&self) -> BTreeSet<NodeId> {
        let mut ids = self.handles.open_nodes();
        ids.extend(self.queue.unfinished_nodes().chain(self.tree.stalled.iter().copied()));
        ids
    }

    /// The growing files below `top`, each with the growth at its names there.
    fn unsent_files(&self, top: NodeId) -> impl Iterator<Item = UnsentFile> {
        self.changing_nodes().into_iter().filter_map(move |id| {
            let node = self.tree.nodes.get(&id)?;
            let names = names_of(node).filter(|name| self.tree.is_below(name.parent, top));
            let amount = names.map(|name| unsent(node, name.is_queued_link)).fold(Amount::default(), Amount::plus);
            (!amount.is_zero()).then_some(UnsentFile { id, amount, is_in_flight: node.changes_in_flight > 0 })
        })
    }

    /// The growth that the supernodes lack of the file `id`, or of the files below the directory `id`.
    pub(crate) fn unsent_growth(&self, id: NodeId) -> Amount {
        match self.tree.nodes.get(&id) {
            Some(node @ Node { body: Body::File(_), .. }) => unsent(node, false),
            _ => self.unsent_files(id).map(|file| file.amount).fold(Amount::default(), Amount::plus),
        }
    }

    /// The growing files that are being published under the outermost quota above `directory`.
    pub(crate) fn growth_in_flight(&self, directory: NodeId) -> Vec<NodeId> {
        let outermost = self.limited_ancestors(directory).last();
        let files = outermost.into_iter().flat_map(|top| self.unsent_files(top.id));
        files.filter(|file| file.is_in_flight).map(|file| file.id).collect()
    }

    /// Call this before the outcome of a publication changes the file.
    pub(crate) fn record_publication(&mut self, id: NodeId) {
        let Some(node) = self.tree.nodes.get(&id).filter(|_| !self.budgets.by_directory.is_empty()) else { return };
        let charges = self.charges_of_file(node, unsent(node, false), Amount::default());
        self.budgets.record_ended(&Vec::from_iter(charges.into_iter().map(|placed| placed.charge)));
    }

    /// Call this before a request for the quotas of `directory`. `with_tree`: it asks for those further down too.
    pub(crate) fn begin_inquiry(&self, directory: NodeId, with_tree: bool) -> Inquiry {
        let ended = |number: u64| Some((number, self.budgets.by_directory.get(&number)?.ended));
        let ended = self.budgets_entered(None, directory).filter_map(ended).collect();
        Inquiry { directory, with_tree, keeps_fresh_budgets: false, changes: self.budgets.changes, ended }
    }

    /// Renews the budgets at and above the directory of `inquiry`.
    pub(crate) fn absorb_quotas(&mut self, inquiry: &Inquiry, answer: &wire::Quotas, now: Instant) {
        // A quota was set during the request.
        if inquiry.changes < self.budgets.changes && answer.changes < self.budgets.changes {
            return;
        }
        self.budgets.follow_changes(answer.changes);
        self.budgets.waived_until = Instant::default();
        self.limit_budgets();
        let ancestors = Vec::from_iter(self.tree.ancestors(inquiry.directory));
        let root_depth = self.tree.root_depth();
        let holder = |room: &wire::QuotaRoom| match ancestors.iter().find(|it| it.number == room.directory) {
            Some(ancestor) => ancestor.id,
            None if room.depth as usize <= root_depth => NodeId::ROOT,
            // Another client has moved the directory.
            None => inquiry.directory,
        };
        for &Ancestor { id, number } in &ancestors {
            let rooms = Vec::from_iter(answer.rooms.iter().filter(|room| holder(room) == id).cloned());
            if rooms.is_empty() {
                self.budgets.by_directory.remove(&number);
            } else {
                self.renew_budget(inquiry, id, number, rooms, now);
            }
        }
        for number in &answer.limited_below {
            self.budgets.by_directory.entry(*number).or_default();
        }
        if inquiry.with_tree && inquiry.directory == NodeId::ROOT {
            self.budgets.listed_changes = self.budgets.changes;
        }
    }

    fn renew_budget(&mut self, inquiry: &Inquiry, id: NodeId, number: u64, rooms: Vec<wire::QuotaRoom>, now: Instant) {
        if inquiry.keeps_fresh_budgets && self.budgets.by_directory.get(&number).is_some_and(|it| it.is_fresh(now)) {
            return;
        }
        let reserved = self.budgets.reserved.get(&number).copied().unwrap_or_default();
        let mut unsent = Amount::default();
        let mut is_in_flight = !reserved.is_zero();
        for file in self.unsent_files(id) {
            unsent = unsent.plus(file.amount);
            is_in_flight |= file.is_in_flight;
        }
        let budget = self.budgets.by_directory.entry(number).or_default();
        let ended = budget.ended.minus(inquiry.ended.get(&number).copied().unwrap_or_default());
        budget.is_exact = !is_in_flight && ended.is_zero();
        budget.record_answer(rooms, unsent.plus(reserved).plus(ended), now);
    }

    fn limit_budgets(&mut self) {
        if self.budgets.by_directory.len() > BUDGETS_MAX {
            let root = self.tree.nodes.get(&NodeId::ROOT).map(|root| root.number);
            self.budgets.by_directory.retain(|it, _| Some(*it) == root || self.tree.numbers.contains_key(it));
            self.budgets.listed_changes = 0;
        }
    }
}

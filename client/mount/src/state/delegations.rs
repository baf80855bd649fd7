//! The delegations that the mount holds, and for how long it may rely on them.
//!
//! A delegation is lowered in three steps: a recall lowers `allowed`, the mount stores what it has held back and lowers
//! `policy`, and the supernodes learn of that, which lowers `granted`. Invariant: `allowed <= policy <= granted`.

use std::collections::BTreeMap;
use std::time::Duration;

use common::time::{Instant, WallTime};
use proto::mounts::v1 as wire;

use super::node::NodeId;
use super::policy::{DelegationId, Policy};

/// Applies until the supernodes have reported their setting.
const DEFAULT_TRUST: Duration = Duration::from_secs(5);
/// Beyond this number, the least recently used delegation is returned. The supernodes allow twice as many.
const HELD_MAX: usize = 64;
/// An unused delegation is returned after this many periods of trust.
const IDLE_PERIODS: u32 = 12;
/// The supernodes have revoked a recalled delegation after this many, even if an election has intervened.
const RECALL_PERIODS_MAX: u32 = 28;

/// A reading of both clocks. The monotonic one stands still while the machine sleeps.
#[derive(Clone, Copy, Default)]
pub(crate) struct Moment {
    pub(crate) monotonic: Instant,
    pub(crate) wall: WallTime,
}

impl Moment {
    pub(crate) fn since(self, earlier: Self) -> Duration {
        let wall = Duration::from_millis(self.wall.as_millis().abs_diff(earlier.wall.as_millis()));
        self.monotonic.since(earlier.monotonic).max(wall)
    }
}

pub(crate) struct Delegation {
    pub(crate) root: NodeId,
    pub(crate) policy: Policy,
    allowed: Policy,
    granted: Policy,
    /// When the mount sent the last request whose reply had the delegation.
    confirmed_at: Moment,
    used_at: Instant,
    report: QueueReport,
    /// When the supernodes recalled the queue.
    recalled_at: Option<Moment>,
    /// Other clients may proceed without the mount's changes.
    is_lost: bool,
}

/// Whether the supernodes need to know the paths in the queue. See `unsent.rs`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum QueueReport {
    /// The supernodes have not recalled the queue. A poll moves it on.
    Unwanted,
    Wanted,
    Made,
}

impl Delegation {
    fn limit_to(&mut self, allowed: Policy) {
        self.allowed = self.allowed.min(allowed);
        if !self.policy.defers_creation() {
            self.policy = self.allowed;
        }
    }

    fn needs_drain(&self, has_stalled_edit: bool) -> bool {
        self.allowed < self.policy && (self.is_lost || !has_stalled_edit)
    }

    fn needs_report(&self) -> bool {
        self.report == QueueReport::Wanted && self.policy.queues_changes()
    }
}

/// The delegations that a poll has lowered.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Recalls {
    pub(crate) count: u64,
    /// The roots of those that the supernodes have ended without waiting for the mount.
    pub(crate) lost: Vec<NodeId>,
}

pub(crate) struct Delegations {
    held: BTreeMap<DelegationId, Delegation>,
    pub(crate) trust: Duration,
    /// The mount asks for no delegation before this time.
    pub(crate) blocked_until: Instant,
    /// The supernodes may have granted a delegation that is not in the table.
    pub(crate) may_lack_one: bool,
}

impl Default for Delegations {
    fn default() -> Self {
        Self { held: BTreeMap::new(), trust: DEFAULT_TRUST, blocked_until: Instant::default(), may_lack_one: false }
    }
}

impl Delegations {
    pub(crate) fn get(&self, id: DelegationId) -> Option<&Delegation> {
        self.held.get(&id).filter(|it| it.policy.trusts_cache())
    }

    pub(crate) fn in_use(&self) -> impl Iterator<Item = &Delegation> {
        self.held.values().filter(|it| it.policy.trusts_cache())
    }

    /// Adds a delegation that was requested at `sent`.
    pub(crate) fn insert(&mut self, new: wire::Delegation, root: NodeId, sent: Moment) -> DelegationId {
        let policy = new.kind().into();
        let id = DelegationId(new.id);
        self.held.insert(
            id,
            Delegation {
                root,
                policy,
                allowed: policy,
                granted: policy,
                confirmed_at: sent,
                used_at: sent.monotonic,
                report: QueueReport::Unwanted,
                recalled_at: None,
                is_lost: false,
            },
        );
        id
    }

    pub(crate) fn record_use(&mut self, id: DelegationId, now: Instant) {
        self.held.entry(id).and_modify(|it| it.used_at = now);
    }

    /// Whether calls must wait until the delegation is lowered.
    pub(crate) fn is_recalled(&self, id: DelegationId) -> bool {
        self.held.get(&id).is_some_and(|it| it.allowed < it.policy)
    }

    /// Whether the supernodes may have ended a delegation that the mount still wants to keep.
    pub(crate) fn has_expired(&self, now: Moment) -> bool {
        self.held.values().any(|it| it.allowed.trusts_cache() && now.since(it.confirmed_at) >= self.trust)
    }

    /// The number of delegations that the mount is not giving up.
    pub(crate) fn count_kept(&self) -> u64 {
        self.held.values().filter(|it| it.allowed.trusts_cache()).count() as u64
    }

    pub(crate) fn give_up_all(&mut self) {
        self.held.values_mut().for_each(|it| it.limit_to(Policy::Shared));
    }

    /// Like [`Delegations::give_up_all`], after the supernodes have not renewed them.
    pub(crate) fn lose_all(&mut self) {
        self.give_up_all();
        self.held.values_mut().for_each(|it| it.is_lost = true);
    }

    /// Gives up the delegations that are idle or too many.
    pub(crate) fn give_up_unused(&mut self, now: Instant) {
        let mut kept: Vec<_> = self.held.values_mut().filter(|it| it.allowed.trusts_cache()).collect();
        kept.sort_by_key(|it| std::cmp::Reverse(it.used_at));
        for (rank, delegation) in kept.into_iter().enumerate() {
            if rank >= HELD_MAX || now.since(delegation.used_at) >= self.trust * IDLE_PERIODS {
                delegation.limit_to(Policy::Shared);
            }
        }
    }

    /// Whether a delegation waits until the mount has stored its changes. Those in `stalled` also wait for an edit.
    pub(crate) fn needs_drain(&self, stalled: &[DelegationId]) -> bool {
        self.held.iter().any(|(id, it)| it.needs_drain(stalled.contains(id)))
    }

    /// Whether another client waits for a queue whose paths the mount has not reported.
    pub(crate) fn needs_report(&self) -> bool {
        self.held.values().any(Delegation::needs_report)
    }

    /// Returns a delegation that needs a report, and counts that as made.
    pub(crate) fn take_unreported(&mut self) -> Option<DelegationId> {
        let (id, held) = self.held.iter_mut().find(|(_, it)| it.needs_report())?;
        held.report = QueueReport::Made;
        Some(*id)
    }

    /// Call this only while the mount holds no change back, except edits below the delegations in `stalled`.
    pub(crate) fn finish_drain(&mut self, stalled: &[DelegationId]) {
        let drained = self.held.iter_mut().filter(|(id, it)| it.needs_drain(stalled.contains(id)));
        drained.for_each(|(_, it)| it.policy = it.allowed);
    }

    /// The delegations that were lowered without the supernodes' knowledge.
    pub(crate) fn to_return(&self) -> Vec<wire::Delegation> {
        self.held.iter().filter(|(_, it)| it.policy < it.granted).map(|(id, it)| to_wire(*id, it.policy)).collect()
    }

    pub(crate) fn record_return(&mut self, returned: &[wire::Delegation]) {
        for returned in returned {
            self.held.entry(DelegationId(returned.id)).and_modify(|it| it.granted = returned.kind().into());
        }
        self.held.retain(|_, it| it.granted.trusts_cache());
    }

    pub(crate) fn needs_poll(&self) -> bool {
        self.may_lack_one || !self.held.is_empty()
    }

    /// Returns the `known` of the next poll.
    pub(crate) fn begin_poll(&mut self) -> Vec<wire::Delegation> {
        self.may_lack_one = false;
        self.held.iter().map(|(id, it)| to_wire(*id, it.allowed)).collect()
    }

    /// Applies the reply to a poll that was sent at `sent`. No request for a delegation may be in flight.
    pub(crate) fn finish_poll(
        &mut self,
        known: &[wire::Delegation],
        reply: &wire::PollDelegationsReply,
        sent: Moment,
    ) -> Recalls {
        let mut recalls = Recalls::default();
        for current in &reply.delegations {
            // The mount returns a delegation whose grant it has missed.
            let missed = Delegation {
                root: NodeId::ROOT,
                policy: Policy::Shared,
                allowed: Policy::Shared,
                granted: Policy::WriteBack,
                confirmed_at: sent,
                used_at: sent.monotonic,
                report: QueueReport::Unwanted,
                recalled_at: None,
                is_lost: false,
            };
            let held = self.held.entry(DelegationId(current.id)).or_insert(missed);
            recalls.count += u64::from(held.allowed > current.kind().into());
            held.limit_to(current.kind().into());
            if current.kind() < wire::DelegationKind::WriteBack && held.report == QueueReport::Unwanted {
                held.report = QueueReport::Wanted;
                held.recalled_at = Some(sent);
            }
            held.is_lost |= held.recalled_at.is_some_and(|at| sent.since(at) >= self.trust * RECALL_PERIODS_MAX);
            if sent.monotonic > held.confirmed_at.monotonic {
                held.confirmed_at = sent;
            }
        }
        for gone in known.iter().filter(|known| reply.delegations.iter().all(|it| it.id != known.id)) {
            let Some(held) = self.held.get_mut(&DelegationId(gone.id)) else { continue };
            held.is_lost = true;
            if held.allowed.trusts_cache() {
                recalls.lost.push(held.root);
                held.limit_to(Policy::Shared);
            }
        }
        self.trust = Duration::from_millis(reply.trust_millis);
        recalls
    }
}

fn to_wire(id: DelegationId, policy: Policy) -> wire::Delegation {
    wire::Delegation { id: id.0, kind: wire::DelegationKind::from(policy).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment { monotonic: Instant::new(Duration::from_secs(seconds)), wall: WallTime::from_millis(seconds * 1000) }
    }

    fn grant(table: &mut Delegations, id: u64, policy: Policy, sent: Moment) -> DelegationId {
        table.insert(to_wire(DelegationId(id), policy), NodeId(id), sent)
    }

    fn reply(delegations: &[wire::Delegation]) -> wire::PollDelegationsReply {
        wire::PollDelegationsReply { delegations: delegations.to_vec(), trust_millis: 5000 }
    }

    #[test]
    fn trust_runs_from_the_request_and_ends_while_the_machine_sleeps() {
        let mut table = Delegations::default();
        grant(&mut table, 1, Policy::WriteThrough, at(10));
        grant(&mut table, 2, Policy::WriteThrough, at(14));
        assert_eq!([14, 15].map(|now| table.has_expired(at(now))), [false, true], "a grant renews no other one");
        let known = table.begin_poll();
        table.finish_poll(&known, &reply(&known), at(14));
        assert_eq!([18, 19].map(|now| table.has_expired(at(now))), [false, true]);
        assert!(table.has_expired(Moment { wall: at(100).wall, ..at(15) }));
    }

    #[test]
    fn delegation_with_changes_is_returned_only_after_the_drain() {
        let mut table = Delegations::default();
        let id = grant(&mut table, 1, Policy::WriteBack, at(0));
        let lowered = [to_wire(id, Policy::WriteThrough)];
        let known = table.begin_poll();
        assert_eq!(table.finish_poll(&known, &reply(&lowered), at(1)).count, 1);
        assert!(table.needs_drain(&[]) && table.is_recalled(id) && table.to_return().is_empty());
        table.finish_drain(&[]);
        assert_eq!(table.to_return(), lowered);
        table.record_return(&lowered);
        assert!(!table.is_recalled(id) && table.to_return().is_empty());
    }

    #[test]
    fn stalled_edit_keeps_only_its_own_delegation_until_that_is_lost() {
        let mut table = Delegations::default();
        let stalled = grant(&mut table, 1, Policy::WriteBack, at(0));
        let other = grant(&mut table, 2, Policy::WriteBack, at(0));
        let lowered = [stalled, other].map(|id| to_wire(id, Policy::WriteThrough));
        let known = table.begin_poll();
        table.finish_poll(&known, &reply(&lowered), at(1));
        table.finish_drain(&[stalled]);
        assert_eq!(table.to_return(), [to_wire(other, Policy::WriteThrough)]);
        table.finish_poll(&known, &reply(&lowered), at(140));
        assert!(!table.needs_drain(&[stalled]));
        table.finish_poll(&known, &reply(&lowered), at(141));
        assert!(table.needs_drain(&[stalled]));

        let mut table = Delegations::default();
        let stalled = grant(&mut table, 1, Policy::WriteBack, at(0));
        table.give_up_all();
        assert!(!table.needs_drain(&[stalled]));
        table.lose_all();
        assert!(table.needs_drain(&[stalled]));
    }

    #[test]
    fn poll_ends_a_lost_delegation_keeps_a_later_one_and_returns_a_missed_one() {
        let mut table = Delegations::default();
        let lost = grant(&mut table, 1, Policy::WriteThrough, at(0));
        let known = table.begin_poll();
        let later = grant(&mut table, 2, Policy::WriteThrough, at(1));
        let missed = DelegationId(3);
        let recalls = table.finish_poll(&known, &reply(&[to_wire(missed, Policy::WriteBack)]), at(0));
        assert_eq!(recalls, Recalls { count: 0, lost: vec![NodeId(1)] });
        assert_eq!([lost, later, missed].map(|id| table.get(id).is_some()), [false, true, false]);
        assert_eq!(table.to_return(), [lost, missed].map(|id| to_wire(id, Policy::Shared)));
        table.finish_poll(&known, &reply(&[]), at(20));
        assert!(table.has_expired(at(20)), "a reply renews only the delegations that it lists");
    }

    #[test]
    fn idle_and_surplus_delegations_are_given_up() {
        let mut table = Delegations::default();
        let ids: Vec<_> = (0..100).map(|id| grant(&mut table, id, Policy::WriteThrough, at(0))).collect();
        table.record_use(ids[99], at(1).monotonic);
        table.give_up_unused(at(2).monotonic);
        assert_eq!(table.in_use().count(), HELD_MAX);
        table.give_up_unused(at(60).monotonic);
        assert_eq!(table.in_use().map(|it| it.root).collect::<Vec<_>>(), [NodeId(99)]);
    }
}

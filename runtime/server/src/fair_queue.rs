//! A fair queue: shares a limited capacity among holders (users, source addresses), round-robin.
//!
//! Invariants (P10): a waiting request keeps its position until it is served or cancelled. Holders take turns, whatever
//! the size of their requests. The requests of one holder are served first in, first out. No holder has more than its
//! share, so a holder with slow requests cannot make the others wait. The next request in line is never overtaken by
//! another holder's smaller request, so that large requests do not starve.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::metrics::Usage;

/// A fair queue for a shared capacity. Clones refer to the same queue.
#[derive(Clone)]
pub struct FairQueue<H: Ord + Clone>(Arc<Mutex<State<H>>>);

struct State<H: Ord + Clone> {
    units: u64,
    free: u64,
    /// The capacity that one holder may have. A holder that currently uses none may exceed this share with a single
    /// request.
    share: u64,
    /// The limits on waiting requests, in total and per holder.
    waiting_max: usize,
    waiting_of_one_max: usize,
    held: BTreeMap<H, u64>,
    waiting: BTreeMap<H, VecDeque<Waiter<H>>>,
    /// Holders with waiting requests, the next one first.
    order: VecDeque<H>,
}

struct Waiter<H: Ord + Clone> {
    units: u64,
    ready: oneshot::Sender<CapacityGuard<H>>,
}

/// A guard that serves the remaining requests when a request leaves the queue.
struct DequeueGuard<'a, H: Ord + Clone>(&'a FairQueue<H>);

impl<H: Ord + Clone> Drop for DequeueGuard<'_, H> {
    fn drop(&mut self) {
        self.0.serve();
    }
}

/// Capacity granted to one request; released when dropped.
pub struct CapacityGuard<H: Ord + Clone> {
    turns: FairQueue<H>,
    holder: H,
    units: u64,
}

impl<H: Ord + Clone> FairQueue<H> {
    /// A queue with a capacity of `units` and at most `waiting_max` waiting requests. One holder may use
    /// `share_percent` percent of each limit.
    pub fn new(units: u64, share_percent: u32, waiting_max: usize) -> Self {
        let share = |all| percent_of(all, share_percent);
        Self(Arc::new(Mutex::new(State {
            units,
            free: units,
            share: share(units).max(1),
            waiting_max,
            waiting_of_one_max: usize::try_from(share(waiting_max as u64)).unwrap_or(waiting_max),
            held: BTreeMap::new(),
            waiting: BTreeMap::new(),
            order: VecDeque::new(),
        })))
    }

    /// Changes the share of the capacity that one holder may have. A holder above the new share keeps its capacity
    /// until its requests end.
    pub fn set_share(&self, percent: u32) {
        {
            let mut state = self.0.lock();
            state.share = percent_of(state.units, percent).max(1);
        }
        self.serve();
    }

    /// Takes `units` if no request is waiting and the units are free and within the holder's share.
    pub fn try_take(&self, holder: &H, units: u64) -> Option<CapacityGuard<H>> {
        let mut state = self.0.lock();
        if !state.order.is_empty() || units > state.free || !state.may_hold(holder, units) {
            return None;
        }
        Some(state.grant(self, holder.clone(), units))
    }

    /// Waits for `units`; dropping the future cancels the request. Returns `None` if the queue is full, or if the
    /// request is later evicted in favour of a holder with fewer waiting requests.
    pub async fn take(&self, holder: H, units: u64) -> Option<CapacityGuard<H>> {
        if let Some(taken) = self.try_take(&holder, units) {
            return Some(taken);
        }
        // This guard is dropped after `served`. If this request is cancelled, the guard serves the requests behind it
        // at once.
        let _leaving = DequeueGuard(self);
        let (ready, served) = oneshot::channel();
        {
            let mut state = self.0.lock();
            if !state.may_wait(&holder) {
                state.waiting.values_mut().for_each(|all| all.retain(|waiter| !waiter.ready.is_closed()));
                state.remove_cancelled();
                if !state.may_wait(&holder) && !state.make_room(&holder) {
                    return None;
                }
            }
            if !state.waiting.contains_key(&holder) {
                state.order.push_back(holder.clone());
            }
            state.waiting.entry(holder).or_default().push_back(Waiter { units, ready });
        }
        self.serve();
        served.await.ok()
    }

    /// Whether a request for `units` would have to wait because of `holder`'s own share, rather than because of other
    /// holders.
    pub fn exceeds_share(&self, holder: &H, units: u64) -> bool {
        let state = self.0.lock();
        let waiting = state.waiting.get(holder).into_iter().flatten();
        !state.may_hold(holder, waiting.map(|waiter| waiter.units).fold(units, u64::saturating_add))
    }

    /// Returns the number of waiting requests and the limit on that number. If the queue allows no waiting, returns the
    /// used and the total capacity instead.
    pub fn usage(&self) -> Usage {
        let state = self.0.lock();
        if state.waiting_max == 0 {
            return Usage { used: state.units - state.free, limit: state.units };
        }
        Usage { used: state.queued() as u64, limit: state.waiting_max as u64 }
    }

    /// How many requests wait.
    pub fn queued(&self) -> u64 {
        self.0.lock().queued() as u64
    }

    /// The capacity that is free now.
    pub fn free(&self) -> u64 {
        self.0.lock().free
    }

    /// Serves waiting requests while there is capacity.
    fn serve(&self) {
        while let Some((ready, turn)) = self.grant_next() {
            // If the request was cancelled meanwhile, this drops the guard and releases its capacity, outside the lock.
            drop(ready.send(turn));
        }
    }

    fn grant_next(&self) -> Option<(oneshot::Sender<CapacityGuard<H>>, CapacityGuard<H>)> {
        let mut state = self.0.lock();
        if state.order.is_empty() {
            return None;
        }
        state.remove_cancelled();
        let at = state.order.iter().position(|holder| state.may_be_served(holder))?;
        let holder = state.order.get(at)?.clone();
        let first = state.waiting.get(&holder)?.front()?.units;
        if first > state.free {
            return None;
        }
        state.order.remove(at);
        let waiting = state.waiting.get_mut(&holder)?;
        let Waiter { units, ready } = waiting.pop_front()?;
        if waiting.is_empty() {
            state.waiting.remove(&holder);
        } else {
            state.order.push_back(holder.clone());
        }
        Some((ready, state.grant(self, holder, units)))
    }
}

fn percent_of(all: u64, percent: u32) -> u64 {
    all.saturating_mul(percent.into()).div_ceil(100)
}

impl<H: Ord + Clone> State<H> {
    /// Removes cancelled requests from the front of each holder's queue.
    fn remove_cancelled(&mut self) {
        self.waiting.retain(|_, waiting| {
            while waiting.front().is_some_and(|waiter| waiter.ready.is_closed()) {
                waiting.pop_front();
            }
            !waiting.is_empty()
        });
        let waiting = &self.waiting;
        self.order.retain(|holder| waiting.contains_key(holder));
    }

    fn queued(&self) -> usize {
        self.waiting.values().map(VecDeque::len).sum()
    }

    fn may_wait(&self, holder: &H) -> bool {
        let own = self.waiting.get(holder).map_or(0, VecDeque::len);
        self.queued() < self.waiting_max && own < self.waiting_of_one_max
    }

    /// Evicts the newest waiting request from the longest queue, if that queue has at least two more requests than the
    /// queue of `holder`. This keeps one holder's flood from using up the total limit on waiting requests.
    fn make_room(&mut self, holder: &H) -> bool {
        let own = self.waiting.get(holder).map_or(0, VecDeque::len);
        let Some(most) = self.waiting.values_mut().max_by_key(|waiting| waiting.len()) else {
            return false;
        };
        // Dropping the sender notifies the evicted request.
        most.len() > own + 1 && most.pop_back().is_some()
    }

    fn may_hold(&self, holder: &H, units: u64) -> bool {
        self.held.get(holder).is_none_or(|held| held.saturating_add(units) <= self.share)
    }

    /// Whether the first waiting request of `holder` is within its share.
    fn may_be_served(&self, holder: &H) -> bool {
        let first = self.waiting.get(holder).and_then(VecDeque::front);
        first.is_some_and(|first| self.may_hold(holder, first.units))
    }

    fn grant(&mut self, turns: &FairQueue<H>, holder: H, units: u64) -> CapacityGuard<H> {
        self.free -= units;
        *self.held.entry(holder.clone()).or_default() += units;
        CapacityGuard { turns: turns.clone(), holder, units }
    }
}

impl<H: Ord + Clone> Drop for CapacityGuard<H> {
    fn drop(&mut self) {
        {
            let mut state = self.turns.0.lock();
            state.free += self.units;
            if let Some(held) = state.held.get_mut(&self.holder) {
                *held = held.saturating_sub(self.units);
                if *held == 0 {
                    state.held.remove(&self.holder);
                }
            }
        }
        self.turns.serve();
    }
}

impl<H: Ord + Clone> std::fmt::Debug for FairQueue<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FairQueue({} free)", self.free())
    }
}

impl<H: Ord + Clone> std::fmt::Debug for CapacityGuard<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CapacityGuard({})", self.units)
    }
}

#[cfg(test)]
mod tests {
    use common::ids::UserId;
    use common::task;
    use futures::FutureExt;

    use super::*;

    const WAITING_MAX: usize = 64;
    const ANNA: UserId = UserId::new(1);
    const BERT: UserId = UserId::new(2);

    /// Takes capacity if it is available at once.
    fn take_now(turns: &FairQueue<UserId>, principal: UserId, units: u64) -> Option<CapacityGuard<UserId>> {
        turns.take(principal, units).now_or_never().flatten()
    }

    #[tokio::test]
    async fn one_principal_never_holds_everything() {
        let turns = FairQueue::new(8, 75, WAITING_MAX);
        let held: Vec<CapacityGuard<UserId>> = (0..3).filter_map(|_| take_now(&turns, ANNA, 2)).collect();
        assert_eq!(held.len(), 3);
        assert!(take_now(&turns, ANNA, 2).is_none(), "the share is used up");
        assert!(turns.exceeds_share(&ANNA, 1) && !turns.exceeds_share(&BERT, 100));
        let other = take_now(&turns, BERT, 2);
        assert!(other.is_some(), "another user still gets capacity");
        drop(held);
        assert!(take_now(&turns, ANNA, 100).is_none(), "the request exceeds the capacity");
        assert!(take_now(&turns, ANNA, 6).is_some());
    }

    #[tokio::test]
    async fn principals_take_turns_and_waiters_keep_their_places() {
        let turns = FairQueue::new(1, 75, WAITING_MAX);
        let first = take_now(&turns, ANNA, 1).unwrap();
        let (tell, mut served) = tokio::sync::mpsc::channel(8);
        for (principal, name) in [(ANNA, "a1"), (ANNA, "a2"), (ANNA, "a3"), (BERT, "b1"), (BERT, "b2")] {
            let (turns, tell) = (turns.clone(), tell.clone());
            task::spawn(async move {
                let _turn = turns.take(principal, 1).await.unwrap();
                tell.send(name).await.unwrap();
                tokio::task::yield_now().await;
            });
            tokio::task::yield_now().await;
        }
        drop((first, tell));
        let mut order = Vec::new();
        while let Some(name) = served.recv().await {
            order.push(name);
        }
        assert_eq!(order, ["a1", "b1", "a2", "b2", "a3"]);
    }

    #[tokio::test]
    async fn queue_is_bounded_and_one_principal_cannot_fill_it() {
        let turns = FairQueue::new(1, 75, WAITING_MAX);
        let _held = take_now(&turns, ANNA, 1).unwrap();
        let mut waiting = Vec::new();
        let mut wait = |principal, count: usize| {
            for _ in 0..count {
                let mut turn = Box::pin(turns.take(principal, 1));
                match turn.as_mut().now_or_never() {
                    None => waiting.push(turn),
                    Some(refused) => return refused.is_none(),
                }
            }
            false
        };
        assert!(!wait(ANNA, WAITING_MAX * 3 / 4));
        assert!(wait(ANNA, 1), "a request beyond Anna's share is refused");
        let (third, last) = (UserId::new(3), WAITING_MAX / 4 - 1);
        assert!(!wait(BERT, last) && !wait(third, 1));
        assert!(!wait(third, 1), "the user with the longest queue has its last request evicted");
        assert!(wait(ANNA, 1), "the queue is full");
        let refused = waiting.iter_mut().filter_map(|turn| turn.as_mut().now_or_never()).count();
        assert_eq!(refused, 1);
    }

    #[tokio::test]
    async fn large_request_is_not_overtaken_until_it_is_cancelled() {
        let turns = FairQueue::new(4, 100, WAITING_MAX);
        let held = take_now(&turns, ANNA, 2).unwrap();
        let large = task::spawn({
            let turns = turns.clone();
            async move { turns.take(BERT, 4).await.is_some() }
        });
        tokio::task::yield_now().await;
        let mut small = Box::pin(turns.take(UserId::new(3), 1));
        assert!(small.as_mut().now_or_never().is_none(), "the large one is next");
        large.abort();
        assert!(large.await.is_err());
        assert!(small.as_mut().now_or_never().flatten().is_some(), "the cancellation alone unblocks the queue");
        drop(held);
        assert_eq!(turns.0.lock().free, 4);
        assert!(turns.0.lock().held.is_empty());
    }
}

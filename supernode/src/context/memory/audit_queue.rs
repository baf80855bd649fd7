//! The audit records of logins, reads, denials and administrators' orders that this supernode has not committed yet.
//!
//! These requests write no Raft entry of their own, and may be handled by followers. One commit per denial would let
//! any client flood the Raft log, so `audit/background.rs` commits one batch at a time. A batch is repeated unchanged
//! until its outcome is known, and its number lets the state machine skip a repetition.
//!
//! Each kind of record has its own capacity, so that a flood of one kind displaces no other.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use common::random::Random;
use common::time::Clock;
use parking_lot::Mutex;
use proto::audit::v1::Record;
use proto::error::RpcError;
use raft_server::row::NUMBER_MAX;
use tokio::sync::{Notify, oneshot};

use crate::core::permission::ANONYMOUS_NAME;
use crate::model::audit::class::is_order;

/// The capacity for each kind. Denials and anonymous callers may fill only half of it.
const RECORDS_MAX: usize = 8192;
pub(crate) const BATCH_RECORDS_MAX: usize = 256;
/// How long a request that needs its record waits for the commit before the client must try again.
pub(crate) const REQUIRED_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long other replies wait for the commit of their records. After that time, the records stay queued.
const OPTIONAL_WAIT_MAX: Duration = Duration::from_secs(1);

/// The outcome of the first attempt to commit a record that has a known outcome.
pub(crate) type Receipt = oneshot::Receiver<Result<(), RpcError>>;

/// The effect on a request if its record cannot be committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IfRefused {
    /// The request fails, and its record is withdrawn.
    Fail,
    /// The request succeeds, and its record stays queued.
    Proceed,
}

/// A record for which a reply waits.
#[derive(Debug)]
pub(crate) struct AwaitedRecord {
    /// `None` if the queue was full.
    receipt: Option<Receipt>,
    /// Whether the reply gives access, as that of a login does.
    is_required: bool,
}

impl AwaitedRecord {
    /// Whether the reply will be sent although the record is lost.
    pub(crate) const fn is_dropped(&self) -> bool {
        self.receipt.is_none() && !self.is_required
    }

    /// Returns whether the reply may be sent. A full disk does not prevent that, because users log in to delete files
    /// (P11).
    pub(crate) async fn wait(self, clock: &Clock) -> bool {
        let Some(receipt) = self.receipt else { return !self.is_required };
        let wait_max = if self.is_required { REQUIRED_WAIT_MAX } else { OPTIONAL_WAIT_MAX };
        let has_outcome = matches!(clock.timeout(wait_max, receipt).await, Some(Ok(_)));
        has_outcome || !self.is_required
    }
}

#[derive(Debug)]
struct Queued {
    record: Record,
    if_refused: IfRefused,
    waiter: Option<oneshot::Sender<Result<(), RpcError>>>,
}

impl Queued {
    fn report(&mut self, outcome: Result<(), RpcError>) {
        if let Some(waiter) = self.waiter.take() {
            // The request may have stopped waiting.
            let _ = waiter.send(outcome);
        }
    }

    fn is_withdrawn(&self) -> bool {
        self.if_refused == IfRefused::Fail && self.waiter.as_ref().is_none_or(oneshot::Sender::is_closed)
    }
}

#[derive(Debug, Default)]
struct State {
    orders: VecDeque<Queued>,
    downloads: VecDeque<Queued>,
    /// Logins, denials and the opening of links.
    others: VecDeque<Queued>,
    batch: Vec<Queued>,
    batch_number: u64,
    /// Whether a full disk has refused a batch, and has accepted only orders since.
    is_disk_full: bool,
}

impl State {
    fn queue_of(&mut self, queued: &Queued) -> &mut VecDeque<Queued> {
        match queued.if_refused {
            _ if is_order(&queued.record) => &mut self.orders,
            IfRefused::Fail => &mut self.downloads,
            IfRefused::Proceed => &mut self.others,
        }
    }

    /// Orders get a batch of their own, which a full disk does not refuse.
    fn fill_batch(&mut self) {
        let Self { orders, downloads, others, batch, batch_number, .. } = self;
        *batch_number += 1;
        orders.retain(|queued| !queued.is_withdrawn());
        downloads.retain(|queued| !queued.is_withdrawn());
        batch.extend(orders.drain(..orders.len().min(BATCH_RECORDS_MAX)));
        if batch.is_empty() {
            let room = BATCH_RECORDS_MAX - downloads.len().min(BATCH_RECORDS_MAX / 2);
            batch.extend(others.drain(..others.len().min(room)));
            let room = BATCH_RECORDS_MAX - batch.len();
            batch.extend(downloads.drain(..downloads.len().min(room)));
        }
    }
}

pub(crate) struct Batch {
    pub(crate) number: u64,
    pub(crate) records: Vec<Record>,
}

#[derive(Debug)]
pub(crate) struct AuditQueue {
    state: Mutex<State>,
    /// Wakes the loop that commits the records.
    pub(crate) pushed: Arc<Notify>,
}

impl AuditQueue {
    /// The numbers of batches begin at random, so that they differ from those of the previous process.
    pub(crate) fn new(random: &Random) -> Self {
        let state = State { batch_number: random.below(NUMBER_MAX / 2), ..State::default() };
        Self { state: Mutex::new(state), pushed: Arc::default() }
    }

    /// Returns `None` if the queue is full.
    pub(crate) fn push(&self, record: Record, if_refused: IfRefused) -> Option<Receipt> {
        let capacity = if record.denied || record.user == ANONYMOUS_NAME { RECORDS_MAX / 2 } else { RECORDS_MAX };
        let (waiter, receipt) = oneshot::channel();
        let queued = Queued { record, if_refused, waiter: Some(waiter) };
        let mut state = self.state.lock();
        let queue = state.queue_of(&queued);
        let has_room = queue.len() < capacity;
        if has_room {
            queue.push_back(queued);
        }
        self.pushed.notify_one();
        has_room.then_some(receipt)
    }

    /// Queues the record of a request that has been handled.
    pub(crate) fn push_awaited(&self, record: Record) -> AwaitedRecord {
        let gives_access = !record.denied && !is_order(&record);
        let receipt = self.push(record, IfRefused::Proceed);
        let is_required = gives_access && (receipt.is_some() || !self.state.lock().is_disk_full);
        AwaitedRecord { receipt, is_required }
    }

    /// Returns the same batch until it is confirmed or refused.
    pub(crate) fn next_batch(&self) -> Option<Batch> {
        let mut state = self.state.lock();
        if state.batch.is_empty() {
            state.fill_batch();
        }
        let records: Vec<Record> = state.batch.iter().map(|queued| queued.record.clone()).collect();
        (!records.is_empty()).then_some(Batch { number: state.batch_number, records })
    }

    pub(crate) fn confirm_batch(&self) {
        let state = &mut *self.state.lock();
        for mut queued in take(&mut state.batch) {
            state.is_disk_full &= is_order(&queued.record);
            queued.report(Ok(()));
        }
    }

    /// Reports a full disk to every request that waits for a record, except for the orders that were not tried yet.
    pub(crate) fn refuse_batch(&self, error: &RpcError) {
        let state = &mut *self.state.lock();
        state.is_disk_full = true;
        for mut queued in take(&mut state.batch).into_iter().rev() {
            queued.report(Err(error.clone()));
            state.queue_of(&queued).push_front(queued);
        }
        for queued in state.downloads.iter_mut().chain(&mut state.others).filter(|queued| queued.waiter.is_some()) {
            queued.report(Err(error.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use common::error::Kind;
    use common::time::ManualTime;
    use futures::FutureExt;
    use proto::error::ErrorCode;

    use super::*;

    fn event(action: &str) -> Record {
        Record { action: action.to_owned(), ..Record::default() }
    }

    fn next_actions(queue: &AuditQueue) -> Vec<String> {
        queue.next_batch().into_iter().flat_map(|batch| batch.records).map(|record| record.action).collect()
    }

    #[test]
    fn flood_of_one_kind_leaves_room_for_the_others() {
        let queue = AuditQueue::new(&Random::seeded(1));
        let accepted = |record: Record, if_refused| {
            (0..2 * RECORDS_MAX).filter_map(|_| queue.push(record.clone(), if_refused)).count()
        };
        assert_eq!(accepted(Record { denied: true, ..event("stat") }, IfRefused::Proceed), RECORDS_MAX / 2);
        assert_eq!(accepted(event("login"), IfRefused::Proceed), RECORDS_MAX / 2);
        assert_eq!(accepted(event("download"), IfRefused::Fail), RECORDS_MAX);
        assert_eq!(accepted(event("node.order"), IfRefused::Proceed), RECORDS_MAX);
    }

    #[test]
    fn batch_is_repeated_unchanged_and_a_record_waits_for_its_own_batch() {
        let queue = AuditQueue::new(&Random::seeded(1));
        let mut first = queue.push(event("login"), IfRefused::Proceed).unwrap();
        let number = queue.next_batch().unwrap().number;
        let mut second = queue.push(event("download"), IfRefused::Fail).unwrap();
        assert_eq!(queue.next_batch().map(|batch| (batch.number, batch.records.len())), Some((number, 1)));
        queue.confirm_batch();
        assert_eq!([first.try_recv().ok(), second.try_recv().ok()], [Some(Ok(())), None]);
        assert_eq!(queue.next_batch().unwrap().number, number + 1);
    }

    #[tokio::test]
    async fn login_fails_unless_its_record_is_committed_in_time() {
        let time = ManualTime::default();
        let clock = time.clock();
        let queue = AuditQueue::new(&Random::seeded(1));
        let mut login = Box::pin(queue.push_awaited(event("login")).wait(&clock));
        let mut denial = Box::pin(queue.push_awaited(Record { denied: true, ..event("login") }).wait(&clock));
        assert_eq!([login.as_mut().now_or_never(), denial.as_mut().now_or_never()], [None, None]);
        time.advance(REQUIRED_WAIT_MAX);
        assert_eq!([login.await, denial.await], [false, true]);
        let repeated = queue.push_awaited(event("login"));
        queue.next_batch().unwrap();
        queue.confirm_batch();
        assert!(repeated.wait(&clock).await);
    }

    #[tokio::test]
    async fn full_queue_refuses_logins_unless_the_disk_is_full() {
        let clock = ManualTime::default().clock();
        let queue = AuditQueue::new(&Random::seeded(1));
        let queued = queue.push_awaited(event("login"));
        while queue.push(event("login"), IfRefused::Proceed).is_some() {}
        assert!(!queue.push_awaited(event("login")).wait(&clock).await);
        queue.refuse_batch(&RpcError::new(Kind::Full, ErrorCode::NoSpace, "full"));
        assert!(queued.wait(&clock).await);
        assert!(queue.push_awaited(event("login")).wait(&clock).await);
    }

    #[test]
    fn full_disk_withdraws_downloads_keeps_logins_and_lets_orders_pass() {
        let queue = AuditQueue::new(&Random::seeded(1));
        let mut login = queue.push(event("login"), IfRefused::Proceed).unwrap();
        assert_eq!(next_actions(&queue), ["login"]);
        let mut download = queue.push(event("download"), IfRefused::Fail).unwrap();
        let _order = queue.push(event("ca.download"), IfRefused::Fail).unwrap();
        queue.refuse_batch(&RpcError::new(Kind::Full, ErrorCode::NoSpace, "full"));
        assert!(login.try_recv().unwrap().is_err() && download.try_recv().unwrap().is_err());
        assert_eq!(next_actions(&queue), ["ca.download"]);
        queue.confirm_batch();
        assert_eq!(next_actions(&queue), ["login"]);
    }
}

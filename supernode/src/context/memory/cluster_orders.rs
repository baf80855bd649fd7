//! Administrators' orders that clusters have not executed yet.
//!
//! This is soft state of the supernode leader. A heartbeat reports one outcome, so its reply has only the cluster's
//! oldest order. Invariant (P7): an order is withdrawn when its last request stops waiting, so that no order is
//! delivered after it was reported as failed.

use std::collections::BTreeMap;

use common::error::Kind;
use common::ids::ClusterId;
use parking_lot::Mutex;
use proto::error::ErrorCode;
use proto::registry::v1::{ClusterOrder, OrderOutcome};
use tokio::sync::oneshot;

use crate::core::refusal::Refusal;

/// The limit on the requests that wait for one cluster (P10).
const WAITING_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct ClusterOrders {
    /// Guards the queue of each cluster, the oldest order first. The attempts of one order are adjacent.
    queues: Mutex<BTreeMap<ClusterId, Vec<Attempt>>>,
}

/// A request that has sent an order.
#[derive(Debug)]
struct Attempt {
    order: ClusterOrder,
    /// Closed once the request has stopped waiting.
    ended: oneshot::Sender<OrderOutcome>,
}

impl ClusterOrders {
    /// Queues an order. Returns the receiver of its outcome, whose drop withdraws this attempt.
    /// Errors: `Busy`: the queue is full.
    pub(crate) fn push(
        &self,
        cluster: ClusterId,
        order: ClusterOrder,
    ) -> Result<oneshot::Receiver<OrderOutcome>, Refusal> {
        let mut queues = self.queues.lock();
        let queue = queues.entry(cluster).or_default();
        queue.retain(|attempt| !attempt.ended.is_closed());
        if queue.len() >= WAITING_MAX {
            return Err(Refusal::new(Kind::Busy, ErrorCode::Busy, "too many commands are waiting for the cluster"));
        }
        let (ended, outcome) = oneshot::channel();
        let position = queue.iter().position(|attempt| attempt.order.number == order.number).unwrap_or(queue.len());
        queue.insert(position, Attempt { order, ended });
        Ok(outcome)
    }

    /// Passes `last`, the outcome of the previous order, to its requests, and returns the oldest order of `cluster`.
    pub(crate) fn next(&self, cluster: ClusterId, last: &OrderOutcome) -> Option<ClusterOrder> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&cluster)?;
        for done in queue.extract_if(.., |attempt| attempt.order.number == last.number) {
            // The receiver is gone if the request has timed out.
            let _ = done.ended.send(last.clone());
        }
        queue.retain(|attempt| !attempt.ended.is_closed());
        queue.first().map(|attempt| attempt.order.clone())
    }
}

#[cfg(test)]
mod tests {
    use proto::error::RpcError;

    use super::*;

    const CLUSTER: ClusterId = ClusterId::new([1; 16]);

    fn order(number: u64) -> ClusterOrder {
        ClusterOrder { number, ..ClusterOrder::default() }
    }

    fn outcome(number: u64) -> OrderOutcome {
        OrderOutcome { number, ..OrderOutcome::default() }
    }

    #[test]
    fn orders_are_delivered_one_at_a_time_unless_they_are_withdrawn() {
        let orders = ClusterOrders::default();
        let [mut first, withdrawn, mut last] = [1, 2, 3].map(|number| orders.push(CLUSTER, order(number)).unwrap());
        drop(withdrawn);
        assert_eq!(orders.next(ClusterId::new([2; 16]), &outcome(1)), None);
        assert_eq!(orders.next(CLUSTER, &outcome(0)), Some(order(1)));
        assert_eq!(orders.next(CLUSTER, &outcome(0)), Some(order(1)));
        assert_eq!(orders.next(CLUSTER, &outcome(1)), Some(order(3)));
        assert_eq!(first.try_recv().ok(), Some(outcome(1)));
        assert!(last.try_recv().is_err());
        assert_eq!(orders.next(CLUSTER, &outcome(3)), None);
        assert_eq!(last.try_recv().ok(), Some(outcome(3)));
    }

    #[test]
    fn retries_keep_the_place_of_their_order_and_share_its_outcome() {
        let orders = ClusterOrders::default();
        let [first, _other, second, third] = [1, 2, 1, 1].map(|number| orders.push(CLUSTER, order(number)).unwrap());
        drop(first);
        assert_eq!(orders.next(CLUSTER, &outcome(0)), Some(order(1)));
        assert_eq!(orders.next(CLUSTER, &outcome(1)), Some(order(2)));
        for mut retry in [second, third] {
            assert_eq!(retry.try_recv().ok(), Some(outcome(1)));
        }
    }

    #[test]
    fn full_queue_is_busy_until_a_request_stops_waiting() {
        let orders = ClusterOrders::default();
        let push = |number| orders.push(CLUSTER, order(number));
        let mut waiting = Vec::from_iter((1..=WAITING_MAX as u64).map(|number| push(number).unwrap()));
        assert_eq!(RpcError::from(push(0).unwrap_err()).kind, Kind::Busy);
        waiting.pop();
        assert!(push(0).is_ok());
    }
}

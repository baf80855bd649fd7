//! Administrators' orders that clusters have not executed yet.
//!
//! This is soft state of the supernode leader, which delivers each order in its heartbeat replies. Invariant (P7): an
//! order is withdrawn when the administrator's request stops waiting, so that no order is executed after it was
//! reported as failed.

use std::collections::BTreeMap;

use common::ids::ClusterId;
use parking_lot::Mutex;
use proto::registry::v1::{ClusterOrder, OrderOutcome};
use tokio::sync::oneshot;

#[derive(Debug, Default)]
pub(crate) struct ClusterOrders {
    /// The pending order of each cluster.
    waiting: Mutex<BTreeMap<ClusterId, WaitingOrder>>,
}

#[derive(Debug)]
struct WaitingOrder {
    order: ClusterOrder,
    /// Delivers the outcome to the administrator's request. Dropped if another order supersedes this one.
    ended: oneshot::Sender<OrderOutcome>,
}

/// Withdraws the order when dropped.
struct WithdrawGuard<'a> {
    orders: &'a ClusterOrders,
    cluster: ClusterId,
    number: u64,
}

impl Drop for WithdrawGuard<'_> {
    fn drop(&mut self) {
        self.orders.take(self.cluster, self.number);
    }
}

impl ClusterOrders {
    /// Queues an order and returns the outcome that the cluster reports, or `None` if another order superseded it.
    pub(crate) async fn execute(&self, cluster: ClusterId, order: ClusterOrder) -> Option<OrderOutcome> {
        let (ended, outcome) = oneshot::channel();
        let number = order.number;
        self.waiting.lock().insert(cluster, WaitingOrder { order, ended });
        let _withdrawal = WithdrawGuard { orders: self, cluster, number };
        outcome.await.ok()
    }

    /// Passes `last`, the outcome of the previous order, to the waiting request, and returns the pending order of
    /// `cluster`.
    pub(crate) fn next(&self, cluster: ClusterId, last: OrderOutcome) -> Option<ClusterOrder> {
        if let Some(done) = self.take(cluster, last.number) {
            // The receiver is gone if the administrator's request has timed out.
            let _ = done.ended.send(last);
        }
        self.waiting.lock().get(&cluster).map(|waiting| waiting.order.clone())
    }

    /// Removes the order `number` if it is still pending.
    fn take(&self, cluster: ClusterId, number: u64) -> Option<WaitingOrder> {
        let mut waiting = self.waiting.lock();
        let is_it = waiting.get(&cluster).is_some_and(|waiting| waiting.order.number == number);
        if is_it { waiting.remove(&cluster) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common::time::Clock;

    use super::*;

    #[tokio::test]
    async fn order_is_dropped_when_cancelled_or_replaced() {
        let (orders, clock) = (ClusterOrders::default(), Clock::real());
        let cluster = ClusterId::new([1; 16]);
        let order = |number| ClusterOrder { number, ..ClusterOrder::default() };
        let outcome = |number| OrderOutcome { number, ..OrderOutcome::default() };
        let given = clock.timeout(Duration::from_millis(1), orders.execute(cluster, order(1))).await;
        assert_eq!((given, orders.next(cluster, outcome(0))), (None, None));

        let (replaced, recorded, ()) =
            tokio::join!(orders.execute(cluster, order(2)), orders.execute(cluster, order(3)), async {
                assert_eq!(orders.next(cluster, outcome(2)), Some(order(3)));
                assert_eq!(orders.next(cluster, outcome(3)), None);
            });
        assert_eq!((replaced, recorded), (None, Some(outcome(3))));
    }
}

//! Tracks the peers that this node waits for while it holds memory for their transfers.
//!
//! Invariant (P10): no request waits long for memory that a slow peer holds. While a request waits, this node
//! disconnects the slow peer that is furthest behind. If the waiting user has used up its share of the memory, only
//! that user's peers are candidates. Otherwise the candidates are the peers of the user with the most slow peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::ids::UserId;
use common::shutdown::Shutdown;
use common::time::{Clock, Instant};
use parking_lot::Mutex;
use prometheus::IntCounter;
use server::fair_queue::{CapacityGuard, FairQueue};

/// A peer that sustains this rate is never evicted, however many requests wait.
const BYTES_PER_SECOND_SAFE: u64 = 256 << 10;
/// How far a peer may fall behind `BYTES_PER_SECOND_SAFE` before it counts as slow.
const DELAY_MAX: Duration = Duration::from_secs(4);
/// How long a request waits before it evicts a slow peer, and between evictions.
const PATIENCE: Duration = Duration::from_secs(1);

/// Guards the last assigned wait id, and the peers keyed by wait id.
type Waits = Arc<Mutex<(u64, BTreeMap<u64, AwaitedPeer>)>>;

/// The peers that this node is waiting for. Each memory budget has its own list.
pub(crate) struct AwaitedPeers {
    peers: Waits,
    clock: Clock,
    /// How long a request waits for its turn.
    wait_max: Duration,
    /// Counts evicted peers.
    ended: IntCounter,
}

struct AwaitedPeer {
    user: UserId,
    since: Instant,
    /// How far the peer was behind the safe rate before this wait.
    delay: Duration,
    connection: Shutdown,
}

/// A wait for one peer. Dropping this value ends the wait.
pub(crate) struct PeerWait {
    peers: Waits,
    number: u64,
    since: Instant,
    delay: Duration,
}

impl AwaitedPeers {
    pub(super) fn new(clock: Clock, wait_max: Duration, ended: IntCounter) -> Self {
        Self { peers: Arc::default(), clock, wait_max, ended }
    }

    /// Starts a wait at time `since` for a peer that transfers data for `user`. The peer is already `delay` behind the
    /// safe rate.
    pub(super) fn begin_wait(&self, user: UserId, since: Instant, delay: Duration, connection: &Shutdown) -> PeerWait {
        let mut peers = self.peers.lock();
        peers.0 += 1;
        let number = peers.0;
        peers.1.insert(number, AwaitedPeer { user, since, delay, connection: connection.clone() });
        PeerWait { peers: Arc::clone(&self.peers), number, since, delay }
    }

    /// Takes `units` from `queue` for `user`. Waits for at most `wait_max`, and evicts slow peers meanwhile.
    pub(super) async fn take(
        &self,
        queue: &FairQueue<UserId>,
        user: UserId,
        units: u64,
    ) -> Option<CapacityGuard<UserId>> {
        let pressing = async {
            loop {
                self.clock.sleep(PATIENCE).await;
                let of = queue.exceeds_share(&user, 0).then_some(user);
                self.evict_slowest(of, self.clock.now());
            }
        };
        let taking = async {
            tokio::select! {
                biased;
                taken = queue.take(user, units) => taken,
                () = pressing => None,
            }
        };
        self.clock.timeout(self.wait_max, taking).await.flatten()
    }

    /// Disconnects the slowest peer, if any is too slow. Considers only the peers of the user `of` if it is given, and
    /// otherwise those of the user with the most slow peers.
    fn evict_slowest(&self, of: Option<UserId>, now: Instant) {
        let mut peers = self.peers.lock();
        let slow = peers.1.iter().filter(|(_, peer)| peer.delay_at(now) >= DELAY_MAX);
        let mut by_user: BTreeMap<UserId, Vec<(Duration, u64)>> = BTreeMap::new();
        for (number, peer) in slow.filter(|(_, peer)| of.is_none_or(|user| peer.user == user)) {
            by_user.entry(peer.user).or_default().push((peer.delay_at(now), *number));
        }
        let most = by_user.into_values().max_by_key(Vec::len);
        let slowest = most.and_then(|peers| peers.into_iter().max());
        if let Some(ended) = slowest.and_then(|(_, number)| peers.1.remove(&number)) {
            ended.connection.trigger();
            self.ended.inc();
            tracing::debug!(user = %ended.user, "evicted a slow transfer to free memory for waiting requests");
        }
    }
}

impl AwaitedPeer {
    fn delay_at(&self, now: Instant) -> Duration {
        self.delay + now.since(self.since)
    }
}

impl PeerWait {
    /// Ends a wait during which `bytes` arrived. Returns how far the peer is now behind the safe rate.
    pub(super) fn end(self, bytes: usize, now: Instant) -> Duration {
        let due = Duration::from_millis(bytes as u64 * 1000 / BYTES_PER_SECOND_SAFE);
        (self.delay + now.since(self.since)).saturating_sub(due)
    }
}

impl Drop for PeerWait {
    fn drop(&mut self) {
        self.peers.lock().1.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANNA: UserId = UserId::new(1);
    const BERT: UserId = UserId::new(2);

    fn at(seconds: u64) -> Instant {
        Instant::new(Duration::from_secs(seconds))
    }

    #[test]
    fn slowest_peer_of_the_heaviest_user_is_evicted() {
        let peers = AwaitedPeers::new(Clock::real(), Duration::ZERO, IntCounter::new("ended", "test").unwrap());
        let ends: Vec<Shutdown> = (0..4).map(|_| Shutdown::new()).collect();
        let wait = |user, since, end: &Shutdown| peers.begin_wait(user, at(since), Duration::ZERO, end);
        let _waits =
            [wait(BERT, 0, &ends[0]), wait(ANNA, 2, &ends[1]), wait(ANNA, 1, &ends[2]), wait(ANNA, 9, &ends[3])];
        let ended = || ends.iter().map(Shutdown::is_triggered).collect::<Vec<_>>();
        peers.evict_slowest(None, at(3));
        assert_eq!(ended(), [false; 4], "no peer is slow enough to be evicted");
        peers.evict_slowest(None, at(10));
        assert_eq!(ended(), [false, false, true, false]);
        peers.evict_slowest(Some(BERT), at(10));
        assert_eq!(ended(), [true, false, true, false]);
        peers.evict_slowest(Some(BERT), at(10));
        assert_eq!(
            ended(),
            [true, false, true, false],
            "Bert has no slow peer left, and other users' peers are not evicted for him"
        );
    }

    #[test]
    fn a_peer_that_trickles_falls_behind_and_a_fast_one_does_not() {
        let peers = AwaitedPeers::new(Clock::real(), Duration::ZERO, IntCounter::new("ended", "test").unwrap());
        let after = |bytes: usize| {
            let mut delay = Duration::ZERO;
            for second in 0..10 {
                let wait = peers.begin_wait(ANNA, at(second), delay, &Shutdown::new());
                delay = wait.end(bytes, at(second + 1));
            }
            delay
        };
        assert!(after(1000) > DELAY_MAX);
        assert_eq!(after(256 << 10), Duration::ZERO);
        assert!(peers.peers.lock().1.is_empty());
    }
}

//! Sends the heartbeats for one member on a stream that stays open. Every linearizable read waits for a heartbeat, and
//! a new stream costs several times as much as a message on an open one.
//!
//! Invariant (P2): a heartbeat is matched only with its own reply. A late reply to an earlier heartbeat would confirm a
//! leadership that may have ended since. So a stream carries another heartbeat only after the previous one was
//! answered.

use std::time::Duration;

use common::time::Instant;
use futures::stream::{self, BoxStream, StreamExt};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::mpsc;

use crate::engine::Types;

/// A stream is replaced after this time, so that heartbeats follow a new connection or address.
const STREAM_AGE_MAX: Duration = Duration::from_secs(10);
/// The shortest interval between heartbeats to a member that the quorum does not need. If the member is needed after
/// all, a read waits at most this much longer.
const SPARE_INTERVAL: Duration = Duration::from_millis(5);

pub(super) type RpcResult<T> = Result<T, RPCError<Types>>;
pub(super) type RequestStream = BoxStream<'static, AppendEntriesRequest<Types>>;
pub(super) type ReplyStream = BoxStream<'static, RpcResult<AppendResult<Types>>>;

#[derive(Default)]
pub(super) struct Heartbeats {
    /// An open stream with no outstanding reply. The lock only makes this type `Sync`, as openraft requires.
    idle: parking_lot::Mutex<Option<OpenStream>>,
    last_sent: Option<Instant>,
}

struct OpenStream {
    requests: mpsc::Sender<AppendEntriesRequest<Types>>,
    replies: ReplyStream,
    opened: Instant,
}

/// Whether `target` is one of the fewest `others` that form a quorum with the leader. `others` lists the other voters,
/// each with whether it is silent.
pub(super) fn is_in_first_quorum(others: &[(u64, bool)], target: u64) -> bool {
    let answering = others.iter().filter(|(_, is_silent)| !is_silent);
    answering.take(others.len().div_ceil(2)).any(|(node, _)| *node == target)
}

impl Heartbeats {
    /// Whether the last heartbeat got a reply.
    pub(super) fn was_answered(&self) -> bool {
        self.idle.lock().is_some()
    }

    /// How long the next heartbeat must wait. Under a series of reads, only the needed members confirm each one.
    pub(super) fn pause(&self, now: Instant, is_needed: impl FnOnce() -> bool) -> Option<Duration> {
        SPARE_INTERVAL.checked_sub(now.since(self.last_sent?)).filter(|_| !is_needed())
    }

    /// Sends `heartbeat` on the idle stream. Calls `open` for a new stream if there is no usable idle stream. Returns
    /// `None` if the member ends the stream without a reply. Dropping the future closes the stream.
    pub(super) async fn send<F: Future<Output = RpcResult<ReplyStream>>>(
        &mut self,
        heartbeat: AppendEntriesRequest<Types>,
        now: Instant,
        open: impl FnOnce(RequestStream) -> F,
    ) -> RpcResult<Option<AppendResult<Types>>> {
        self.last_sent = Some(now);
        if let Some(idle) = self.idle.get_mut().take()
            && now.since(idle.opened) < STREAM_AGE_MAX
            && idle.requests.try_send(heartbeat.clone()).is_ok()
            && let Ok(Some(reply)) = self.receive(idle).await
        {
            return Ok(Some(reply));
        }
        let (requests, mut later) = mpsc::channel(1);
        let later = stream::poll_fn(move |context| later.poll_recv(context));
        let replies = open(stream::iter([heartbeat]).chain(later).boxed()).await?;
        self.receive(OpenStream { requests, replies, opened: now }).await
    }

    async fn receive(&mut self, mut stream: OpenStream) -> RpcResult<Option<AppendResult<Types>>> {
        let reply = stream.replies.next().await.transpose()?;
        // The member closes the stream after any reply other than success.
        if matches!(reply, Some(Ok(_))) {
            *self.idle.get_mut() = Some(stream);
        }
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;

    use super::*;
    use crate::engine::{LogId, Vote, leader};

    /// A fake member that answers each heartbeat with the heartbeat's number after a delay. It closes a stream after
    /// three heartbeats.
    #[derive(Default)]
    struct Member {
        streams: Cell<u32>,
    }

    impl Member {
        async fn beat(&self, heartbeats: &mut Heartbeats, number: u64, after: Duration) -> u64 {
            let heartbeat = AppendEntriesRequest {
                vote: Vote::new_committed(1, 1),
                prev_log_id: Some(LogId::new(leader(1), number)),
                leader_commit: None,
                entries: Vec::new(),
            };
            let open = |requests: RequestStream| async {
                self.streams.set(self.streams.get() + 1);
                let answer = |request: AppendEntriesRequest<Types>| async move {
                    tokio::task::yield_now().await;
                    Ok(Ok(request.prev_log_id))
                };
                Ok(requests.take(3).then(answer).boxed())
            };
            let reply = heartbeats.send(heartbeat, Instant::default() + after, open).await;
            reply.unwrap().unwrap().unwrap().unwrap().index()
        }
    }

    #[tokio::test]
    async fn heartbeats_share_a_stream_until_it_ends_or_is_old() {
        let (member, mut heartbeats) = (Member::default(), Heartbeats::default());
        for (number, streams) in [(1, 1), (2, 1), (3, 1), (4, 2)] {
            assert_eq!(member.beat(&mut heartbeats, number, Duration::ZERO).await, number);
            assert_eq!(member.streams.get(), streams);
        }
        member.beat(&mut heartbeats, 5, STREAM_AGE_MAX).await;
        assert_eq!(member.streams.get(), 3);
    }

    #[test]
    fn first_quorum_has_the_fewest_voters_that_answer() {
        let quorum = |others: &[_]| (1..=5).filter(|node| is_in_first_quorum(others, *node)).collect::<Vec<_>>();
        assert_eq!(quorum(&[(2, false)]), [2]);
        assert_eq!(quorum(&[(2, false), (3, false)]), [2]);
        assert_eq!(quorum(&[(2, true), (3, false)]), [3]);
        assert_eq!(quorum(&[(1, false), (2, true), (4, false), (5, false)]), [1, 4]);
    }

    #[tokio::test]
    async fn only_frequent_heartbeats_to_a_spare_member_wait() {
        let (mut heartbeats, at) = (Heartbeats::default(), |after| Instant::default() + after);
        assert_eq!(heartbeats.pause(at(Duration::ZERO), || false), None);
        Member::default().beat(&mut heartbeats, 1, Duration::ZERO).await;
        assert_eq!(heartbeats.pause(at(SPARE_INTERVAL / 5), || false), Some(SPARE_INTERVAL / 5 * 4));
        assert_eq!(heartbeats.pause(at(SPARE_INTERVAL / 5), || true), None);
        assert_eq!(heartbeats.pause(at(SPARE_INTERVAL * 2), || false), None);
    }

    #[tokio::test]
    async fn a_late_reply_confirms_no_later_heartbeat() {
        let (member, mut heartbeats) = (Member::default(), Heartbeats::default());
        member.beat(&mut heartbeats, 1, Duration::ZERO).await;
        assert_eq!(member.beat(&mut heartbeats, 2, Duration::ZERO).now_or_never(), None, "heartbeat 2 times out");
        assert_eq!(member.beat(&mut heartbeats, 3, Duration::ZERO).await, 3);
    }
}

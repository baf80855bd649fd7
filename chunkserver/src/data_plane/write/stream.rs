//! A large put: sends the blocks to the local store and to the delegate at the same time, as they arrive.

use common::fail;
use common::time::Instant;
use common::units::BLOCK_BYTES;
use proto::bulk::activity::Activity;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::{Failure, PutEnd};
use proto::bulk::put::Put;
use proto::bulk::receipt::Receipt;
use tokio::sync::mpsc;

use super::admitted_put::AdmittedPut;
use super::blocks::{Blocks, Part};
use super::local_replica::LocalReplica;
use super::{PutError, await_delegate, receipt, with_finish_timeout};
use crate::data_plane::server::{DataPlane, RequestProgress, failure};

/// Stores and forwards the blocks from `parts`. Returns when every replica is durable.
pub(super) async fn run(
    plane: &DataPlane,
    admitted: &AdmittedPut,
    mut parts: mpsc::Receiver<Part>,
    motion: &RequestProgress,
) -> Result<Receipt, PutError> {
    let of_delegate = |error| failure::from_delegate_error(plane.me(), error);
    let connecting = async {
        match &admitted.delegate {
            Some(target) => plane.peers().connection(target).await.map(Some).map_err(of_delegate),
            None => Ok(None),
        }
    };
    let beginning = with_finish_timeout(plane, plane.me(), LocalReplica::begin(plane, admitted));
    let (local, connection) = tokio::join!(beginning, connecting);
    let (local, mut connection) = (local?, connection?);
    let activity = connection.as_ref().map(|connection| connection.activity().clone());
    let forward = match connection.as_mut() {
        Some(connection) => Some(connection.put(&admitted.delegate_request()).map_err(of_delegate)?),
        None => None,
    };
    let mut stream = Stream { plane, admitted, local, forward, motion, begun: plane.clock().now(), length: 0 };
    let work = Box::pin(async {
        match stream.receive(&mut parts).await {
            Ok(end) => Ok(stream.finish(end, activity.as_ref()).await?),
            Err(ended) => {
                if let Some(forward) = stream.forward.take() {
                    // The delegate abandons the attempt. If this message is lost, the closed connection has the same
                    // effect.
                    let _ = forward.abort().await;
                }
                Err(ended)
            }
        }
    });
    match &activity {
        Some(activity) => {
            let period = plane.settings().progress_period.get();
            motion.relay_progress(activity, plane.clock(), period, work).await
        }
        None => work.await,
    }
}

struct Stream<'a> {
    plane: &'a DataPlane,
    admitted: &'a AdmittedPut,
    local: LocalReplica,
    forward: Option<Put<'a>>,
    motion: &'a RequestProgress,
    begun: Instant,
    length: u64,
}

impl Stream<'_> {
    async fn receive(&mut self, parts: &mut mpsc::Receiver<Part>) -> Result<PutEnd, PutError> {
        loop {
            match self.next(parts).await? {
                Some(Part::Blocks(blocks)) => self.store_and_forward(blocks).await?,
                Some(Part::End(end)) if end.length == self.length && self.length > 0 => return Ok(end),
                Some(Part::End(_)) => {
                    return Err(
                        failure::malformed(self.plane.me(), "the stated length differs from the bytes sent").into()
                    );
                }
                None => return Err(PutError::Abandoned),
            }
        }
    }

    /// Returns the next part. Fails if the put is below the minimum rate.
    async fn next(&mut self, parts: &mut mpsc::Receiver<Part>) -> Result<Option<Part>, Failure> {
        let clock = self.plane.clock();
        let allowed = self.plane.settings().transfer_timeout(self.length + DATA_BYTES_MAX as u64);
        let left = allowed.saturating_sub(clock.now().since(self.begun));
        let next = clock.timeout(left, parts.recv()).await;
        next.ok_or_else(|| failure::too_slow(self.plane.me(), "the chunk arrives too slowly"))
    }

    async fn store_and_forward(&mut self, blocks: Blocks) -> Result<(), Failure> {
        let me = self.plane.me();
        // Only the last frame may be short. The store keeps buffers until they hold enough data for a write, so a
        // series of short frames would use up all of the put's buffers.
        let follows = u64::from(blocks.first_block) * BLOCK_BYTES as u64 == self.length
            && self.length.is_multiple_of(DATA_BYTES_MAX as u64);
        if !follows {
            return Err(failure::malformed(me, "the blocks do not continue the previous frame"));
        }
        let length = self.length + blocks.data.len() as u64;
        if length > self.admitted.grant.length_max {
            return Err(failure::grant_exceeded(me));
        }
        let forwarding = async {
            if let Some(forward) = self.forward.as_mut() {
                forward.send(&blocks.data, &blocks.checksums).await?;
                self.plane.counters().forwarded_bytes.inc_by(blocks.data.len() as u64);
            }
            Ok(())
        };
        // Await both operations. Cancelling the forwarding in the middle of a frame would make the connection to the
        // delegate unusable.
        let keeping = with_finish_timeout(self.plane, me, self.local.append(self.plane, &blocks));
        let (kept, forwarded) = tokio::join!(keeping, forwarding);
        kept?;
        forwarded.map_err(|error| failure::from_delegate_error(me, error))?;
        if self.length == 0 {
            fail::point(self.admitted.role.midway_fail_point());
        }
        self.length = length;
        self.motion.record_step();
        Ok(())
    }

    async fn finish(self, end: PutEnd, activity: Option<&Activity>) -> Result<Receipt, Failure> {
        let Stream { plane, admitted, local, forward, .. } = self;
        let confirming = async {
            let Some(forward) = forward else {
                return Ok(None);
            };
            forward.finish(end.digest).await.map(Some).map_err(|error| failure::from_delegate_error(plane.me(), error))
        };
        let (stored, confirmed) = tokio::join!(
            with_finish_timeout(plane, plane.me(), local.finish(plane, admitted, end)),
            await_delegate(plane, admitted.replica_node(plane), || activity.map_or(0, Activity::read), confirming)
        );
        receipt::build(plane, admitted, end, &stored?, confirmed?.as_ref())
    }
}

//! A small put. The whole chunk has arrived, so both replicas are written concurrently. The delegate's replica is sent
//! through a pipeline that all small puts to that node share. If the delegate has no memory left for this user, the put
//! waits on a separate connection, where it delays no other put.

use common::fail;
use parking_lot::Mutex;
use proto::bulk::activity::Activity;
use proto::bulk::dial::Target;
use proto::bulk::error::Error;
use proto::bulk::message::{Failure, PutBegin, PutEnd};
use proto::bulk::pipeline::SmallPut;
use proto::bulk::receipt::Receipt;
use proto::error::ErrorCode;

use super::admitted_put::AdmittedPut;
use super::blocks::Blocks;
use super::local_replica::LocalReplica;
use super::{await_delegate, receipt, with_finish_timeout};
use crate::data_plane::server::failure;
use crate::data_plane::server::{DataPlane, RequestProgress};

/// Stores and forwards `blocks`, which hold the whole chunk. Returns when every replica is durable.
pub(super) async fn run(
    plane: &DataPlane,
    admitted: &AdmittedPut,
    blocks: Blocks,
    end: PutEnd,
    motion: &RequestProgress,
) -> Result<Receipt, Failure> {
    let storing = async {
        let mut local = LocalReplica::begin(plane, admitted).await?;
        local.append(plane, &blocks).await?;
        fail::point(admitted.role.midway_fail_point());
        local.finish(plane, admitted, end).await
    };
    let activity = Mutex::new(Activity::default());
    let forwarding = forward(plane, admitted, &blocks, end, motion, &activity);
    let (stored, confirmed) = tokio::join!(
        with_finish_timeout(plane, plane.me(), storing),
        await_delegate(plane, admitted.replica_node(plane), || activity.lock().read(), forwarding)
    );
    receipt::build(plane, admitted, end, &stored?, confirmed?.as_ref())
}

/// `activity` is that of the pipeline while the put is in it.
async fn forward(
    plane: &DataPlane,
    admitted: &AdmittedPut,
    blocks: &Blocks,
    end: PutEnd,
    motion: &RequestProgress,
    activity: &Mutex<Activity>,
) -> Result<Option<Receipt>, Failure> {
    let Some(target) = &admitted.delegate else {
        return Ok(None);
    };
    let put = SmallPut {
        begin: admitted.delegate_request(),
        data: blocks.data.clone(),
        checksums: blocks.checksums.clone(),
        digest: end.digest,
    };
    plane.counters().forwarded_bytes.inc_by(end.length);
    let confirming = async {
        let pipeline = plane.peers().pipeline(target).await?;
        *activity.lock() = pipeline.activity().clone();
        let period = plane.settings().progress_period.get();
        motion.relay_progress(pipeline.activity(), plane.clock(), period, pipeline.put(put.clone())).await
    };
    let receipt = match confirming.await {
        Err(Error::Failed(failure)) if failure.code == ErrorCode::WritesBusy => {
            *activity.lock() = Activity::default();
            let _queued = motion.mark_queued();
            let _permit = plane.acquire_dedicated_slot().await;
            forward_dedicated(plane, target, &put).await
        }
        receipt => receipt,
    };
    receipt.map(Some).map_err(|error| failure::from_delegate_error(plane.me(), error))
}

/// Sends the put as if it were large. The delegate then queues the put until the user gets memory, instead of refusing
/// it.
async fn forward_dedicated(plane: &DataPlane, target: &Target, put: &SmallPut) -> Result<Receipt, Error> {
    let mut connection = plane.peers().connection(target).await?;
    let mut sending = connection.put(&PutBegin { length_hint: None, ..put.begin.clone() })?;
    sending.send(&put.data, &put.checksums).await?;
    sending.finish(put.digest).await
}

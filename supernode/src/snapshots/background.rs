//! Applies schedules, continues restores and removes deleted snapshots. Buckets take turns, one step at a time.

use std::sync::Arc;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use server::background::Step;

use super::read::buckets_with_work;
use crate::context::Context;

/// After this many steps, the loop looks for other buckets with work.
const STEPS_PER_TURN: u32 = 20;

pub(crate) async fn maintain(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let (now, wall_millis) = (context.now(), context.clock.wall().as_millis());
    for bucket in context.scan_local(move |tables| Ok(buckets_with_work(tables, now, wall_millis)?)).await? {
        let mut more = false;
        for _ in 0..STEPS_PER_TURN {
            let command = Command::MaintainSnapshots(log::MaintainSnapshots {
                bucket_id: bucket.get(),
                wall_millis: context.clock.wall().as_millis(),
                trash_keep_millis: context.config.timings.trash_keep.as_millis(),
            });
            more = matches!(context.propose_in(epoch, command).await?, Reply::Worked(log::Worked { more: true, .. }));
            if !more {
                break;
            }
        }
        context.trash_due.notify_one();
        if more {
            context.snapshots_due.notify_one();
        }
    }
    Ok(Step::Idle)
}

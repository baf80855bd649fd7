//! `Watch`: a long poll that holds only its own slot while it waits (P10).
//!
//! Invariant (P9): a hidden change does not end the wait.

use std::time::Duration;

use proto::changes::v1::{WatchReply, WatchRequest};
use proto::error::RpcError;
use rusqlite::Connection;

use super::read::{Progress, Reader};
use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::model::changes::feed::{self, Feed};

const WAIT_MAX: Duration = Duration::from_secs(20);
const CHECK_PERIOD_MIN: Duration = Duration::from_millis(25);
/// Lengthens the period, so that all watchers together make at most 1,000 checks per second.
const CHECK_PERIOD_PER_WATCHER: Duration = Duration::from_millis(1);

pub(crate) async fn watch(call: Call, request: WatchRequest) -> Result<WatchReply, RpcError> {
    let context = &call.context;
    let begun = context.clock.now();
    let session = LoginSession::authenticate(&call).await?;
    let mut reader = Reader::new(&request, context.random.clone())?;
    let time_max = WAIT_MAX.min(context.config.limits.request_time_max.get() / 2);
    let wait_millis = if request.cursor.is_empty() { 0 } else { request.wait_millis };
    let wait = time_max.min(Duration::from_millis(wait_millis.into()));
    loop {
        let step = move |tables: &Connection| Ok((reader.advance(tables, session.caller(tables)?)?, reader));
        let (progress, advanced) = call.scan(step).await?;
        reader = advanced;
        let elapsed = context.clock.now().since(begun);
        match &progress {
            Progress::Behind if elapsed < time_max => {}
            Progress::CaughtUp(feed) if !reader.has_events() && elapsed < wait => {
                context.clock.timeout(wait - elapsed, wait_for_change(context, feed)).await.transpose()?;
            }
            Progress::Full | Progress::Behind | Progress::CaughtUp(_) => return Ok(reader.finish(&progress)),
        }
    }
}

/// Watchers check the feed themselves, so that writes do no work for them. Also returns if this supernode is cut off.
async fn wait_for_change(context: &Context, known: &Feed) -> Result<(), RpcError> {
    let bucket = known.bucket;
    let mut checked = None;
    loop {
        let watchers = u32::try_from(context.watches.usage().used).unwrap_or(u32::MAX);
        context.clock.sleep(CHECK_PERIOD_MIN + CHECK_PERIOD_PER_WATCHER * watchers).await;
        if !context.group.sees_quorum() {
            return Ok(());
        }
        let revision = context.group.revision();
        if checked.replace(revision) != Some(revision) {
            let current = context.read_local(move |tables| Ok(feed::of_bucket(tables, bucket)?)).await?;
            if current.is_none_or(|current| current.head != known.head) {
                return Ok(());
            }
        }
    }
}

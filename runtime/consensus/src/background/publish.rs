//! Publishes the member's status to its watchers, and marks the member as failed if Raft stops unexpectedly.

use std::sync::Arc;
use std::time::Duration;

use common::shutdown::Shutdown;
use common::time::Clock;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::membership::member_view::MemberView;
use crate::status::GroupStatus;

/// Polling period for changes that no event signals, such as a quorum that has been silent for several seconds.
const PERIOD: Duration = Duration::from_millis(500);

pub(crate) async fn run(
    member_view: Arc<MemberView>,
    mut roles: watch::Receiver<()>,
    status: watch::Sender<GroupStatus>,
    clock: Clock,
    ending: Shutdown,
) {
    let mut members = member_view.state.members.subscribe();
    let mut leading = member_view.timekeeper.watch();
    let mut fatal_told = false;
    loop {
        let now = member_view.status();
        let is_below_floor = now.level < member_view.state.floor;
        status.send_if_modified(|current| {
            let changed = *current != now;
            if changed {
                *current = now;
            }
            changed
        });
        tokio::select! {
            changed = roles.changed() => {
                if changed.is_err() {
                    if !ending.is_triggered() {
                        member_view.health.fail(stop_reason(&member_view));
                    }
                    status.send_replace(member_view.status());
                    return;
                }
            }
            // The senders of both channels live as long as `member_view`.
            _ = members.changed() => {}
            _ = leading.changed() => {}
            () = member_view.state.wait_for_floor(), if is_below_floor => {}
            () = member_view.health.failed(), if !fatal_told => fatal_told = true,
            () = clock.tick(PERIOD) => {}
        }
    }
}

/// The reason why Raft stopped. Without a shutdown, it stops only after a fatal error.
fn stop_reason(member_view: &MemberView) -> String {
    match &member_view.raft.metrics().borrow_watched().running_state {
        Err(fatal) => format!("Raft stopped: {fatal}"),
        Ok(()) => "Raft stopped for an unknown reason".to_owned(),
    }
}

//! Signals changes of this member's role, vote, leader and membership.
//!
//! Raft's server metrics also hold the time of the leader's last message, so on a follower they change with every
//! append. This loop filters them once, for all other loops and for the watchers of the status.

use common::task;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::raft::Raft;

/// Starts the loop. The channel closes when Raft has stopped.
pub(crate) fn watch_changes(raft: &Raft) -> watch::Receiver<()> {
    let (changes, watcher) = watch::channel(());
    let mut metrics = raft.server_metrics();
    task::spawn(async move {
        let mut last = None;
        loop {
            let mut current = metrics.borrow_watched().clone();
            current.last_leader_contact = None;
            if last.as_ref() != Some(&current) {
                last = Some(current);
                changes.send_replace(());
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    });
    watcher
}

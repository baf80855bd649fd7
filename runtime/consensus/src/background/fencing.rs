//! Stops a running member whose group was rebuilt without it, for example during a partition.
//!
//! A rebuild starts a later *timeline* (history of the group). To detect a rebuild, a leader with a quorum requests the
//! timeline of every member that is not up to date. If the leader finds a later timeline and stops, its followers lose
//! their quorum, and each of them then requests the timelines of all members.
//!
//! The same replies tell a member that it has diverged (`member/quarantine.rs`).

use std::sync::Arc;
use std::time::Duration;

use crate::history::records;
use crate::member::{fence, quarantine};
use crate::membership::member_view::MemberView;
use crate::settings::Settings;
use crate::status::Condition;
use crate::transport::Peers;

const PERIOD: Duration = Duration::from_secs(2);
/// The time that the other members usually need to apply a record that this member has applied.
const RECORD_SPREAD: Duration = Duration::from_millis(100);

pub(crate) async fn run(settings: Settings, view: Arc<MemberView>, peers: Arc<Peers>) {
    let mut divergences = view.state.divergences.subscribe();
    loop {
        tokio::select! {
            biased;
            Ok(()) = divergences.changed() => settings.clock.sleep(RECORD_SPREAD).await,
            () = settings.clock.tick(PERIOD) => {}
        }
        let is_accused = records::excluding(&divergences.borrow(), peers.identity.node.get()).is_some();
        let members = view.state.members.borrow().clone();
        let addresses = if view.sees_quorum() && !is_accused {
            let absent = view.reachability().into_iter().filter(|(_, reach)| reach.condition != Condition::UpToDate);
            absent.filter_map(|(node, _)| peers.recorded_address(node.get())).collect()
        } else {
            fence::addresses(&settings, &members)
        };
        let found = fence::describe_all(&settings, peers.seed(), addresses, PERIOD).await;
        let latest = fence::latest_timeline(&found, peers.identity.cluster.bytes(), &members);
        if latest > peers.identity.timeline {
            return fence::stop(&settings, &view.health, latest);
        }
        quarantine::enter_if_recorded(&settings, &view, &peers, &found);
    }
}

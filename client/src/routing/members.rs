//! Keeps a long-lived client's list of supernodes current, so that it outlives the supernodes that it started with.

use std::sync::{Arc, Weak};
use std::time::Duration;

use common::task;
use common::time::Clock;
use common::tls::Role;
use proto::names::v1::HelloReply;

use super::Router;
use super::home::MembersListener;

const PERIOD: Duration = Duration::from_secs(5);
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

impl Router {
    /// Repeats `Hello` in the background until the router is dropped.
    pub(crate) fn follow_members(self: &Arc<Self>) {
        task::spawn(follow(Arc::downgrade(self), self.settings.seams.clock.clone()));
    }

    pub(crate) fn set_members_listener(&self, listener: MembersListener) {
        *self.entry.listener.lock() = Some(listener);
    }

    pub(super) fn learn_members(&self, reply: &HelloReply) {
        self.supernodes().learn(&reply.supernodes);
        let current = Vec::from_iter(reply.supernodes.iter().map(|member| member.control.clone()));
        let earlier = std::mem::replace(&mut *self.entry.supernodes.lock(), current.clone());
        let listener = self.entry.listener.lock().clone();
        if let Some(listener) = listener.filter(|_| current.iter().any(|address| !earlier.contains(address))) {
            listener(self.supernodes().order(true));
        }
    }
}

/// Asks single servers, so that a failure here does not shorten the deadline of the caller's next call.
async fn follow(router: Weak<Router>, clock: Clock) {
    loop {
        clock.sleep(PERIOD).await;
        let Some(router) = router.upgrade() else { return };
        for address in router.supernodes().order(true) {
            let reply = router.ask_server(Role::Supernode, &address, ANSWER_WAIT_MAX, router.hello_request()).await;
            // A supernode without a leader may have an old list.
            if let Some(reply) = reply.filter(|reply| reply.supernodes.iter().any(|member| member.leader)) {
                router.learn_members(&reply);
                router.learn_location(&reply);
                break;
            }
        }
    }
}

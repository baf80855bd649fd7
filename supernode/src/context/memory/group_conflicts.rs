//! Records recent evidence that a group was founded twice. For example, a cluster or supernode belongs to another names
//! group, or a second cluster uses a name that is already registered. This is soft state of one supernode, and `status`
//! shows it.
//!
//! A names group is *fenced* if it has no cluster and is called by a cluster that belongs to another group. A fenced
//! supernode sends clients to their next address instead of showing them an empty installation. The supernode does not
//! exit, because it may belong to a new installation that an old cluster still calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::time::{Clock, Instant};
use parking_lot::Mutex;
use proto::error::RpcError;
use tokio::sync::Notify;

/// How long a conflict counts after it was last seen. Clusters repeat their calls every few seconds.
const LIFETIME: Duration = Duration::from_secs(15);
const CONFLICTS_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct GroupConflicts {
    clock: Clock,
    /// Guards the description of each conflict, with the time when it was last seen.
    seen: Mutex<BTreeMap<String, Instant>>,
    /// Guards the error that a fenced supernode returns to clients, and the time of the last evidence.
    fence: Mutex<Option<(RpcError, Instant)>>,
    /// Notified when a caller claims that these supernodes were replaced.
    pub(crate) replacement_claimed: Arc<Notify>,
}

impl GroupConflicts {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, seen: Mutex::default(), fence: Mutex::default(), replacement_claimed: Arc::default() }
    }

    /// Records a conflict, and logs it if it is new.
    pub(crate) fn record(&self, text: &str) {
        let now = self.clock.now();
        let mut seen = self.seen.lock();
        seen.retain(|_, at| now.since(*at) < LIFETIME);
        let has_room = seen.len() < CONFLICTS_MAX || seen.contains_key(text);
        if has_room && seen.insert(text.to_owned(), now).is_none() {
            tracing::error!(conflict = text, "a group was founded twice, or belongs to another installation");
        }
    }

    pub(crate) fn current(&self) -> Vec<String> {
        let now = self.clock.now();
        let seen = self.seen.lock();
        seen.iter().filter(|(_, at)| now.since(**at) < LIFETIME).map(|(text, _)| text.clone()).collect()
    }

    /// Answers clients with `refusal` from now on, or serves them again if it is `None`.
    pub(crate) fn set_fence(&self, refusal: Option<RpcError>) {
        *self.fence.lock() = refusal.map(|refusal| (refusal, self.clock.now()));
    }

    /// Errors: `Retry` while this supernode is fenced.
    pub(crate) fn check_fence(&self) -> Result<(), RpcError> {
        match &*self.fence.lock() {
            Some((refusal, at)) if self.clock.now().since(*at) < LIFETIME => Err(refusal.clone()),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use common::time::ManualTime;

    use super::*;

    #[test]
    fn conflicts_and_the_fence_expire_unless_renewed() {
        let time = ManualTime::default();
        let conflicts = GroupConflicts::new(time.clock());
        (0..2 * CONFLICTS_MAX).for_each(|number| conflicts.record(&number.to_string()));
        conflicts.set_fence(Some(RpcError::not_leader(None)));
        assert_eq!((conflicts.current().len(), conflicts.check_fence().is_err()), (CONFLICTS_MAX, true));
        time.advance(LIFETIME / 2);
        conflicts.record("0");
        time.advance(LIFETIME / 2);
        assert_eq!(conflicts.current(), ["0"]);
        assert_eq!(conflicts.check_fence(), Ok(()));
    }
}

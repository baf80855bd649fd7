//! Limits the event streams of change feeds.
//!
//! Invariant (P10): streams, which never end by themselves, take at most half of the connections, and one user takes at
//! most 75 % of the streams.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::UserId;
use parking_lot::Mutex;

use crate::config::Limits;
use crate::problem::Problem;

/// The number of streams of each user who has any.
#[derive(Clone, Default)]
pub(crate) struct StreamSlots(Arc<Mutex<BTreeMap<UserId, u32>>>);

pub(crate) struct StreamSlot {
    slots: StreamSlots,
    user: UserId,
}

impl StreamSlots {
    pub(crate) fn admit(&self, user: UserId, limits: &Limits) -> Result<StreamSlot, Problem> {
        let total_max = limits.change_streams_max.min(limits.connections_max / 2);
        let mut counts = self.0.lock();
        if counts.get(&user).is_some_and(|own| *own >= total_max * 3 / 4) {
            return Err(Problem::busy("this user has too many change streams at the gateway"));
        }
        if counts.values().sum::<u32>() >= total_max {
            return Err(Problem::busy("the gateway has too many change streams"));
        }
        *counts.entry(user).or_default() += 1;
        Ok(StreamSlot { slots: self.clone(), user })
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        let mut counts = self.slots.0.lock();
        if let Some(own) = counts.remove(&self.user).filter(|own| *own > 1) {
            counts.insert(self.user, own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_streams_and_connections_for_others() {
        let slots = StreamSlots::default();
        let few_streams = Limits { change_streams_max: 4, ..Limits::default() };
        let few_connections = Limits { connections_max: 8, ..Limits::default() };
        for limits in [few_streams, few_connections] {
            let held = [1, 1, 1, 1, 2, 3].map(|user| slots.admit(UserId::new(user), &limits));
            assert_eq!(held.each_ref().map(Result::is_ok), [true, true, true, false, true, false]);
        }
        assert!(slots.0.lock().is_empty());
    }
}

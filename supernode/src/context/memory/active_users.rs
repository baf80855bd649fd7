//! Detects whether several users are active at this supernode. If so, each gets a smaller share of the log's queue,
//! which limits the delay that one user causes for the commands and reads of others (P10).

use std::time::Duration;

use common::ids::UserId;
use common::time::Instant;
use parking_lot::Mutex;

/// How long a user counts as active after a request. Longer than the gap between the requests of one operation, and
/// shorter than the gap between two status polls.
const ACTIVE_FOR: Duration = Duration::from_millis(250);

/// The last request times of the two most recently active users, most recent first.
#[derive(Debug, Default)]
pub(crate) struct ActiveUsers(Mutex<[Option<(UserId, Instant)>; 2]>);

impl ActiveUsers {
    /// Records a request of `user`, and returns whether another user is active.
    pub(crate) fn record(&self, user: UserId, now: Instant) -> bool {
        let mut last = self.0.lock();
        let other = last.iter().flatten().copied().find(|(earlier, _)| *earlier != user);
        *last = [Some((user, now)), other];
        other.is_some_and(|(_, at)| now.since(at) < ACTIVE_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_user_does_not_hide_the_activity_of_another() {
        let users = ActiveUsers::default();
        let record = |user, millis| users.record(UserId::new(user), Instant::default() + Duration::from_millis(millis));
        assert!(!record(1, 0) && !record(1, 10));
        assert!(record(2, 20));
        assert!((21..270).all(|millis| record(1, millis)));
        assert!(!record(1, 270));
    }
}

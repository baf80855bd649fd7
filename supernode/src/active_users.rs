//! Tells whether several users are active at this supernode. Then each gets a smaller share of the log's queue, in which the commands
//! and reads of the others wait (P10).

use std::time::Duration;

use common::ids::UserId;
use common::time::Instant;
use parking_lot::Mutex;

/// A user is active for this long after a request: between the requests of one operation, and not between two polls of a status.
const ACTIVE_FOR: Duration = Duration::from_millis(250);

/// Guards the last requests of the two users who were active last, the latest first.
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
    fn no_number_of_requests_hides_another_user() {
        let users = ActiveUsers::default();
        let record = |user, millis| users.record(UserId::new(user), Instant::default() + Duration::from_millis(millis));
        assert!(!record(1, 0) && !record(1, 10));
        assert!(record(2, 20));
        assert!((21..270).all(|millis| record(1, millis)));
        assert!(!record(1, 270));
    }
}

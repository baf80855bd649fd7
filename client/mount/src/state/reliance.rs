//! The locks on which a change relies.
//!
//! A lock often guards other files than its own, and other processes than its holder change them, as in
//! `flock LOCK COMMAND`. A change therefore relies on all locks of its program's session. The change carries their
//! epoch, and the supernodes refuse it if the mount has lost a lock since then (P7).

use std::sync::Arc;

use parking_lot::Mutex;

/// The epoch of a change whose lock is known to be lost. The supernodes never have it.
pub(crate) const LOST_EPOCH: u64 = u64::MAX;
/// One write records this many locks. The supernodes still check the epoch of all.
pub(crate) const TENURES_PER_WRITE_MAX: usize = 16;

/// The session of a process, as in `getsid`. The default is an unknown session, which may be any.
///
/// All sessions whose leader is outside the mount's PID namespace have the id 0, and so count as one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SessionId(Option<u32>);

impl SessionId {
    pub const fn new(id: u32) -> Self {
        Self(Some(id))
    }

    pub(crate) fn may_be(self, other: Self) -> bool {
        self.0.zip(other.0).is_none_or(|(one, other)| one == other)
    }
}

/// A period in which the supernodes have granted the mount a lock without interruption.
pub(crate) struct Tenure {
    /// The last confirmed `MountDescription.lock_epoch`. It is 0 after an orderly end, and below feature level 22.
    epoch: Mutex<u64>,
}

impl Tenure {
    pub(crate) fn new(epoch: u64) -> Arc<Self> {
        Arc::new(Self { epoch: Mutex::new(epoch) })
    }

    pub(crate) fn epoch(&self) -> u64 {
        *self.epoch.lock()
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.epoch() == LOST_EPOCH
    }

    /// A lost tenure stays lost.
    pub(crate) fn set_epoch(&self, new: u64) {
        let epoch = &mut *self.epoch.lock();
        if *epoch != LOST_EPOCH {
            *epoch = new;
        }
    }
}

/// The tenures under which changes were made.
#[derive(Default)]
pub(crate) struct Reliance(Vec<Arc<Tenure>>);

impl Reliance {
    pub(crate) fn add(&mut self, tenure: &Arc<Tenure>) {
        if !self.contains(tenure) {
            // Only this list has a tenure that has ended.
            self.0.retain(|other| other.epoch() != 0 || Arc::strong_count(other) > 1);
            self.0.push(Arc::clone(tenure));
        }
    }

    pub(crate) fn contains(&self, tenure: &Arc<Tenure>) -> bool {
        self.0.iter().any(|other| Arc::ptr_eq(other, tenure))
    }

    /// The epoch that the changes must carry, or 0 if they need none. Of two different epochs, one has ended.
    pub(crate) fn epoch(&self) -> u64 {
        let epochs = self.0.iter().map(|tenure| tenure.epoch()).filter(|epoch| *epoch != 0);
        epochs.reduce(|one, other| if one == other { one } else { LOST_EPOCH }).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_of_a_leader_in_another_namespace_is_not_every_session() {
        assert!(!SessionId::new(0).may_be(SessionId::new(7)));
        assert!(SessionId::new(0).may_be(SessionId::new(0)));
        assert!(SessionId::default().may_be(SessionId::new(7)));
    }
}

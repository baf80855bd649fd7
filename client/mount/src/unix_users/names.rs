//! The names of the Unix users of a mount, as its machine knows them.
//!
//! Invariants (P10): the table has at most [`UNIX_NAMES_MAX`] users, and one lookup runs at a time. A directory server
//! that hangs therefore takes one thread, and delays each report by [`LOOKUP_WAIT`].

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use common::time::{Clock, Instant};
use common::{accounts, task};
use proto::load::v1::UnixNames;
use proto::load::{UNIX_NAMES_MAX, UnixUser, is_unix_name};
use tokio::task::JoinHandle;

/// The ids that distributions give to people rather than to services.
const REGULAR_IDS: Range<u32> = 1000..60_000;
const LOOKUP_WAIT: Duration = Duration::from_millis(500);
/// An active user is looked up again after this time, in case the name has changed or the lookup has failed.
const NAME_AGE_MAX: Duration = Duration::from_secs(300);

pub(super) struct NameResolver {
    clock: Clock,
    table: NameTable,
    lookup: Option<JoinHandle<BTreeMap<u32, String>>>,
}

impl NameResolver {
    /// Begins with the mount's own user and the regular local users, who may own files without being active.
    pub(super) async fn start(own_uid: u32, clock: Clock) -> Self {
        let mut local = task::spawn_blocking(accounts::list_local).await.unwrap_or_default();
        local.retain(|uid, _| *uid == own_uid || REGULAR_IDS.contains(uid));
        let mut table = NameTable::default();
        for uid in local.keys().take(UNIX_NAMES_MAX) {
            table.users.insert(*uid, CachedName { looked_up: Some(clock.now()), ..CachedName::default() });
        }
        table.set_names(local);
        table.record_use(own_uid, clock.now());
        Self { clock, table, lookup: None }
    }

    /// Records that the users `active` are in use, and waits briefly for the names that are missing.
    pub(super) async fn resolve(&mut self, active: Vec<u32>) {
        let now = self.clock.now();
        for uid in active {
            self.table.record_use(uid, now);
        }
        if self.lookup.is_none() {
            let due = Vec::from_iter(self.table.take_due(now).iter().map(u32::to_string));
            self.lookup = (!due.is_empty()).then(|| task::spawn_blocking(move || accounts::look_up(due)));
        }
        let Some(lookup) = &mut self.lookup else { return };
        let Some(found) = self.clock.timeout(LOOKUP_WAIT, lookup).await else { return };
        self.lookup = None;
        self.table.set_names(found.unwrap_or_default());
    }

    pub(super) fn user(&self, uid: u32) -> UnixUser {
        UnixUser { uid, name: self.table.users.get(&uid).map(|cached| cached.name.clone()).unwrap_or_default() }
    }

    /// Changes with every new name. It is 0 before the first one.
    pub(super) const fn revision(&self) -> u64 {
        self.table.revision
    }

    pub(super) fn to_wire(&self) -> UnixNames {
        let named = self.table.users.keys().map(|uid| self.user(*uid)).filter(|user| !user.name.is_empty());
        UnixNames { revision: self.table.revision, users: named.collect() }
    }
}

#[derive(Default)]
struct NameTable {
    users: BTreeMap<u32, CachedName>,
    revision: u64,
}

#[derive(Default)]
struct CachedName {
    /// Empty if it is unknown.
    name: String,
    used: Option<Instant>,
    /// `None` while a lookup is due.
    looked_up: Option<Instant>,
}

impl NameTable {
    /// Evicts the least recently used user if the table is full.
    fn record_use(&mut self, uid: u32, now: Instant) {
        if self.users.len() >= UNIX_NAMES_MAX && !self.users.contains_key(&uid) {
            let oldest = self.users.iter().min_by_key(|(_, cached)| cached.used).map(|(uid, _)| *uid);
            self.users.retain(|uid, _| Some(*uid) != oldest);
        }
        let cached = self.users.entry(uid).or_default();
        cached.used = Some(now);
        cached.looked_up.take_if(|looked_up| now.since(*looked_up) >= NAME_AGE_MAX);
    }

    fn take_due(&mut self, now: Instant) -> Vec<u32> {
        let mut due = Vec::new();
        for (uid, cached) in self.users.iter_mut().filter(|(_, cached)| cached.looked_up.is_none()) {
            cached.looked_up = Some(now);
            due.push(*uid);
        }
        due
    }

    /// A user who was not found keeps the earlier name, because the directory server may be down.
    fn set_names(&mut self, found: BTreeMap<u32, String>) {
        for (uid, name) in found.into_iter().filter(|(_, name)| is_unix_name(name)) {
            if let Some(cached) = self.users.get_mut(&uid).filter(|cached| cached.name != name) {
                cached.name = name;
                self.revision += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::new(Duration::from_secs(seconds))
    }

    #[test]
    fn user_is_looked_up_again_only_when_active_after_a_while() {
        let mut table = NameTable::default();
        let later = NAME_AGE_MAX.as_secs();
        table.record_use(7, at(0));
        assert_eq!(table.take_due(at(0)), [7]);
        table.record_use(7, at(1));
        assert!(table.take_due(at(later)).is_empty());
        table.record_use(7, at(later));
        assert_eq!(table.take_due(at(later)), [7]);
    }

    #[test]
    fn only_a_new_valid_name_changes_the_revision() {
        let mut table = NameTable::default();
        table.record_use(7, at(0));
        let revisions = ["a/b", "ann", "ann", "anna"].map(|name| {
            table.set_names(BTreeMap::from([(7, name.to_owned()), (8, "unasked".to_owned())]));
            table.revision
        });
        assert_eq!(revisions, [0, 1, 1, 2]);
    }

    #[test]
    fn full_table_keeps_the_recent_users() {
        let mut table = NameTable::default();
        for uid in 1..=1000_u32 {
            table.record_use(0, at(uid.into()));
            table.record_use(uid, at(uid.into()));
        }
        assert_eq!(table.users.len(), UNIX_NAMES_MAX);
        assert_eq!([0, 1, 1000].map(|uid| table.users.contains_key(&uid)), [true, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn lookup_that_hangs_blocks_no_report_and_starts_no_other() {
        let lookup = Some(task::spawn(std::future::pending()));
        let mut names = NameResolver { clock: Clock::real(), table: NameTable::default(), lookup };
        names.resolve(vec![7]).await;
        assert_eq!(names.user(7), UnixUser { uid: 7, name: String::new() });
        assert_eq!(names.table.take_due(at(0)), [7]);
    }
}

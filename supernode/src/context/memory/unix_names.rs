//! The names of the Unix users that mounts have reported to this leader.
//!
//! The reply to each renewal tells a mount the revision that is kept here. So the names return after an eviction or an
//! election, and those of a mount that has ended need no removal.

use std::sync::Arc;

use common::ids::UserId;
use proto::load::UnixUser;
use proto::load::v1::UnixNames;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

const BYTES_MAX: u64 = 16 << 20;
const EXPECTED_MOUNTS: usize = 256;
/// Approximate memory of an entry without its names.
const ENTRY_BYTES: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Key {
    user: UserId,
    mount_id: u64,
}

pub(crate) struct ReportedNames(Cache<Key, Arc<UnixNames>, BySize>);

impl Default for ReportedNames {
    fn default() -> Self {
        Self(Cache::with_weighter(EXPECTED_MOUNTS, BYTES_MAX, BySize))
    }
}

impl ReportedNames {
    pub(crate) fn insert(&self, user: UserId, mount_id: u64, names: UnixNames) {
        self.0.insert(Key { user, mount_id }, Arc::new(names));
    }

    pub(crate) fn get(&self, user: UserId, mount_id: u64) -> Option<Arc<UnixNames>> {
        self.0.get(&Key { user, mount_id })
    }
}

#[derive(Clone)]
struct BySize;

impl Weighter<Key, Arc<UnixNames>> for BySize {
    fn weight(&self, _: &Key, names: &Arc<UnixNames>) -> u64 {
        let bytes: usize = names.users.iter().map(|user| size_of::<UnixUser>() + user.name.len()).sum();
        (ENTRY_BYTES + bytes) as u64
    }
}

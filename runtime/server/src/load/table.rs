//! The load of one period by user, by client and by bucket, in bounded memory.
//!
//! Each of the three has its own map. In one map of whole keys, a user with many buckets or addresses would have only
//! light keys, and be evicted. The total is exact, so evicted load remains as the difference between it and a map.
//!
//! Every key keeps its user and its access key, because they decide who may see it (P9).
//!
//! A fourth map has the calls of Unix users, which mounts report. The servers count the requests that result from
//! those calls, so that map is no part of the total.

use proto::load::v1::{KeyLoad, MeterReading, MountUserLoad};
use proto::load::{Amounts, LoadKey, UnixUser};

use super::heavy_hitters::HeavyHitters;

#[derive(Debug)]
pub struct LoadTable {
    total: Amounts,
    users: HeavyHitters<LoadKey>,
    clients: HeavyHitters<LoadKey>,
    buckets: HeavyHitters<LoadKey>,
    unix_users: HeavyHitters<MountUser>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct MountUser {
    mount: LoadKey,
    user: UnixUser,
}

impl LoadTable {
    /// An empty table whose maps have at most `keys_max` keys each. That number must be at least 4.
    pub fn new(keys_max: usize) -> Self {
        let map = || HeavyHitters::new(keys_max);
        let unix_users = HeavyHitters::new(keys_max);
        Self { total: Amounts::default(), users: map(), clients: map(), buckets: map(), unix_users }
    }

    pub fn add(&mut self, key: LoadKey, amounts: Amounts) {
        self.total += amounts;
        self.users.add(LoadKey { user_id: key.user_id, access_key: key.access_key, ..LoadKey::default() }, amounts);
        self.clients.add(LoadKey { bucket: 0, directory: 0, ..key }, amounts);
        // The mount stays in the key, because it names the bucket of a directory that was deleted since.
        self.buckets.add(LoadKey { address_high: 0, address_low: 0, ..key }, amounts);
    }

    pub fn add_unix_user(&mut self, mount: LoadKey, user: UnixUser, amounts: Amounts) {
        self.unix_users.add(MountUser { mount, user }, amounts);
    }

    /// Adds the amounts of another table, multiplied by `factor`.
    pub fn merge(&mut self, reading: &MeterReading, factor: u64) {
        let merge = |map: &mut HeavyHitters<LoadKey>, loads: &[KeyLoad]| {
            for load in loads {
                map.add(load.key.unwrap_or_default(), load.amounts.unwrap_or_default().times(factor));
            }
        };
        self.total += reading.total.unwrap_or_default().times(factor);
        merge(&mut self.users, &reading.users);
        merge(&mut self.clients, &reading.clients);
        merge(&mut self.buckets, &reading.buckets);
        for load in &reading.unix_users {
            let amounts = load.amounts.unwrap_or_default().times(factor);
            self.add_unix_user(load.mount.unwrap_or_default(), load.user.clone().unwrap_or_default(), amounts);
        }
    }

    pub fn to_reading(&self) -> MeterReading {
        let list = |map: &HeavyHitters<LoadKey>| -> Vec<KeyLoad> {
            map.iter().map(|(key, amounts)| KeyLoad { key: Some(key), amounts: Some(amounts) }).collect()
        };
        let unix_users = self.unix_users.iter().map(|(key, amounts)| MountUserLoad {
            mount: Some(key.mount),
            user: Some(key.user),
            amounts: Some(amounts),
        });
        MeterReading {
            total: Some(self.total),
            users: list(&self.users),
            clients: list(&self.clients),
            buckets: list(&self.buckets),
            unix_users: unix_users.collect(),
        }
    }

    pub(super) fn clear(&mut self) {
        self.total = Amounts::default();
        self.users.clear();
        self.clients.clear();
        self.buckets.clear();
        self.unix_users.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_with_many_addresses_keeps_all_her_load() {
        let mut table = LoadTable::new(16);
        for address_low in 1..=1000 {
            table.add(LoadKey { user_id: 7, address_low, bucket: 3, ..LoadKey::default() }, Amounts::REQUEST);
        }
        let reading = table.to_reading();
        let all = Some(Amounts::REQUEST.times(1000));
        assert_eq!([reading.total, reading.users[0].amounts, reading.buckets[0].amounts], [all; 3]);
        assert!(reading.clients.len() <= 16);
    }
}

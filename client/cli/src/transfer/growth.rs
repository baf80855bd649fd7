//! Lets a dry run fail as the command would, if a quota has no room.
//!
//! Invariant: it fails only if even the net growth does not fit. The command itself can still be refused, because the
//! history may keep a replaced file, and because a file may arrive before another one frees its room.

use std::collections::BTreeMap;

use client::Client;
use client::quotas::PathQuota;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::mounts::v1::QuotaRoom;
use proto::quota_room::{Amount, directory_hint};

use crate::output::failure::Failure;

/// The files that a command brings into one tree, and those that it replaces, moves out or first deletes.
#[derive(Clone, Copy, Debug, Default)]
struct Balance {
    added: Amount,
    freed: Amount,
}

impl Balance {
    const fn net(self) -> Amount {
        self.added.minus(self.freed)
    }
}

/// A directory with a quota.
struct Account {
    quota: PathQuota,
    balance: Balance,
}

impl Account {
    fn check(&self) -> Result<(), Failure> {
        let PathQuota { path, room_bytes, limit_bytes, room_files, limit_files, .. } = &self.quota;
        let Amount { bytes, files } = self.balance.net();
        let refuse = |room: QuotaRoom, needed| {
            let room = QuotaRoom { holder: format!("directory {path}"), ..room };
            Err(Failure::of(ErrorCode::Quota, room.describe(needed)).hint(directory_hint(path)).at(path.as_str()))
        };
        if let Some(left) = room_bytes.filter(|left| bytes > *left) {
            return refuse(QuotaRoom { left, limit: *limit_bytes, ..QuotaRoom::default() }, bytes);
        }
        if let Some(left) = room_files.filter(|left| files > *left) {
            return refuse(QuotaRoom { left, limit: *limit_files, counts_files: true, ..QuotaRoom::default() }, files);
        }
        Ok(())
    }
}

/// The growth of a command's destination, and of directories with quotas.
pub(crate) struct Growth {
    /// The supernodes check the total against all limits at this path. `None` for renames, which enter only some.
    destination: Option<RemotePath>,
    total: Balance,
    accounts: BTreeMap<String, Account>,
}

impl Growth {
    /// For new content at and below `destination`.
    pub(crate) async fn of_writes(client: &Client, destination: &RemotePath) -> Result<Self, Failure> {
        let mut quotas = client.quotas().list_all(destination).await?;
        let prefix = format!("{destination}/");
        quotas.retain(|quota| quota.path.starts_with(&prefix));
        Ok(Self::new(Some(destination.clone()), quotas))
    }

    /// For renames within the bucket of `destination`.
    pub(crate) async fn of_renames(client: &Client, destination: &RemotePath) -> Result<Self, Failure> {
        // The destination itself may not exist yet.
        let bucket = RemotePath::root().join(destination.bucket().unwrap_or_default())?;
        Ok(Self::new(None, client.quotas().list_all(&bucket).await?))
    }

    fn new(destination: Option<RemotePath>, quotas: Vec<PathQuota>) -> Self {
        let open = |quota: PathQuota| (quota.path.clone(), Account { quota, balance: Balance::default() });
        Self { destination, total: Balance::default(), accounts: quotas.into_iter().map(open).collect() }
    }

    /// Whether a quota is checked apart from the limits at the destination.
    pub(crate) fn has_directories(&self) -> bool {
        !self.accounts.is_empty()
    }

    /// Whether a rename of `from` to `to` enters or leaves a directory with a quota.
    pub(crate) fn is_crossed(&self, from: &RemotePath, to: &RemotePath) -> bool {
        let is_limited = |directory: &&str| self.accounts.contains_key(*directory);
        !ancestors(from).filter(is_limited).eq(ancestors(to).filter(is_limited))
    }

    pub(crate) fn add(&mut self, path: &RemotePath, amount: Amount) {
        self.update(path, |balance| balance.added = balance.added.plus(amount));
    }

    pub(crate) fn free(&mut self, path: &RemotePath, amount: Amount) {
        self.update(path, |balance| balance.freed = balance.freed.plus(amount));
    }

    fn update(&mut self, path: &RemotePath, change: impl Fn(&mut Balance)) {
        change(&mut self.total);
        for directory in ancestors(path) {
            if let Some(account) = self.accounts.get_mut(directory) {
                change(&mut account.balance);
            }
        }
    }

    /// Errors: `E_QUOTA`.
    pub(crate) async fn check(&self, client: &Client) -> Result<(), Failure> {
        self.accounts.values().try_for_each(Account::check)?;
        let Some(destination) = &self.destination else { return Ok(()) };
        let Amount { bytes, files } = self.total.net();
        let checked = client.quotas().check_room(destination, bytes, files).await;
        checked.map_err(|error| Failure::from(error).at(destination.as_str()))
    }
}

/// The paths of the directories above `path`, outermost first.
fn ancestors(path: &RemotePath) -> impl Iterator<Item = &str> {
    let path = path.as_str();
    path.match_indices('/').filter_map(move |(slash, _)| path.get(..slash))
}

#[cfg(test)]
mod tests {
    use proto::buckets::v1 as wire;

    use super::*;

    #[test]
    fn rename_counts_only_against_the_quotas_that_it_enters() {
        let quota = |path: &str| {
            let quota = wire::PathQuota { path: path.to_owned(), room_bytes: Some(10), ..Default::default() };
            PathQuota::from(quota)
        };
        let refusal = |from: &str, to: &str, bytes| {
            let mut growth = Growth::new(None, vec![quota("/lab/p"), quota("/lab/p/q")]);
            growth.free(&from.parse().unwrap(), Amount::file(bytes));
            growth.add(&to.parse().unwrap(), Amount::file(bytes));
            growth.accounts.values().try_for_each(Account::check).err().map(|failure| failure.message)
        };
        assert_eq!(refusal("/lab/p/f", "/lab/p/q/f", 10), None);
        assert_eq!(refusal("/lab/p/q/f", "/lab/p/f", 11), None);
        assert_eq!(refusal("/lab/f", "/lab/p2/f", 11), None);
        assert_eq!(
            refusal("/lab/p/f", "/lab/p/q/f", 11).unwrap(),
            "cannot add 11 B: the quota of directory /lab/p/q has room for 10 B"
        );
    }
}

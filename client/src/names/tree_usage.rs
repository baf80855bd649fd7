//! The sizes of the files in a tree, by owner and by age.
//!
//! The supernodes sum one part of the tree for each page, and this module adds up the pages. A file that is moved
//! meanwhile may be missed or counted twice, as in a listing.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use common::path::RemotePath;
use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use super::scan_progress::ScanProgress;
use crate::error::Error;
use crate::handles::Files;

/// The most owners for whom the names of Unix users are fetched, with one request each.
const NAMED_OWNERS_MAX: usize = 20;

/// The current files at or below a path that the caller may list. Each of the two lists covers all of them.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TreeUsage {
    /// Largest first. An owner has no Unix users if all of them are implied, as with a personal mount.
    pub owners: Vec<OwnerUsage>,
    /// All bands, youngest first.
    pub ages: Vec<AgeUsage>,
}

/// The sums of one part of a tree. Each of the two lists covers all files of that part.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct TreeUsagePage {
    /// Largest first. Add up the pages by `user` and `uid`. Then ignore an owner's Unix users if all are `implied`.
    pub owners: Vec<OwnerUsage>,
    /// All bands, youngest first. Add up the pages by `min_days`.
    pub ages: Vec<AgeUsage>,
    /// The `page_token` of the next request. Null on the last page.
    #[schema(required)]
    pub next_page_token: Option<String>,
    /// The share of this page in the scan.
    pub progress: ScanProgress,
}

/// The files of one owner.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
#[non_exhaustive]
pub struct OwnerUsage {
    /// The name of the owner, or `(removed)` for all removed users without an heir.
    pub user: String,
    /// The total size of the files.
    pub bytes: u64,
    /// The number of the files.
    pub files: u64,
    /// The parts of these files that belong to the Unix users of a mount, largest first.
    pub unix_users: Vec<UnixUserUsage>,
}

impl OwnerUsage {
    fn has_explicit_unix_user(&self) -> bool {
        self.unix_users.iter().any(|unix_user| !unix_user.implied)
    }
}

/// The files of one Unix user, among those of an owner.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct UnixUserUsage {
    /// The id of the Unix user.
    pub uid: u32,
    /// The name on the machines that serve the files; null if it is unknown.
    #[schema(required)]
    pub name: Option<String>,
    /// Whether all these files have the id only from their directory, or as the default of a mount.
    pub implied: bool,
    /// The total size of the files.
    pub bytes: u64,
    /// The number of the files.
    pub files: u64,
}

/// The files in one band of ages, by their modification times.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct AgeUsage {
    /// The files are older than this number of days. The first band also has times in the future.
    pub min_days: u32,
    /// The files are at most this number of days old. Null in the last band.
    #[schema(required)]
    pub max_days: Option<u32>,
    /// The total size of the files.
    pub bytes: u64,
    /// The number of the files.
    pub files: u64,
}

impl Files<'_> {
    /// Sums the files at or below `path`. Calls `on_progress` after each page, with the progress of all pages so far.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, and `E_FEATURE_LEVEL` until all supernodes are upgraded.
    pub async fn sum_tree(
        self,
        path: &RemotePath,
        mut on_progress: impl FnMut(ScanProgress),
    ) -> Result<TreeUsage, Error> {
        let mut sums = Sums::default();
        let mut page_token = Some(String::new());
        while let Some(token) = page_token {
            page_token = sums.add_page(self.fetch_sums(path, token).await?);
            on_progress(sums.progress);
        }
        let mut usage = sums.into_usage();
        for owner in usage.owners.iter_mut().filter(|owner| !owner.has_explicit_unix_user()) {
            owner.unix_users.clear();
        }
        self.name_unix_users(&mut usage.owners).await;
        Ok(usage)
    }

    /// One page of [`Files::sum_tree`]. `page_token` is empty for the first page.
    ///
    /// # Errors
    /// The same as for [`Files::sum_tree`].
    pub async fn sum_tree_page(self, path: &RemotePath, page_token: String) -> Result<TreeUsagePage, Error> {
        let mut sums = Sums::default();
        let next_page_token = sums.add_page(self.fetch_sums(path, page_token).await?);
        let progress = sums.progress;
        let TreeUsage { mut owners, ages } = sums.into_usage();
        self.name_unix_users(&mut owners).await;
        Ok(TreeUsagePage { owners, ages, next_page_token, progress })
    }

    async fn name_unix_users(self, owners: &mut [OwnerUsage]) {
        let mut named = 0;
        for owner in owners {
            if named < NAMED_OWNERS_MAX && owner.has_explicit_unix_user() {
                named += 1;
                let mut names = self.0.mounts().unix_names(&owner.user).await;
                for unix_user in &mut owner.unix_users {
                    unix_user.name = names.remove(&unix_user.uid);
                }
            }
        }
    }

    async fn fetch_sums(self, path: &RemotePath, page_token: String) -> Result<wire::SumTreeReply, Error> {
        self.0.read("sum a tree", wire::SumTreeRequest { path: path.to_string(), page_token }).await
    }
}

#[derive(Default)]
struct Sums {
    /// By name. The Unix users are in the order of their ids.
    owners: BTreeMap<String, OwnerUsage>,
    /// By `min_days`.
    ages: BTreeMap<u32, AgeUsage>,
    progress: ScanProgress,
}

impl Sums {
    /// Returns the token of the next page, if there is one.
    fn add_page(&mut self, page: wire::SumTreeReply) -> Option<String> {
        for wire::OwnerSum { owner, unix_uid, files, bytes, is_implied } in page.owners {
            let usage = self.owners.entry(owner).or_default();
            usage.bytes = usage.bytes.saturating_add(bytes);
            usage.files = usage.files.saturating_add(files);
            if let Some(uid) = unix_uid {
                let more = UnixUserUsage { uid, name: None, implied: is_implied, bytes, files };
                add_unix_user(&mut usage.unix_users, more);
            }
        }
        for wire::AgeSum { min_days, max_days, files, bytes } in page.ages {
            let usage = self.ages.entry(min_days).or_insert(AgeUsage { min_days, max_days, bytes: 0, files: 0 });
            usage.bytes = usage.bytes.saturating_add(bytes);
            usage.files = usage.files.saturating_add(files);
        }
        self.progress = self.progress.after_page(page.progress.unwrap_or_default());
        Some(page.next_page_token).filter(|token| !token.is_empty())
    }

    fn into_usage(self) -> TreeUsage {
        let mut owners = Vec::from_iter(self.owners.into_iter().map(|(user, usage)| OwnerUsage { user, ..usage }));
        owners.sort_by_key(|owner| Reverse(owner.bytes));
        for owner in &mut owners {
            owner.unix_users.sort_by_key(|unix_user| Reverse(unix_user.bytes));
        }
        TreeUsage { owners, ages: self.ages.into_values().collect() }
    }
}

/// Keeps `all` in the order of the ids.
fn add_unix_user(all: &mut Vec<UnixUserUsage>, more: UnixUserUsage) {
    let at = all.partition_point(|known| known.uid < more.uid);
    match all.get_mut(at).filter(|known| known.uid == more.uid) {
        Some(known) => {
            known.implied &= more.implied;
            known.bytes = known.bytes.saturating_add(more.bytes);
            known.files = known.files.saturating_add(more.files);
        }
        None => all.insert(at, more),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_add_up_and_an_owner_includes_the_unix_users() {
        let sum = |owner: &str, unix_uid, bytes| wire::OwnerSum {
            owner: owner.to_owned(),
            unix_uid,
            files: 1,
            bytes,
            is_implied: unix_uid == Some(7),
        };
        let page = wire::SumTreeReply {
            owners: vec![sum("ada", None, 4), sum("nas", None, 1), sum("nas", Some(8), 3), sum("nas", Some(7), 2)],
            ages: vec![wire::AgeSum { min_days: 0, max_days: None, files: 4, bytes: 10 }],
            next_page_token: "next".to_owned(),
            progress: Some(wire::ScanProgress { scanned_files: 4, total_files: Some(8) }),
        };
        let mut sums = Sums::default();
        assert_eq!(sums.add_page(page.clone()).as_deref(), Some("next"));
        assert_eq!(sums.add_page(wire::SumTreeReply { next_page_token: String::new(), ..page }), None);
        assert_eq!(sums.progress, ScanProgress { scanned_files: 8, total_files: Some(8) });
        let usage = sums.into_usage();
        let unix_users = vec![
            UnixUserUsage { uid: 8, name: None, implied: false, bytes: 6, files: 2 },
            UnixUserUsage { uid: 7, name: None, implied: true, bytes: 4, files: 2 },
        ];
        assert_eq!(usage.owners[0], OwnerUsage { user: "nas".to_owned(), bytes: 12, files: 6, unix_users });
        assert!(usage.owners[0].has_explicit_unix_user());
        assert_eq!(usage.owners[1].bytes, 8);
        assert_eq!(usage.ages, [AgeUsage { min_days: 0, max_days: None, bytes: 20, files: 8 }]);
    }
}

//! Sums the files of a tree by owner and by age, one bounded part per page.
//!
//! Invariant (P9): the sums cover exactly the files of a recursive listing, because both use the same walk.

use std::collections::BTreeMap;

use common::ids::UserId;
use common::path::RemotePath;
use common::time::WallTime;
use proto::names::v1::{AgeSum, OwnerSum, ScanProgress, SumTreeReply};
use rusqlite::Connection;

use super::estimate::count_files;
use super::owners::OwnerNames;
use crate::core::page;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::files::read::list::{Listing, join, start};
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;
use crate::model::mounts::registration::is_share_link;
use crate::model::names::entry;
use crate::model::names::summary::FileSummary;
use crate::model::names::walk::{Step, WalkedFile};

/// The ages at which the bands begin.
const BAND_DAYS: [u32; 6] = [0, 7, 30, 90, 365, 3 * 365];
const DAY_MILLIS: i64 = 24 * 60 * 60 * 1000;

/// Sums the next part of the tree. The page ends when it has `asked.limit` sums of owners.
/// Errors: as for [`start`], except that the path may be a file.
pub(super) fn sum_tree(
    tables: &Connection,
    caller: Caller,
    asked: &Listing<'_>,
    now: WallTime,
) -> Result<SumTreeReply, ApplyError> {
    let mut sums = Sums::new(now, !is_share_link(tables, caller)?);
    if let Some(file) = file_at(tables, caller, asked.path)? {
        sums.add(&file);
        return Ok(sums.into_reply(tables, None)?);
    }
    let start = start(tables, caller, asked)?;
    let mut walk = asked.walk::<FileSummary>(tables, &start)?;
    while sums.by_writer.len() < asked.limit {
        match walk.step()? {
            Step::File(file) => sums.add(&file),
            Step::Directory(..) => {}
            Step::Unnameable(below) => {
                return Err(Refusal::path_too_long_below(&join(asked.path, &below)).into());
            }
            Step::Paused => break,
            Step::End => return Ok(sums.into_reply(tables, None)?),
        }
    }
    let reply = sums.into_reply(tables, count_files(tables, &start)?)?;
    Ok(SumTreeReply { next_page_token: page::token(walk.position()), ..reply })
}

/// Returns `None` if `path` is a directory.
fn file_at(tables: &Connection, caller: Caller, path: &RemotePath) -> Result<Option<FileSummary>, ApplyError> {
    let Some(file) = entry::stat(tables, caller, path)?.file else { return Ok(None) };
    let view = bucket::resolve(tables, path)?.ok_or_else(|| Refusal::no_path(path))?.view;
    Ok(FileSummary::of_version(tables, view, String::new(), file.version)?)
}

struct Sums {
    now_millis: i64,
    /// False for a share link, which learns no user names (P9).
    shows_owners: bool,
    /// By writer and Unix user. The sums have no `owner` yet.
    by_writer: BTreeMap<(UserId, Option<u32>), OwnerSum>,
    ages: Vec<AgeSum>,
}

impl Sums {
    fn new(now: WallTime, shows_owners: bool) -> Self {
        let band = |min_days: u32| {
            let max_days = BAND_DAYS.into_iter().find(|days| *days > min_days);
            AgeSum { min_days, max_days, files: 0, bytes: 0 }
        };
        let now_millis = now.as_millis().cast_signed();
        Self { now_millis, shows_owners, by_writer: BTreeMap::new(), ages: BAND_DAYS.map(band).to_vec() }
    }

    fn add(&mut self, file: &FileSummary) {
        let age_millis = self.now_millis.saturating_sub(file.mtime_millis);
        let is_within = |days: u32| age_millis <= i64::from(days) * DAY_MILLIS;
        if let Some(band) = self.ages.iter_mut().find(|band| band.max_days.is_none_or(is_within)) {
            band.files += 1;
            band.bytes = band.bytes.saturating_add(file.size_bytes);
        }
        if self.shows_owners {
            let is_implied = file.is_uid_implied;
            let one = OwnerSum { files: 1, bytes: file.size_bytes, is_implied, ..OwnerSum::default() };
            add_to(self.by_writer.entry((file.writer, file.unix_uid)).or_default(), &one);
        }
    }

    /// Merges the writers who have the same owner.
    fn into_reply(self, tables: &Connection, total_files: Option<u64>) -> rusqlite::Result<SumTreeReply> {
        let mut names = OwnerNames::new(tables);
        let mut owners: BTreeMap<(String, Option<u32>), OwnerSum> = BTreeMap::new();
        for ((writer, unix_uid), total) in self.by_writer {
            let owner = names.of_writer(writer)?.to_owned();
            let key = (owner.clone(), unix_uid);
            add_to(owners.entry(key).or_insert(OwnerSum { owner, unix_uid, ..OwnerSum::default() }), &total);
        }
        let scanned_files = self.ages.iter().map(|band| band.files).sum();
        Ok(SumTreeReply {
            owners: owners.into_values().collect(),
            ages: self.ages,
            next_page_token: String::new(),
            progress: Some(ScanProgress { scanned_files, total_files }),
        })
    }
}

const fn add_to(sum: &mut OwnerSum, more: &OwnerSum) {
    sum.is_implied = more.is_implied && (sum.is_implied || sum.files == 0);
    sum.files += more.files;
    sum.bytes = sum.bytes.saturating_add(more.bytes);
}

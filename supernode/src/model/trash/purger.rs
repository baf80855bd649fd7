//! The trash that one writer may purge.
//!
//! Invariant (P6, P9): a write purges only items that its writer could delete herself, and none that is still open.
//! Expired items need no right, because their period has ended them.

use common::ids::BucketId;
use common::path::RemotePath;
use common::time::ClusterTime;
use consensus::level_of_tables;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::node::Content;
use crate::core::permission::Caller;
use crate::core::quota::{self, Quota, Usage};
use crate::core::tense::Tense;
use crate::model::access::rules;
use crate::model::access::user::User;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::usage;
use crate::model::levels;
use crate::model::names::subtree_totals;
use crate::model::safeguard::{self, Target};
use crate::model::trash::trash_item::{self, Item};
use crate::model::trash::{open_items, spare};
use crate::model::upgrade::old_levels;
use crate::model::versions::{edited, version};

/// The number of items that a sum reads first. Each further round reads four times as many.
const FIRST_ROUND_ITEMS: u64 = 4;

/// The part of a bucket in which a writer has the right `delete`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Bucket,
    /// This path, and those below it.
    Below(String),
    Nothing,
}

impl Scope {
    /// The scope around `path`, at which `caller` writes.
    pub(crate) fn of_writer(
        tables: &Connection,
        caller: Caller,
        bucket: &Bucket,
        path: &RemotePath,
    ) -> rusqlite::Result<Self> {
        if caller.controls(bucket.owner) {
            return Ok(Self::Bucket);
        }
        // The trash of a shared path may hold other entries of that name.
        let caller = caller.in_tense(Tense::Timeless);
        let (mut scope, mut next) = (Self::Nothing, Some(path.clone()));
        while let Some(path) = next.filter(|path| !path.is_root())
            && rules::rights(tables, caller, &path)?.contains(Rights::DELETE)
        {
            scope = if path.components().count() == 1 { Self::Bucket } else { Self::Below(path.to_string()) };
            next = path.parent();
        }
        Ok(match scope {
            // The command for such a purge needs the level.
            Self::Below(_) if level_of_tables(tables)? < levels::PURGE_RULES => Self::Nothing,
            scope => scope,
        })
    }

    /// The scope with which a command is applied, if its writer has the one that `find` returns. Below level
    /// `PURGE_RULES`, any write may purge.
    pub(crate) fn in_command(
        tables: &Connection,
        find: impl FnOnce() -> rusqlite::Result<Self>,
    ) -> rusqlite::Result<Self> {
        if level_of_tables(tables)? < levels::PURGE_RULES { Ok(Self::Bucket) } else { find() }
    }

    /// The inverse of [`Scope::path`].
    pub(crate) fn from_path(path: &str) -> Self {
        if path.is_empty() { Self::Bucket } else { Self::Below(path.to_owned()) }
    }

    /// The form in commands and rows, which is empty for a whole bucket.
    pub(crate) fn path(&self) -> Option<&str> {
        match self {
            Self::Bucket => Some(""),
            Self::Below(path) => Some(path),
            Self::Nothing => None,
        }
    }
}

/// A writer's view of the trash of one bucket.
#[derive(Clone, Copy)]
pub(crate) struct Purger<'a> {
    pub(crate) tables: &'a Connection,
    pub(crate) now: ClusterTime,
    pub(crate) bucket: BucketId,
    pub(crate) scope: &'a Scope,
}

/// The write that a quota is computed for.
#[derive(Clone, Copy, Default)]
pub(crate) struct Demand {
    /// The trash outside a whole bucket is counted only as far as this size needs it.
    pub(crate) size_bytes: u64,
    /// The bytes that its upload has reserved, which the usage excludes.
    pub(crate) reserved_bytes: u64,
}

impl Demand {
    /// For telling a writer her room. Reservations do not count, because they may end before she writes. A room of more
    /// than `wanted_bytes` may be understated, unless that is 0.
    pub(crate) const fn of_inquiry(wanted_bytes: u64) -> Self {
        Self { size_bytes: if wanted_bytes == 0 { u64::MAX } else { wanted_bytes }, reserved_bytes: u64::MAX }
    }
}

impl Purger<'_> {
    /// The tighter of the quotas of `bucket` and of its `owner`, without the trash that this writer may purge.
    pub(crate) fn quota(self, bucket: &Bucket, owner: &User, demand: Demand) -> rusqlite::Result<Quota> {
        let details = bucket::details(self.tables, bucket.id)?.unwrap_or_default();
        let mut of_owner = owner.quota(demand.reserved_bytes);
        let mut of_bucket = Quota::new(details.quota_bytes, details.used_bytes, 0);
        let needed = of_owner.excess(demand.size_bytes).max(of_bucket.excess(demand.size_bytes));
        if of_owner.is_limited() && level_of_tables(self.tables)? >= old_levels::TRASH_RULES {
            of_owner = self.deduct(of_owner, quota::Scope::Owner, usage::of_owner_for(self.tables, bucket)?, needed)?;
        }
        if of_bucket.is_limited() && level_of_tables(self.tables)? >= old_levels::TRASH_RULES {
            of_bucket = self.deduct(of_bucket, quota::Scope::Bucket, usage::of_bucket(self.tables, bucket)?, needed)?;
        }
        let quota = of_owner.tighter(of_bucket);
        Ok(if *self.scope == Scope::Bucket { quota } else { quota.without_right_to_purge() })
    }

    /// Deducts from `quota` the trash of `usage` that this writer may purge. May stop counting at `needed`.
    fn deduct(self, quota: Quota, holder: quota::Scope, usage: Usage, needed: u64) -> rusqlite::Result<Quota> {
        let narrowed = self.narrow(usage, needed)?;
        let has_stopped = matches!(self.scope, Scope::Below(_)) && narrowed.purgeable >= needed;
        let uncounted = if has_stopped { usage.purgeable - narrowed.purgeable } else { 0 };
        Ok(quota.with_usage(holder, narrowed).with_uncounted_trash(uncounted))
    }

    /// Lowers the purgeable bytes of `usage` to those that this writer may purge. May stop counting at `needed`.
    pub(crate) fn narrow(self, usage: Usage, needed: u64) -> rusqlite::Result<Usage> {
        let purgeable = match self.scope {
            _ if usage.purgeable == 0 => 0,
            Scope::Bucket => {
                let open: rusqlite::Result<u64> = self.open_items()?.iter().map(|item| self.cost(item)).sum();
                usage.purgeable.saturating_sub(open?)
            }
            Scope::Below(_) | Scope::Nothing => self.sum(needed, |item| self.cost(item))?.min(usage.purgeable),
        };
        Ok(Usage { purgeable, ..usage })
    }

    /// The purgeable bytes that were in the trash at `time`. May stop counting at `needed`.
    pub(crate) fn bytes_trashed_by(self, time: ClusterTime, needed: u64) -> rusqlite::Result<u64> {
        self.sum(needed, |item| if item.trashed <= time { self.cost(item) } else { Ok(0) })
    }

    /// Counts the items that a purge would reach, up to `limit`. Returns 0 below level `SPACE_RULES`.
    pub(super) fn count(self, limit: u64) -> rusqlite::Result<u64> {
        if *self.scope != Scope::Bucket {
            return Ok(self.sum(limit, |_| Ok(1))?.min(limit));
        }
        let open = self.open_items()?.len() as u64;
        Ok(spare::count_purgeable(self.tables, self.bucket, limit + open)?.saturating_sub(open))
    }

    /// Up to `limit` items in the order of a purge, which takes the expired ones before these.
    pub(super) fn next_items(self, limit: u64) -> rusqlite::Result<Vec<Item>> {
        let Some(path) = self.scope.path() else { return Ok(Vec::new()) };
        let open = open_items::of_bucket(self.tables, self.bucket, self.now)?;
        let items = spare::in_order(self.tables, self.bucket, path, limit + open.len() as u64)?;
        Ok(items.into_iter().filter(|item| !open.contains(&item.id)).take(limit as usize).collect())
    }

    /// Adds up the `weight` of the items that a purge would take, until the sum reaches `needed`.
    fn sum(self, needed: u64, weight: impl Fn(&Item) -> rusqlite::Result<u64>) -> rusqlite::Result<u64> {
        let (mut sum, mut limit, mut counted) = (0_u64, FIRST_ROUND_ITEMS, 0);
        while sum < needed {
            let mut items = trash_item::due_in(self.tables, self.bucket, self.now, limit)?;
            if (items.len() as u64) < limit {
                items.extend(self.next_items(limit)?.into_iter().filter(|item| item.due > self.now));
            }
            for item in items.iter().skip(counted) {
                if !safeguard::allows(self.tables, Target::TrashItem(item))? {
                    return Ok(sum);
                }
                sum = sum.saturating_add(weight(item)?);
            }
            if (items.len() as u64) < limit {
                break;
            }
            (counted, limit) = (items.len(), limit * 4);
        }
        Ok(sum)
    }

    /// The open items that the totals of the bucket count as purgeable.
    fn open_items(self) -> rusqlite::Result<Vec<Item>> {
        let mut items = Vec::new();
        for id in open_items::of_bucket(self.tables, self.bucket, self.now)? {
            if let Some(item) = trash_item::by_id(self.tables, id)?.filter(|item| item.due > self.now)
                && spare::frees_space(self.tables, &item)?
            {
                items.push(item);
            }
        }
        Ok(items)
    }

    /// The bytes of the quota that the release of `item` frees.
    fn cost(self, item: &Item) -> rusqlite::Result<u64> {
        match item.content()? {
            _ if !spare::frees_space(self.tables, item)? => Ok(0),
            Content::Version(id) => edited::cost(self.tables, &version::referenced(self.tables, id)?),
            Content::Directory(id) => Ok(subtree_totals::of(self.tables, id)?.bytes),
        }
    }
}

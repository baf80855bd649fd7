//! Purges a bucket's trash when a write to it has exceeded a quota or the limit on entries, or when the disks fill up.
//!
//! The quota check admits a write that fits once the trash is purged. The same command then purges a bounded number of
//! rows, and leaves the rest to `ExpireTrash`. Refusing the write until then would stop programs that delete many small
//! files.
//!
//! Invariants: a write purges only what its [`Purger`] reaches, and nothing if a quota refuses it. Expired items are
//! released before any other item is purged. A deleted directory is purged as a whole, so that a restore never returns
//! an incomplete tree. A purge stops at an item that the safeguard holds, which leaves the quota exceeded by one write.

use common::ids::{BucketId, UserId};
use consensus::level_of_tables;
use proto::audit::v1::Source;
use proto::names_log::v1 as log;
use proto::ticket::Principal;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::core::node::Content;
use crate::core::quota::Quota;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::{add_caller, store};
use crate::model::audit::event::Topic;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::{settings, usage};
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::names::subtree_totals;
use crate::model::safeguard::{self, Target};
use crate::model::trash::purger::{Demand, Purger, Scope};
use crate::model::trash::spare;
use crate::model::trash::trash_item::{self, Item};
use crate::model::trash::work::Work;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version;

const TABLES: AddedAt = AddedAt(old_levels::TRASH_RULES);
const SCOPES: AddedAt = AddedAt(levels::PURGE_RULES);

/// Maximum number of rows that one write purges.
const ROWS_PER_WRITE_MAX: u32 = if cfg!(test) { 8 } else { 100 };

/// The most entries by which a write may exceed their limit.
const EXCESS_ENTRIES_MAX: u64 = 1000;

#[derive(Clone, Copy)]
enum Limit {
    BucketQuota,
    OwnerQuota,
    Entries,
    /// The disks are short of room until the bucket uses no more than this.
    Disks {
        used_bytes_max: u64,
    },
}

raft_server::row! {
    /// A write that may have exceeded a quota.
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Cause in trash_purges {
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) user: UserId = user_id,
        pub(crate) wall_millis: u64,
    }
}

/// The purge for one write.
#[derive(Clone, Copy)]
pub(crate) struct Purge<'a> {
    pub(crate) at: ApplyContext<'a>,
    pub(crate) bucket: &'a Bucket,
    pub(crate) scope: &'a Scope,
    pub(crate) cause: Cause,
}

pub(super) fn resume(at: ApplyContext<'_>, work: &mut Work) -> rusqlite::Result<()> {
    while work.left > 0
        && let Some(cause) = next(at.tables)?
    {
        let query = "SELECT path FROM purge_scopes WHERE bucket_id = ?1";
        let scope = SCOPES.first(at.tables, query, [sql(cause.bucket)])?.map_or(Scope::Bucket, Scope::Below);
        remove(at.tables, cause.bucket)?;
        if let Some(bucket) = bucket::by_id(at.tables, cause.bucket)? {
            Purge { at, bucket: &bucket, scope: &scope, cause }.run(work)?;
        }
        work.left = work.left.saturating_sub(1);
    }
    Ok(())
}

pub(crate) fn next(tables: &Connection) -> rusqlite::Result<Option<Cause>> {
    TABLES.first(tables, "SELECT * FROM trash_purges ORDER BY bucket_id LIMIT 1", [])
}

/// Checks that restoring `content` into `bucket` takes no space that an unfinished purge has promised to a write.
/// `check` refuses a size that a quota has no room for.
pub(crate) fn admit_restore(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    content: Content,
    check: impl FnOnce(Quota, u64) -> Result<(), ApplyError>,
) -> Result<(), ApplyError> {
    let query = "SELECT EXISTS (SELECT 1 FROM buckets CROSS JOIN trash_purges USING (bucket_id) WHERE owner = ?1)";
    if TABLES.one::<bool>(at.tables, query, [sql(bucket.owner)])?
        && usage::of_bucket(at.tables, bucket)?.purgeable > 0
        && let Some(owner) = user::by_id(at.tables, bucket.owner)?
    {
        let purger = Purger { tables: at.tables, now: at.now, bucket: bucket.id, scope: &Scope::Bucket };
        check(purger.quota(bucket, &owner, Demand::default())?.hide_usage(), size_of_content(at.tables, content)?)?;
    }
    Ok(())
}

/// Purges for the disks. Returns the bytes that this has freed.
pub(super) fn free_disks(at: ApplyContext<'_>, order: &log::PurgeForDisks, work: &mut Work) -> rusqlite::Result<u64> {
    let Some(bucket) = bucket::by_id(at.tables, BucketId::new(order.bucket_id))? else { return Ok(0) };
    let used = || Ok::<_, rusqlite::Error>(bucket::details(at.tables, bucket.id)?.unwrap_or_default().used_bytes);
    let before = used()?;
    let cause = Cause { bucket: bucket.id, user: Principal::NOBODY.user, wall_millis: order.wall_millis };
    let purge = Purge { at, bucket: &bucket, scope: &Scope::from_path(&order.scope), cause };
    purge.purge_to(Limit::Disks { used_bytes_max: before.saturating_sub(order.bytes) }, work)?;
    Ok(before.saturating_sub(used()?))
}

impl<'a> Purge<'a> {
    /// Call this after the write has stored a version.
    pub(crate) fn make_room(self) -> rusqlite::Result<()> {
        if TABLES.exist(self.at.tables)? { self.run(&mut Work::new(ROWS_PER_WRITE_MAX)) } else { Ok(()) }
    }

    /// Call this after the write has created directories.
    pub(crate) fn make_room_for_entries(self) -> rusqlite::Result<()> {
        self.purge_to(Limit::Entries, &mut Work::new(ROWS_PER_WRITE_MAX)).map(drop)
    }

    /// Whether the trash can make room for `more` entries of the bucket's owner.
    pub(crate) fn can_free_entries(self, more: usize) -> rusqlite::Result<bool> {
        let Self { at, bucket, .. } = self;
        let entries = user::by_id(at.tables, bucket.owner)?.map_or(0, |owner| owner.entries);
        let excess = entries.saturating_add(more as u64).saturating_sub(at.entries_max);
        Ok(excess <= EXCESS_ENTRIES_MAX
            && self.purger(bucket.id).count(excess)? == excess
            && may_purge(at.tables, bucket)?)
    }

    const fn purger(self, bucket: BucketId) -> Purger<'a> {
        Purger { tables: self.at.tables, now: self.at.now, bucket, scope: self.scope }
    }

    fn run(self, work: &mut Work) -> rusqlite::Result<()> {
        // The bucket's quota comes first, because the trash that it needs also makes room for the owner.
        for limit in [Limit::BucketQuota, Limit::OwnerQuota, Limit::Entries] {
            if !self.purge_to(limit, work)? {
                return self.postpone();
            }
        }
        Ok(())
    }

    /// Leaves the rest to `ExpireTrash`, which releases expired items in any case.
    fn postpone(self) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        if *self.scope == Scope::Nothing {
            return Ok(());
        }
        remove(tables, self.bucket.id)?;
        if let Scope::Below(path) = self.scope {
            let statement = "INSERT INTO purge_scopes (bucket_id, path) VALUES (?1, ?2)";
            row::execute(tables, statement, (sql(self.bucket.id), path))?;
        }
        self.cause.insert(tables)
    }

    /// Returns false if `work` ends before the purge does.
    fn purge_to(self, limit: Limit, work: &mut Work) -> rusqlite::Result<bool> {
        let Self { at, bucket, .. } = self;
        let sources = self.sources(limit)?;
        while !sources.is_empty()
            && excess(at, bucket, limit)? > 0
            && let Some(mut item) = self.next_item(&sources)?
            && safeguard::allows(at.tables, Target::TrashItem(&item))?
        {
            if work.left == 0 {
                return Ok(false);
            }
            if item.due > at.now {
                if !spare::is_leftover(at.tables, &item)? {
                    record(at, self.cause, &item, limit)?;
                }
                // With its new deadline, an item that has just been deleted looks as if that was permanent.
                work.mark_series(at, &item)?;
                trash_item::set_due(at.tables, item.id, at.now)?;
                item.due = at.now;
            }
            work.release_item(at, &item)?;
        }
        Ok(true)
    }

    /// The buckets whose trash can make room. Empty if `limit` is not exceeded, or if that trash cannot satisfy it.
    fn sources(self, limit: Limit) -> rusqlite::Result<Vec<BucketId>> {
        let Self { at, bucket, .. } = self;
        let tables = at.tables;
        let mut missing = excess(at, bucket, limit)?;
        let buckets = match limit {
            _ if missing == 0 => Vec::new(),
            Limit::Entries => return Ok(Vec::from_iter(self.can_free_entries(0)?.then_some(bucket.id))),
            Limit::Disks { .. } => return Ok(Vec::from_iter(may_purge(tables, bucket)?.then_some(bucket.id))),
            Limit::OwnerQuota if level_of_tables(tables)? < old_levels::SPACE_RULES => {
                bucket::of_owner(tables, bucket.owner)?
            }
            Limit::BucketQuota | Limit::OwnerQuota => vec![bucket.clone()],
        };
        let mut sources = Vec::new();
        for bucket in buckets {
            let purgeable = self.purger(bucket.id).narrow(usage::of_bucket(tables, &bucket)?, missing)?.purgeable;
            sources.extend((purgeable > 0).then_some(bucket.id));
            missing = missing.saturating_sub(purgeable);
        }
        Ok(if missing == 0 { sources } else { Vec::new() })
    }

    /// An expired item of `buckets`, or else the oldest of the items that they would purge next.
    fn next_item(self, buckets: &[BucketId]) -> rusqlite::Result<Option<Item>> {
        let mut next = Vec::new();
        for bucket in buckets {
            if let Some(item) = trash_item::due_in(self.at.tables, *bucket, self.at.now, 1)?.pop() {
                return Ok(Some(item));
            }
            next.extend(self.purger(*bucket).next_items(1)?);
        }
        Ok(next.into_iter().min_by_key(|item| item.id))
    }
}

fn remove(tables: &Connection, bucket: BucketId) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM trash_purges WHERE bucket_id = ?1", [sql(bucket)])
}

/// The bytes or entries by which `limit` is exceeded.
fn excess(at: ApplyContext<'_>, bucket: &Bucket, limit: Limit) -> rusqlite::Result<u64> {
    let details = || bucket::details(at.tables, bucket.id);
    let owner = || user::by_id(at.tables, bucket.owner);
    let found = match limit {
        Limit::BucketQuota => details()?.map(|it| (it.used_bytes, it.quota_bytes)),
        Limit::OwnerQuota => owner()?.map(|it| (it.used_bytes, it.quota_bytes)),
        Limit::Entries => owner()?.map(|it| (it.entries, Some(at.entries_max))),
        Limit::Disks { used_bytes_max } => details()?.map(|it| (it.used_bytes, Some(used_bytes_max))),
    };
    Ok(found.map_or(0, |(used, limit)| used.saturating_sub(limit.unwrap_or(u64::MAX))))
}

fn may_purge(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<bool> {
    Ok(level_of_tables(tables)? >= old_levels::SPACE_RULES
        && usage::may_purge_some(tables, bucket.id, &settings::of_bucket(tables, bucket.id)?)?)
}

fn size_of_content(tables: &Connection, content: Content) -> rusqlite::Result<u64> {
    match content {
        Content::Version(id) => Ok(version::referenced(tables, id)?.size_bytes),
        Content::Directory(id) => Ok(subtree_totals::of(tables, id)?.bytes),
    }
}

fn record(at: ApplyContext<'_>, write: Cause, item: &Item, limit: Limit) -> rusqlite::Result<()> {
    let cause = match limit {
        Limit::BucketQuota => "quota=bucket",
        Limit::OwnerQuota => "quota=owner",
        Limit::Entries => "limit=entries",
        Limit::Disks { .. } => "limit=disks",
    };
    let detail = format!("size={} {cause}", size_of_content(at.tables, item.content()?)?);
    let caller = log::Caller { user_id: write.user.get(), ..log::Caller::default() };
    let source = Some(Source { wall_millis: write.wall_millis, ..Source::default() });
    store(at, add_caller(at, caller, source, Topic::Data.event("trash.purge", &item.path, "", &detail))?, None)
}

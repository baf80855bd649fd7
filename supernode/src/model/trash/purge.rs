//! Purges the oldest trash when a write has exceeded a quota.
//!
//! The quota check admits a write that fits once the trash is purged. The same command then purges a bounded number of
//! rows, and leaves the rest to `ExpireTrash`. Refusing the write until then would stop programs that delete many small
//! files.
//!
//! Invariants: a refused write purges nothing. Expired items are released before any other item is purged. A deleted
//! directory is purged as a whole, so that a restore never returns an incomplete tree. A purge stops at an item that
//! the safeguard holds, which leaves the quota exceeded by one write.

use common::ids::{BucketId, UserId};
use proto::audit::v1::Source;
use proto::names_log::v1 as log;
use proto::rights::Rights;
use rusqlite::Connection;
use service::row::{self, TableRow, sql};

use crate::core::node::Content;
use crate::core::quota::Scope;
use crate::model::access::rules::Permit;
use crate::model::access::user;
use crate::model::added::AddedAt;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::{add_caller, event, store};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::usage;
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::names::subtree_totals;
use crate::model::safeguard::{self, Target};
use crate::model::trash::trash_item::{self, Item};
use crate::model::trash::work::Work;
use crate::model::versions::version;

const TABLES: AddedAt = AddedAt(levels::TRASH_RULES);

/// Maximum number of rows that one write purges.
const ROWS_PER_WRITE_MAX: u32 = if cfg!(test) { 8 } else { 100 };

service::row! {
    /// A write that may have exceeded a quota.
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Purge in trash_purges {
        bucket: BucketId = bucket_id,
        user: UserId = user_id,
        wall_millis: u64,
    }
}

/// Call this after `user` has stored a version in `bucket`.
pub(crate) fn make_room(at: ApplyContext<'_>, bucket: &Bucket, user: UserId, wall_millis: u64) -> rusqlite::Result<()> {
    if !TABLES.exist(at.tables)? {
        return Ok(());
    }
    run(at, Purge { bucket: bucket.id, user, wall_millis }, bucket, &mut Work::new(ROWS_PER_WRITE_MAX))
}

pub(super) fn resume(at: ApplyContext<'_>, work: &mut Work) -> rusqlite::Result<()> {
    while work.left > 0
        && let Some(purge) = next(at.tables)?
    {
        remove(at.tables, purge.bucket)?;
        if let Some(bucket) = bucket::by_id(at.tables, purge.bucket)? {
            run(at, purge, &bucket, work)?;
        }
        work.left = work.left.saturating_sub(1);
    }
    Ok(())
}

pub(crate) fn next(tables: &Connection) -> rusqlite::Result<Option<Purge>> {
    TABLES.first(tables, "SELECT * FROM trash_purges ORDER BY bucket_id LIMIT 1", [])
}

/// Checks that restoring `content` into `bucket` takes no space that an unfinished purge has promised to a write.
pub(crate) fn admit_restore(at: ApplyContext<'_>, bucket: &Bucket, content: Content) -> Result<(), ApplyError> {
    let query = "SELECT EXISTS (SELECT 1 FROM buckets CROSS JOIN trash_purges USING (bucket_id) WHERE owner = ?1)";
    if TABLES.one::<bool>(at.tables, query, [sql(bucket.owner)])?
        && usage::of_bucket(at.tables, bucket)?.purgeable > 0
        && let Some(owner) = user::by_id(at.tables, bucket.owner)?
    {
        let permit = Permit {
            bucket: bucket.clone(),
            rights: Rights::WRITE,
            sees_entry: true,
            delegated: true,
            is_public: false,
        };
        permit.quota(at.tables, &owner, 0)?.admit(size_of_content(at.tables, content)?)?;
    }
    Ok(())
}

fn run(at: ApplyContext<'_>, purge: Purge, bucket: &Bucket, work: &mut Work) -> rusqlite::Result<()> {
    // The bucket's quota comes first, because the trash that it needs also makes room for the owner.
    for scope in [Scope::Bucket, Scope::Owner] {
        let sources = sources(at.tables, bucket, scope)?;
        while !sources.is_empty()
            && excess(at.tables, bucket, scope)? > 0
            && let Some(mut item) = next_item(at, &sources)?
            && safeguard::allows(at.tables, Target::TrashItem(&item))?
        {
            if work.left == 0 {
                remove(at.tables, purge.bucket)?;
                return purge.insert(at.tables);
            }
            if item.due > at.now {
                record(at, purge, &item, scope)?;
                trash_item::set_due(at.tables, item.id, at.now)?;
                item.due = at.now;
            }
            work.release_item(at, &item)?;
        }
    }
    Ok(())
}

fn remove(tables: &Connection, bucket: BucketId) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM trash_purges WHERE bucket_id = ?1", [sql(bucket)])
}

/// The bytes by which the quota of `scope` is exceeded.
fn excess(tables: &Connection, bucket: &Bucket, scope: Scope) -> rusqlite::Result<u64> {
    let found = match scope {
        Scope::Bucket => bucket::details(tables, bucket.id)?.map(|it| (it.used_bytes, it.quota_bytes)),
        Scope::Owner => user::by_id(tables, bucket.owner)?.map(|it| (it.used_bytes, it.quota_bytes)),
    };
    Ok(found.map_or(0, |(used, limit)| used.saturating_sub(limit.unwrap_or(u64::MAX))))
}

/// The buckets whose trash can make room in the quota of `scope`. Empty if the quota is not exceeded, or if all of that
/// trash is not enough.
fn sources(tables: &Connection, bucket: &Bucket, scope: Scope) -> rusqlite::Result<Vec<BucketId>> {
    let mut missing = excess(tables, bucket, scope)?;
    let buckets = match scope {
        _ if missing == 0 => Vec::new(),
        Scope::Bucket => vec![bucket.clone()],
        Scope::Owner => bucket::of_owner(tables, bucket.owner)?,
    };
    let mut sources = Vec::new();
    for bucket in buckets {
        let purgeable = usage::of_bucket(tables, &bucket)?.purgeable;
        sources.extend((purgeable > 0).then_some(bucket.id));
        missing = missing.saturating_sub(purgeable);
    }
    Ok(if missing == 0 { sources } else { Vec::new() })
}

/// An expired item of `buckets`, or else their oldest item.
fn next_item(at: ApplyContext<'_>, buckets: &[BucketId]) -> rusqlite::Result<Option<Item>> {
    let mut oldest = Vec::new();
    for bucket in buckets {
        if let Some(item) = trash_item::due_in(at.tables, *bucket, at.now)? {
            return Ok(Some(item));
        }
        oldest.extend(trash_item::oldest_after(at.tables, *bucket, 0)?);
    }
    Ok(oldest.into_iter().min_by_key(|item| item.id))
}

fn size_of_content(tables: &Connection, content: Content) -> rusqlite::Result<u64> {
    match content {
        Content::Version(id) => Ok(version::referenced(tables, id)?.size_bytes),
        Content::Directory(id) => Ok(subtree_totals::of(tables, id)?.bytes),
    }
}

fn record(at: ApplyContext<'_>, purge: Purge, item: &Item, scope: Scope) -> rusqlite::Result<()> {
    let quota = match scope {
        Scope::Bucket => "bucket",
        Scope::Owner => "owner",
    };
    let detail = format!("size={} quota={quota}", size_of_content(at.tables, item.content()?)?);
    let caller = log::Caller { user_id: purge.user.get(), ..log::Caller::default() };
    let source = Some(Source { wall_millis: purge.wall_millis, ..Source::default() });
    store(at, add_caller(at, caller, source, event("trash.purge", &item.path, "", &detail))?, None)
}

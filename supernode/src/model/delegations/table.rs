//! Rows of delegations, and the search for those that conflict with a demand.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{BucketId, UserId};
use common::path::RemotePath;
use proto::mounts::v1::DelegationKind;
use proto::names_log::v1::demand::Reach;
use proto::names_log::v1::{self as log, Demand, Recall};
use raft_server::row::{self, Column, Encoded, NUMBER_MAX, sql, unreadable};
use rusqlite::types::ToSqlOutput;
use rusqlite::{Connection, Row};

use crate::core::delegation::demand::prefix_of;
use crate::core::delegation::timer::{Holder, Recalled};
use crate::core::permission::Caller;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::SAFEGUARDS);

const KINDS: [DelegationKind; 3] = [DelegationKind::Read, DelegationKind::Create, DelegationKind::WriteBack];

#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredKind(pub(crate) DelegationKind);

impl Column for StoredKind {
    fn read(row: &Row<'_>, at: usize) -> rusqlite::Result<Self> {
        DelegationKind::try_from(row.get::<_, i32>(at)?).map(Self).map_err(unreadable)
    }

    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(i32::from(self.0).into())
    }
}

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Delegation in delegations {
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) id: u64 = delegation_id,
        pub(crate) mount: u64 = mount_id,
        pub(crate) user: UserId = user_id,
        /// The login on whose rights the delegation depends.
        pub(crate) login: Encoded<log::Caller>,
        /// The path of the directory, with a trailing slash.
        pub(crate) prefix: String,
        pub(crate) kind: StoredKind,
        /// Below `kind` during a recall.
        pub(crate) allowed: StoredKind,
        /// As in [`Recall`].
        pub(crate) is_urgent: bool,
        /// Whether the login has the right `write` at the directory.
        pub(crate) may_write: bool,
        /// The longest time that a leader may promise. It is stored because the next leader's setting may differ.
        pub(crate) trust_millis: u32,
    }
}

impl Delegation {
    pub(crate) fn path(&self) -> rusqlite::Result<RemotePath> {
        self.prefix.trim_end_matches('/').parse().map_err(unreadable)
    }

    pub(crate) fn is_recalled(&self) -> bool {
        self.allowed.0 < self.kind.0
    }

    /// Whether `caller` may renew and return it. An access key may do so only for its own delegations.
    pub(crate) fn belongs_to(&self, caller: Caller) -> bool {
        self.user == caller.id && caller.key.is_none_or(|key| key.login() == self.login.0.login_id)
    }
}

pub(crate) fn by_id(tables: &Connection, id: u64) -> rusqlite::Result<Option<Delegation>> {
    row::first(tables, "SELECT * FROM delegations WHERE delegation_id = ?1", [sql(id)])
}

/// In order of path.
pub(crate) fn of_mount(tables: &Connection, mount: u64) -> rusqlite::Result<Vec<Delegation>> {
    if mount > NUMBER_MAX {
        return Ok(Vec::new());
    }
    TABLES.all(tables, "SELECT * FROM delegations WHERE mount_id = ?1 ORDER BY prefix", [sql(mount)])
}

pub(super) fn of_user(tables: &Connection, user: UserId) -> rusqlite::Result<Vec<Delegation>> {
    row::all(tables, "SELECT * FROM delegations WHERE user_id = ?1", [sql(user)])
}

pub(super) fn count_of_user(tables: &Connection, user: UserId) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM delegations WHERE user_id = ?1", [sql(user)])
}

pub(super) fn count_of_mount(tables: &Connection, mount: u64) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM delegations WHERE mount_id = ?1", [sql(mount)])
}

/// The number of delegations of each of [`KINDS`].
pub(crate) fn count_by_kind(tables: &Connection) -> rusqlite::Result<[u64; 3]> {
    let query = "SELECT count(*) FROM delegations WHERE kind = ?1";
    let [read, create, write_back] = KINDS.map(|kind| row::one(tables, query, [i32::from(kind)]));
    Ok([read?, create?, write_back?])
}

pub(crate) fn holders(tables: &Connection) -> rusqlite::Result<Vec<Holder>> {
    let query = "SELECT DISTINCT user_id, mount_id FROM delegations WHERE user_id >= 0";
    Ok(row::all(tables, query, [])?.into_iter().map(|(user, mount)| Holder { user, mount }).collect())
}

/// The lowest id above `after` of a mount that has a delegation.
pub(super) fn next_holder(tables: &Connection, after: u64) -> rusqlite::Result<Option<u64>> {
    TABLES.first(tables, "SELECT mount_id FROM delegations WHERE mount_id > ?1 ORDER BY mount_id LIMIT 1", [sql(after)])
}

pub(crate) fn is_only_holder(tables: &Connection, mount: u64, login: log::Caller) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM delegations WHERE mount_id = ?1 AND login = ?2)
                 AND NOT EXISTS (SELECT 1 FROM delegations WHERE mount_id < ?1)
                 AND NOT EXISTS (SELECT 1 FROM delegations WHERE mount_id > ?1)";
    Ok(mount <= NUMBER_MAX && TABLES.one(tables, query, (sql(mount), sql(Encoded(login))))?)
}

/// Whether a mount other than `own` has a higher kind than `tolerated` anywhere.
pub(super) fn has_higher(tables: &Connection, tolerated: DelegationKind, own: u64) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM delegations WHERE kind > ?1 AND mount_id != ?2)";
    TABLES.one(tables, query, (i32::from(tolerated), sql(own)))
}

/// Whether the holder has reported its queue. See `unsent.rs`.
pub(super) fn has_report(tables: &Connection, id: u64) -> rusqlite::Result<bool> {
    AddedAt(old_levels::UNSENT_PATHS).one(
        tables,
        "SELECT EXISTS (SELECT 1 FROM unsent_paths WHERE delegation_id = ?1)",
        [sql(id)],
    )
}

/// The open recalls, by the ids of their delegations.
pub(crate) fn recalled(tables: &Connection) -> rusqlite::Result<BTreeMap<u64, Recalled>> {
    let describe = |row: &Delegation, has_report| Recalled {
        holder: Holder { user: row.user, mount: row.mount },
        kind: row.kind.0,
        allowed: row.allowed.0,
        trust: Duration::from_millis(row.trust_millis.into()),
        is_urgent: row.is_urgent,
        may_write: row.may_write,
        has_report,
    };
    let query = "SELECT * FROM delegations WHERE allowed < kind AND allowed IN (0, 1, 2)";
    let rows = row::all::<Delegation>(tables, query, [])?;
    rows.iter().map(|row| Ok((row.id, describe(row, has_report(tables, row.id)?)))).collect()
}

/// The delegations that conflict with `demand`, whatever its user.
pub(super) fn conflicting(tables: &Connection, demand: &Demand) -> rusqlite::Result<Vec<Delegation>> {
    let path = demand.prefix.trim_end_matches('/');
    if demand.reach() == Reach::Own {
        let query = "SELECT * FROM delegations WHERE mount_id = ?1 AND prefix >= ?2 || '/' AND prefix < ?2 || '0'";
        return TABLES.all(tables, query, (sql(demand.mount_id), path));
    }
    let mut found = Vec::new();
    for kind in KINDS.into_iter().filter(|kind| *kind > demand.tolerated()) {
        found.extend(covering(tables, kind, &demand.prefix)?);
        if demand.reach() == Reach::Tree {
            let query = "SELECT * FROM delegations WHERE kind = ?1 AND prefix > ?2 || '/' AND prefix < ?2 || '0'";
            found.extend(TABLES.all::<Delegation>(tables, query, (i32::from(kind), path))?);
        }
    }
    found.retain(|row| row.mount != demand.mount_id);
    Ok(found)
}

/// The delegations of `kind` at and above `prefix`. An ancestor that sorts after the nearest row has no row itself, so
/// the search skips most ancestors.
fn covering(tables: &Connection, kind: DelegationKind, prefix: &str) -> rusqlite::Result<Vec<Delegation>> {
    let nearest_query = "SELECT prefix FROM delegations WHERE kind = ?1 AND prefix <= ?2 ORDER BY prefix DESC LIMIT 1";
    let kind = i32::from(kind);
    let mut found = Vec::new();
    let mut nearest: Option<String> = None;
    for ancestor in prefix.rmatch_indices('/').filter_map(|(slash, _)| prefix.get(..=slash).filter(|_| slash > 0)) {
        if nearest.as_deref().is_none_or(|nearest| nearest > ancestor) {
            nearest = TABLES.first(tables, nearest_query, (kind, ancestor))?;
        }
        let Some(nearest) = &nearest else { break };
        if nearest == ancestor {
            let query = "SELECT * FROM delegations WHERE kind = ?1 AND prefix = ?2";
            found.extend(TABLES.all::<Delegation>(tables, query, (kind, ancestor))?);
        }
    }
    Ok(found)
}

/// Lowers the kinds that the holders may keep.
pub(crate) fn recall(tables: &Connection, recall: &Recall) -> rusqlite::Result<()> {
    let statement = "UPDATE delegations SET allowed = min(allowed, ?2), is_urgent = max(is_urgent, ?3)
                     WHERE delegation_id = ?1";
    recall.delegations.iter().try_for_each(|recalled| {
        let id = sql(recalled.id.min(NUMBER_MAX));
        row::execute(tables, statement, (id, i32::from(recalled.kind()), recall.is_urgent))
    })
}

/// Recalls all delegations in `bucket`, for a change that cannot wait for them.
pub(crate) fn recall_bucket(tables: &Connection, bucket: BucketId) -> rusqlite::Result<()> {
    TABLES.execute(tables, "UPDATE delegations SET allowed = 0 WHERE bucket_id = ?1 AND allowed > 0", [sql(bucket)])
}

/// Lowers the kind itself. The holder must no longer rely on more than `kind`.
pub(crate) fn lower(tables: &Connection, id: u64, kind: DelegationKind) -> rusqlite::Result<()> {
    let id = sql(id.min(NUMBER_MAX));
    if kind == DelegationKind::None {
        return TABLES.execute(tables, "DELETE FROM delegations WHERE delegation_id = ?1", [id]);
    }
    let statement = "UPDATE delegations SET kind = min(kind, ?2), allowed = min(allowed, ?2) WHERE delegation_id = ?1";
    TABLES.execute(tables, statement, (id, i32::from(kind)))
}

/// Ends the delegations of `mount` on the empty directory `path`, which it has removed.
pub(in crate::model) fn remove_at(tables: &Connection, mount: u64, path: &RemotePath) -> rusqlite::Result<()> {
    let statement = "DELETE FROM delegations WHERE mount_id = ?1 AND prefix = ?2";
    TABLES.execute(tables, statement, (sql(mount), prefix_of(path.as_str())))
}

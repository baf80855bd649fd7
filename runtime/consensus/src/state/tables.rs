//! Reads and writes the `consensus_*` tables of the state machine.

use std::io;
use std::sync::Arc;

use common::ids::NodeId;
use common::time::ClusterTime;
use prost::Message;
use proto::names::v1::VotePolicy;
use rusqlite::types::Type;
use rusqlite::{Connection, OptionalExtension, Transaction, params};

use crate::engine::{AnnounceOutcome, JoinRefusal};
use crate::machine::{FeatureLevel, Machine};
use crate::schema::{self, Join, Position, Record};
use crate::sqlite::failure;
use crate::state::level_cache::LevelCache;
use crate::state::member_row::MemberRow;

/// The maximum number of members with the same public key. It is above 1 because nodes may share an identity, and a
/// node with an emptied disk joins as a new member. The limit keeps one certificate from filling the whole group.
const MEMBERS_PER_KEY_MAX: usize = 8;
/// The `active` column of a member that was retired.
pub(super) const RETIRED: i64 = 3;
/// The maximum number of forgotten members whose keys are kept.
const FORGOTTEN_MAX: u32 = 1000;
pub(super) const FORMER_ADDRESSES_MAX: u32 = 64;

/// Loads the state machine's log position and the membership; `None` in a new file.
pub(crate) fn load(connection: &Connection) -> io::Result<Option<(Position, schema::Membership)>> {
    let query = "SELECT position, membership FROM consensus_state WHERE id = 1";
    let row: Option<(Vec<u8>, Vec<u8>)> =
        connection.query_row(query, [], |row| row.try_into()).optional().map_err(failure)?;
    let Some((position, membership)) = row else {
        return Ok(None);
    };
    let position: Position = schema::unseal("the state machine's position", &position)?;
    let (found, known) = (position.format, schema::STATE_FORMAT);
    if found > known {
        return Err(schema::invalid(format!(
            "the state machine has format {found}, this build knows {known}: upgrade this member"
        )));
    }
    if found < known {
        return Err(schema::invalid(format!(
            "the state machine has the pre-release format {found}, but this build needs {known}: start with an empty directory, and migrate the data with `dbfs salvage`"
        )));
    }
    Ok(Some((position, schema::unseal("the state machine's membership", &membership)?)))
}

/// The feature level of the tables that a command or a query sees. Compare it with a named level before using a table
/// that the level added. [`Group::level`](crate::Group::level) is not suitable there, because the group's level may
/// have risen since the query began.
///
/// # Errors
/// The database is broken.
pub fn level_of_tables(tables: &Connection) -> rusqlite::Result<FeatureLevel> {
    LevelCache::get_or_read(tables, || Ok(FeatureLevel::new(stored_position(tables)?.level).max(FeatureLevel::FIRST)))
}

/// Sets the result of [`level_of_tables`] in a database that belongs to no member, such as that of a test.
///
/// # Errors
/// The database is broken.
pub fn set_level_of_tables(tables: &Connection, level: FeatureLevel) -> rusqlite::Result<()> {
    tables.execute_batch(schema::STATE_TABLES)?;
    tables.execute("DELETE FROM consensus_state", [])?;
    create(tables, &Position { format: schema::STATE_FORMAT, level: level.get(), ..Position::default() })
}

/// Whether the last rebuild of the group has not taken the host and the address of a former member. Such a group may be
/// a copy that runs beside its original.
///
/// # Errors
/// The database is broken.
pub fn is_rebuilt_elsewhere(tables: &Connection) -> rusqlite::Result<bool> {
    let position = stored_position(tables)?;
    // A rebuild by release 0.4.0 has not set the field. If it has added a member, that member's id is the timeline.
    let query = "SELECT EXISTS (SELECT 1 FROM consensus_members WHERE node = nullif(?1, 0))";
    Ok(position.is_rebuilt_elsewhere || tables.query_row(query, [position.timeline.cast_signed()], |row| row.get(0))?)
}

/// The control addresses that rebuilds have replaced, and those of the members that were forgotten last. A rebuild
/// forgets the members without a data address.
///
/// # Errors
/// The database is broken.
pub fn former_addresses(tables: &Connection) -> rusqlite::Result<Vec<String>> {
    let query = "SELECT record FROM consensus_members WHERE active = 2 ORDER BY aside_since DESC, node LIMIT ?1";
    let mut statement = tables.prepare(query)?;
    let mut rows = statement.query([FORMER_ADDRESSES_MAX])?;
    let mut addresses = stored_position(tables)?.replaced_addresses;
    while let Some(row) = rows.next()? {
        let record = Record::decode(row.get_ref(0)?.as_blob()?).map_err(damaged_blob)?;
        addresses.extend(Some(record.control).filter(|address| !address.is_empty()));
    }
    Ok(addresses)
}

/// Migrates the tables from the level of `position` up to `to`. The new level is stored at once, not with the rest of
/// the position at the commit: the next command must see it however the entries are grouped into transactions.
pub(crate) fn migrate(
    machine: &impl Machine,
    tx: &Transaction<'_>,
    position: &mut Position,
    to: FeatureLevel,
) -> rusqlite::Result<()> {
    for level in position.level + 1..=to.get() {
        machine.migrate(tx, FeatureLevel::new(level))?;
        save_position(tx, &Position { level, ..stored_position(tx)? })?;
        position.level = level;
    }
    Ok(())
}

fn stored_position(tables: &Connection) -> rusqlite::Result<Position> {
    let mut statement = tables.prepare_cached("SELECT position FROM consensus_state WHERE id = 1")?;
    statement.query_row([], |row| {
        schema::unseal("the state machine's position", row.get_ref(0)?.as_blob()?).map_err(damaged_blob)
    })
}

fn damaged_blob(error: impl std::error::Error + Send + Sync + 'static) -> rusqlite::Error {
    rusqlite::Error::FromSqlConversionFailure(0, Type::Blob, Box::new(error))
}

pub(crate) fn create(tx: &Connection, position: &Position) -> rusqlite::Result<()> {
    let membership = schema::Membership::default();
    tx.execute(
        "INSERT INTO consensus_state (id, position, membership) VALUES (1, ?1, ?2)",
        params![schema::seal(position), schema::seal(&membership)],
    )
    .map(drop)
}

pub(crate) fn save_position(tx: &Transaction<'_>, position: &Position) -> rusqlite::Result<()> {
    tx.prepare_cached("UPDATE consensus_state SET position = ?1 WHERE id = 1")?
        .execute([schema::seal(position)])
        .map(drop)
}

pub(crate) fn save_membership(tx: &Transaction<'_>, membership: &schema::Membership) -> rusqlite::Result<()> {
    tx.prepare_cached("UPDATE consensus_state SET membership = ?1 WHERE id = 1")?
        .execute([schema::seal(membership)])
        .map(drop)
}

pub(crate) fn members(connection: &Connection) -> io::Result<Arc<[MemberRow]>> {
    let mut statement = connection
        .prepare_cached(
            "SELECT node, active, record, aside_since, nonce, vote_policy FROM consensus_members WHERE active < 2
             ORDER BY node",
        )
        .map_err(failure)?;
    let mut rows = statement.query([]).map_err(failure)?;
    let mut members = Vec::new();
    while let Some(row) = rows.next().map_err(failure)? {
        let record: Vec<u8> = row.get(2).map_err(failure)?;
        let record = Record::decode(record.as_slice()).map_err(schema::invalid)?;
        members.push(MemberRow {
            node: row.get::<_, i64>(0).map_err(failure)?.cast_unsigned(),
            nonce: row.get::<_, Vec<u8>>(4).map_err(failure)?.into(),
            active: row.get(1).map_err(failure)?,
            record: record.into(),
            aside_since: ClusterTime::from_millis(row.get::<_, i64>(3).map_err(failure)?.cast_unsigned()),
            vote_policy: VotePolicy::try_from(row.get::<_, i32>(5).map_err(failure)?).map_err(schema::invalid)?,
        });
    }
    Ok(members.into())
}

/// Whether the stored `record` has this key.
///
/// # Errors
/// The row is damaged. This member must then stop, because members with an intact row may reach a different result.
fn has_key(record: &[u8], public_key: &[u8]) -> rusqlite::Result<bool> {
    let record = Record::decode(record).map_err(damaged_blob)?;
    Ok(record.public_keys.iter().any(|key| key == public_key))
}

/// The number of members whose `column` equals `value`, and how many of them have `public_key`.
fn count_members(
    tx: &Transaction<'_>,
    column: &str,
    value: i32,
    public_key: &[u8],
) -> rusqlite::Result<(usize, usize)> {
    let query = format!("SELECT record FROM consensus_members WHERE {column} = ?1");
    let mut records = tx.prepare_cached(&query)?;
    let mut records = records.query([value])?;
    let (mut count, mut of_its_key) = (0, 0);
    while let Some(row) = records.next()? {
        count += 1;
        of_its_key += usize::from(has_key(row.get_ref(0)?.as_blob()?, public_key)?);
    }
    Ok((count, of_its_key))
}

/// Adds the joiner as a member and returns its id. Returns the existing id if the joiner's nonce is known, or if the
/// joiner is a member that is rejoining with an empty log. `Ok(Err(..))` is the reason for a refusal.
pub(crate) fn join(
    tx: &Transaction<'_>,
    index: u64,
    timeline: u64,
    join: Join,
) -> rusqlite::Result<Result<u64, JoinRefusal>> {
    let refuse = |reason: String| Ok(Err(JoinRefusal::Other(reason)));
    let record = join.record.unwrap_or_default().encode_to_vec();
    let nonce = join.nonce.to_vec();
    let query = "SELECT node, record, active FROM consensus_members WHERE nonce = ?1 OR node = nullif(?2, 0)";
    let known: Option<(i64, Vec<u8>, i64)> =
        tx.query_row(query, params![nonce, join.node.cast_signed()], |row| row.try_into()).optional()?;
    if let Some((node, known, active)) = known {
        if active == RETIRED {
            return Ok(Err(JoinRefusal::Retired(NodeId::new(node.cast_unsigned()))));
        }
        if !has_key(&known, &join.public_key)? {
            return refuse("a process with another key has joined as this member".to_owned());
        }
        tx.execute(
            "UPDATE consensus_members SET active = 1, record = ?2, aside_since = 0, nonce = ?3 WHERE node = ?1",
            params![node, record, nonce],
        )?;
        return Ok(Ok(node.cast_unsigned()));
    }
    // Refuse a returning member without a row, unless its id predates this timeline. A member with such an id may have
    // joined during the part of the history that a rebuild lost.
    if join.node != 0 && join.node >= timeline {
        return refuse(format!("the group has forgotten node {}", join.node));
    }
    let (_, revoked) = count_members(tx, "vote_policy", VotePolicy::Revoked.into(), &join.public_key)?;
    if revoked > 0 {
        return refuse("an administrator has revoked its key: issue another identity for it".to_owned());
    }
    let (count, of_its_key) = count_members(tx, "active", 1, &join.public_key)?;
    if count as u64 >= join.members_max {
        return refuse(format!("the group already has the maximum of {count} active members"));
    }
    if of_its_key >= MEMBERS_PER_KEY_MAX {
        return refuse(format!("{MEMBERS_PER_KEY_MAX} members have its key already: issue an identity for each node"));
    }
    let index = if join.node == 0 { index } else { join.node };
    let added = tx.execute(
        "INSERT OR IGNORE INTO consensus_members (node, nonce, active, record) VALUES (?1, ?2, 1, ?3)",
        params![index.cast_signed(), nonce, record],
    )?;
    if added == 1 { Ok(Ok(index)) } else { refuse(format!("{index} is the id of another member: join again")) }
}

/// Replaces a member's record and reactivates the member. For the founder, creates the row. Changes nothing if the
/// record was sent with a key that the member does not have, or if the member was retired.
pub(crate) fn announce(tx: &Transaction<'_>, announce: schema::Announce) -> rusqlite::Result<AnnounceOutcome> {
    let record = announce.record.unwrap_or_default().encode_to_vec();
    let (node, public_key) = (announce.node.cast_signed(), announce.public_key);
    let is_leader = public_key.is_empty();
    let query = "SELECT record, active FROM consensus_members WHERE node = ?1";
    let known: Option<(Vec<u8>, i64)> = tx.query_row(query, [node], |row| row.try_into()).optional()?;
    if known.as_ref().is_some_and(|(_, active)| *active == RETIRED) {
        return Ok(AnnounceOutcome::Retired);
    }
    let known = known.map(|(record, _)| record);
    let is_own = match &known {
        Some(known) if !is_leader => has_key(known, &public_key)?,
        Some(_) | None => is_leader,
    };
    if !is_own {
        return Ok(AnnounceOutcome::NotTheMember);
    }
    match known {
        Some(_) => tx.execute(
            "UPDATE consensus_members SET active = 1, record = ?2, aside_since = 0 WHERE node = ?1",
            params![node, record],
        )?,
        None => tx.execute(
            "INSERT OR IGNORE INTO consensus_members (node, nonce, active, record) VALUES (?1, ?2, 1, ?3)",
            params![node, announce.nonce.to_vec(), record],
        )?,
    };
    Ok(AnnounceOutcome::Recorded)
}

pub(crate) fn deactivate(tx: &Transaction<'_>, node: u64, now_millis: u64) -> rusqlite::Result<()> {
    tx.execute(
        "UPDATE consensus_members SET active = 0, aside_since = ?2 WHERE node = ?1 AND active = 1",
        [node.cast_signed(), now_millis.cast_signed()],
    )
    .map(drop)
}

/// Forgets a deactivated member. The rows of the last [`FORGOTTEN_MAX`] such members are kept, so that no other process
/// can rejoin under their ids.
pub(crate) fn forget(tx: &Transaction<'_>, node: u64) -> rusqlite::Result<()> {
    tx.execute("UPDATE consensus_members SET active = 2 WHERE node = ?1 AND active = 0", [node.cast_signed()])?;
    tx.execute(
        "DELETE FROM consensus_members WHERE active = 2 AND node NOT IN
            (SELECT node FROM consensus_members WHERE active = 2 ORDER BY aside_since DESC, node LIMIT ?1)",
        [FORGOTTEN_MAX],
    )
    .map(drop)
}

/// Records the administrator's vote policy for a member.
pub(crate) fn set_vote_policy(tx: &Transaction<'_>, node: u64, policy: i32) -> rusqlite::Result<()> {
    tx.execute(
        "UPDATE consensus_members SET vote_policy = ?2 WHERE node = ?1 AND active < 3",
        [node.cast_signed(), policy.into()],
    )
    .map(drop)
}

/// Retires a member permanently. Its row stays, so that the member gets a clear refusal if it comes back. Revoked keys
/// stay in the row, so that no process can join with them again.
pub(crate) fn retire(tx: &Transaction<'_>, node: u64) -> rusqlite::Result<()> {
    tx.execute(
        "UPDATE consensus_members SET active = ?2, record = iif(vote_policy = ?3, record, x'') WHERE node = ?1",
        [node.cast_signed(), RETIRED, i64::from(VotePolicy::Revoked as i32)],
    )
    .map(drop)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn database() -> Connection {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(schema::STATE_TABLES).unwrap();
        connection
    }

    fn joiner(key: u8, nonce: u8) -> Join {
        let public_key = Bytes::from(vec![key; 32]);
        let record = Some(Record { public_keys: vec![public_key.clone()], ..Record::default() });
        Join { nonce: vec![nonce; 16].into(), record, public_key, members_max: 9, node: 0 }
    }

    /// Members would silently diverge if one of them treated a damaged record as a record without keys.
    #[test]
    fn damaged_records_of_members_fail_their_readers() {
        let mut connection = database();
        let tx = connection.transaction().unwrap();
        assert_eq!(join(&tx, 3, 0, joiner(1, 7)).unwrap(), Ok(3));
        assert_eq!(join(&tx, 4, 0, joiner(1, 7)).unwrap(), Ok(3));
        tx.execute("UPDATE consensus_members SET record = x'ff'", []).unwrap();
        assert!(join(&tx, 5, 0, joiner(1, 7)).is_err());
        assert!(join(&tx, 5, 0, joiner(1, 8)).is_err());
        retire(&tx, 9).unwrap();
        let Join { record, nonce, public_key, .. } = joiner(1, 7);
        assert!(announce(&tx, schema::Announce { node: 3, record, nonce, public_key }).is_err());
        assert!(members(&tx).is_err());
    }

    #[test]
    fn retired_key_can_join_again_unless_revoked() {
        let mut connection = database();
        let tx = connection.transaction().unwrap();
        for (node, policy) in [(3, VotePolicy::Retired), (4, VotePolicy::Revoked)] {
            let key = node as u8;
            assert_eq!(join(&tx, node, 0, joiner(key, key)).unwrap(), Ok(node));
            set_vote_policy(&tx, node, policy.into()).unwrap();
            assert_eq!(members(&tx).unwrap().last().unwrap().vote_policy, policy);
            retire(&tx, node).unwrap();
            let again = join(&tx, 9, 0, joiner(key, key)).unwrap();
            assert_eq!(again, Err(JoinRefusal::Retired(NodeId::new(node))), "a retired member cannot rejoin");
        }
        assert_eq!(join(&tx, 5, 0, joiner(3, 5)).unwrap(), Ok(5));
        let refused = join(&tx, 6, 0, joiner(4, 6)).unwrap();
        assert!(matches!(refused, Err(JoinRefusal::Other(reason)) if reason.contains("revoked its key")));
        assert!(
            join(&tx, 5, 0, joiner(7, 7)).unwrap().is_err(),
            "a member cannot join with a node id that is already in use"
        );
    }
}

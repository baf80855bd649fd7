//! Stores the [`Fingerprints`] in the state machine, so that snapshots carry them. The latest ones are part of the
//! position, which every transaction writes anyway.

use rusqlite::{Connection, params};

use crate::engine::Entry;
use crate::history::fingerprints::{ERAS_MAX, Era, FINGERPRINTS_MAX, Fingerprints, Link, push_bounded};
use crate::schema::{HISTORY_TABLES, Position};

const FINGERPRINTS_PER_ROW: usize = 64;

/// Records the fingerprint of `entry`, which follows `position`.
pub(crate) fn append(tables: &Connection, position: &mut Position, entry: &Entry) -> rusqlite::Result<Link> {
    let previous = position.history.as_ref().and_then(|history| history.fingerprints.last().copied());
    let link = Link::at(position.applied, previous).followed_by(entry);
    let Some(fingerprint) = link.fingerprint else { return Ok(link) };
    if previous.is_none() {
        tables.execute_batch(HISTORY_TABLES)?;
    }
    let index = link.id.index.cast_signed();
    let latest = &mut position.history.get_or_insert_default().fingerprints;
    if latest.len() >= FINGERPRINTS_PER_ROW {
        let row: Vec<u8> = latest.drain(..).flat_map(u32::to_be_bytes).collect();
        tables.prepare_cached("INSERT INTO consensus_fingerprints VALUES (?1, ?2)")?.execute(params![index, row])?;
        tables
            .prepare_cached("DELETE FROM consensus_fingerprints WHERE next_index <= ?1 - ?2")?
            .execute([index, FINGERPRINTS_MAX as i64])?;
    }
    latest.push(fingerprint);
    if link.begins_era {
        tables.execute("INSERT INTO consensus_eras VALUES (?1, ?2)", params![index, fingerprint])?;
        tables.execute(
            "DELETE FROM consensus_eras WHERE first_index <=
                (SELECT first_index FROM consensus_eras ORDER BY first_index DESC LIMIT 1 OFFSET ?1)",
            [ERAS_MAX as i64],
        )?;
    }
    Ok(link)
}

pub(crate) fn load(tables: &Connection, position: &Position) -> rusqlite::Result<Fingerprints> {
    let mut loaded = Fingerprints { timeline: position.timeline, applied: position.applied, ..Fingerprints::default() };
    let Some(history) = &position.history else { return Ok(loaded) };
    let mut push = |fingerprint| push_bounded(&mut loaded.recent, fingerprint, FINGERPRINTS_MAX);
    let mut rows = tables.prepare("SELECT fingerprints FROM consensus_fingerprints ORDER BY next_index")?;
    for row in rows.query_map([], |row| row.get::<_, Vec<u8>>(0))? {
        row?.as_chunks().0.iter().copied().map(u32::from_be_bytes).for_each(&mut push);
    }
    history.fingerprints.iter().copied().for_each(push);
    loaded.eras = tables
        .prepare("SELECT first_index, fingerprint FROM consensus_eras ORDER BY first_index")?
        .query_map([], |row| Ok(Era { index: row.get::<_, i64>(0)?.cast_unsigned(), fingerprint: row.get(1)? }))?
        .collect::<rusqlite::Result<_>>()?;
    Ok(loaded)
}

/// Forgets the history and its divergences, for a new timeline.
pub(crate) fn clear(tables: &Connection, position: &mut Position) -> rusqlite::Result<()> {
    position.history = None;
    tables.execute_batch("DROP TABLE IF EXISTS consensus_fingerprints; DROP TABLE IF EXISTS consensus_eras")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{entry, id, tick};
    use crate::schema::{self, BeginEra, Step};

    #[test]
    fn stored_fingerprints_equal_those_in_memory_and_are_bounded() {
        let tables = Connection::open_in_memory().unwrap();
        let mut position = Position::default();
        let mut in_memory = Fingerprints::default();
        let last = FINGERPRINTS_MAX as u64 + 200;
        for index in 1..=last {
            let next = match index {
                3 => entry(id(1, 3), 0, schema::history(Step::BeginEra(BeginEra { nonce: 1 }))),
                _ => tick(1 + index / 60, index),
            };
            let link = append(&tables, &mut position, &next).unwrap();
            position.applied = Some(link.id);
            in_memory.push(link);
            if index < 140 || index == last {
                assert!(load(&tables, &position).unwrap() == in_memory, "at {index}");
            }
        }
        let rows: u32 = tables.query_row("SELECT count(*) FROM consensus_fingerprints", [], |row| row.get(0)).unwrap();
        assert_eq!(rows as usize, FINGERPRINTS_MAX / FINGERPRINTS_PER_ROW);
        assert_eq!(in_memory.eras.len(), ERAS_MAX);
    }
}

//! Applies events to the state machine of the names group, and compares the results with recorded ones.

use std::collections::{BTreeMap, BTreeSet};

use common::checksum::crc64;
use common::ids::{Epoch, LogIndex};
use common::time::ClusterTime;
use consensus::{CommandContext, FeatureLevel, Machine, set_level_of_tables};
use dbfs_supernode::{NamesMachine, names_machine};
use prost::Message;
use proto::names_log::v1::{Command, Reply};
use raft_server::row;
use rusqlite::Connection;

use super::recording::{Event, Log, Step};

/// Returns the name of each table, and a query for its rows as sorted text. The schema counts as a table.
const DUMP_QUERIES: &str = r#"
    SELECT t.name, format('SELECT coalesce(group_concat(line, char(10) ORDER BY line), '''')
                           FROM (SELECT concat_ws('','', %s) AS line FROM %s)',
                          group_concat(format('quote("%s")', c.name) ORDER BY c.cid), t.name)
    FROM pragma_table_list t, pragma_table_info(t.name) c
    WHERE t.schema = 'main' AND t.name NOT GLOB 'consensus_*' AND c.name != 'rootpage' GROUP BY t.name"#;

/// A member without Raft, whose tables are in memory.
pub struct Member {
    pub tables: Connection,
    pub level: u32,
    sequence: u64,
    digests: BTreeMap<String, u32>,
}

impl Member {
    pub fn new() -> Self {
        let mut tables = Connection::open_in_memory().unwrap();
        tables.set_prepared_statement_cache_capacity(1000);
        let tx = tables.transaction().unwrap();
        names_machine().create(&tx).unwrap();
        set_level_of_tables(&tx, FeatureLevel::FIRST).unwrap();
        tx.commit().unwrap();
        Self { tables, level: FeatureLevel::FIRST.get(), sequence: 0, digests: BTreeMap::new() }
    }

    pub fn apply(&mut self, now_millis: u64, event: &Event) -> rusqlite::Result<Step> {
        let mut step = Step { now_millis, event: Some(event.clone()), ..Step::default() };
        let tx = self.tables.transaction()?;
        match event {
            Event::Command(bytes) => {
                self.sequence += 1;
                let at = context(self.sequence, now_millis);
                step.reply = names_machine().apply(&tx, &at, decode(bytes))?.encode_to_vec();
            }
            Event::RaiseLevel(to) => {
                while self.level < *to {
                    self.level += 1;
                    names_machine().migrate(&tx, FeatureLevel::new(self.level))?;
                    set_level_of_tables(&tx, FeatureLevel::new(self.level))?;
                }
            }
            Event::Rebuild(statements) => tx.execute_batch(statements)?,
            Event::Checkpoint(()) => {
                for (table, rows) in dump(&tx)? {
                    let digest = crc64(rows.as_bytes()) as u32;
                    if self.digests.insert(table.clone(), digest) != Some(digest) {
                        step.digests.insert(table, digest);
                    }
                }
            }
        }
        tx.commit()?;
        Ok(step)
    }
}

pub fn context(sequence: u64, now_millis: u64) -> CommandContext {
    let now = ClusterTime::from_millis(now_millis);
    CommandContext { index: LogIndex::new(sequence), sequence, epoch: Epoch::new(1), now }
}

/// The rows of each table, one per line.
pub fn dump(tables: &Connection) -> rusqlite::Result<BTreeMap<String, String>> {
    let queries: Vec<(String, String)> = row::all(tables, DUMP_QUERIES, [])?;
    queries.into_iter().map(|(table, query)| Ok((table, row::one(tables, &query, [])?))).collect()
}

pub fn decode<M: Message + Default>(bytes: &[u8]) -> M {
    M::decode(bytes).unwrap()
}

pub fn describe(event: &Event) -> String {
    match event {
        Event::Command(bytes) => format!("{:?}", decode::<Command>(bytes)),
        other => format!("{other:?}"),
    }
}

/// Applies `log` to a new member. The error describes the first difference.
pub fn replay(log: &Log) -> Result<(), String> {
    let mut member = Member::new();
    for (index, recorded) in log.steps.iter().enumerate() {
        if is_refused_below_floor(&member, recorded) {
            member.sequence += 1;
            continue;
        }
        let event = recorded.event.as_ref().unwrap();
        let difference = match member.apply(recorded.now_millis, event) {
            Ok(step) if step == *recorded => continue,
            Ok(step) if step.reply == recorded.reply => describe_tables(&log.steps[..index], recorded, &step),
            Ok(step) => format!(
                "the replies differ\ncommand:    {}\nrecorded:   {:?}\nthis build: {:?}",
                describe(event),
                decode::<Reply>(&recorded.reply),
                decode::<Reply>(&step.reply)
            ),
            Err(error) => format!("{error}\n{}", describe(event)),
        };
        return Err(format!("{}, step {index}, level {}: {difference}", log.name, member.level));
    }
    Ok(())
}

/// This build does not know the levels of old commands. No real log has such a command, because no leader proposes it.
fn is_refused_below_floor(member: &Member, recorded: &Step) -> bool {
    member.level < NamesMachine::FLOOR.get()
        && decode::<Reply>(&recorded.reply).refusal.is_some_and(|refusal| refusal.code == "E_FEATURE_LEVEL")
}

fn describe_tables(earlier: &[Step], recorded: &Step, replayed: &Step) -> String {
    let changed = recorded.digests.keys().chain(replayed.digests.keys());
    let tables: BTreeSet<_> = changed.filter(|it| recorded.digests.get(*it) != replayed.digests.get(*it)).collect();
    let unchecked = earlier.rsplit(|step| step.event == Some(Event::Checkpoint(()))).next().unwrap();
    let events: Vec<_> = unchecked.iter().flat_map(|step| &step.event).map(describe).collect();
    format!("the tables {tables:?} differ after one of these events:\n{}", events.join("\n"))
}

//! Reads private copies of a stopped member's databases and replays log entries on them, for `dbfs salvage`.
//!
//! Invariant: SQLite never opens the member's own files, because even a reader recovers the write-ahead log. A copy
//! never becomes a member again, so replay ignores the entries that concern only membership.

use std::fs::File;
use std::io;
use std::path::Path;

use common::encryption::{Cipher, DataKey};
use common::ids::{ClusterId, Epoch, LogIndex};
use common::time::{ClusterTime, WallTime};
use prost::Message;
use rusqlite::Connection;

use crate::backup_file::BackupFile;
use crate::history::records;
use crate::machine::{CommandContext, FeatureLevel, Machine, RebuildContext};
use crate::member::conversion::copy_encrypting;
use crate::member::data_dir::read_identity;
use crate::schema::{self, Entry, Kind, Leadership, LogId, Membership, Owner, Position, meta_key};
use crate::sqlite::{self, failure, with_suffix};
use crate::state::{migrate, set_level_of_tables};
use crate::timeline::Timeline;

/// The term and the index of a log entry. A greater value is more recent.
pub type EntryId = (u64, u64);

/// Whether `path` has the name of a state machine's file.
pub fn is_state_file(path: &Path) -> bool {
    let generation = path.file_name().and_then(|name| name.to_str()?.strip_prefix("state-")?.strip_suffix(".db"));
    generation.is_some_and(|number| number.parse::<u64>().is_ok())
}

/// Reads the group's label and id from the identity file in `directory`, if that file is intact.
pub fn group_of(directory: &Path) -> Option<(String, ClusterId)> {
    let identity = read_identity(directory).ok()?;
    Some((identity.group, ClusterId::try_from(identity.cluster.as_ref()).ok()?))
}

/// Whether the member in `directory` has diverged from its group, so that it may have the only copy of some changes.
pub fn has_diverged(directory: &Path) -> bool {
    read_identity(directory).is_ok_and(|identity| identity.diverged_at != 0)
}

/// The last entry that the log at `log` is known to have held, even if the log is now damaged.
pub fn recorded_end(log: &Path) -> Option<EntryId> {
    crate::log::end_mark::read(log).map(|end| end.last)
}

/// Copies the database `from` and its write-ahead log to the new file `to`, and opens the copy. The copy is encrypted
/// with `cipher`, the cipher of the member's directory, even if that directory is only partly encrypted so far.
fn open_copy(from: &Path, to: &Path, cipher: &Cipher) -> io::Result<Connection> {
    copy_encrypting(&File::open(from)?, &mut File::create_new(to)?, cipher)?;
    match File::open(with_suffix(from, "-wal")) {
        Ok(wal) => copy_encrypting(&wal, &mut File::create_new(with_suffix(to, "-wal"))?, cipher)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    sqlite::open_copy(to, cipher)
}

fn read_sealed<T: Message + Default>(connection: &Connection, query: &str) -> io::Result<T> {
    let sealed: Vec<u8> = connection.query_row(query, [], |row| row.get(0)).map_err(failure)?;
    schema::unseal("a record", &sealed)
}

/// A copy of a member's log.
#[derive(Debug)]
pub struct LogCopy {
    connection: Connection,
    /// The member's group.
    pub group: ClusterId,
    /// The last entry; `None` if the log is empty or its end is damaged.
    pub last: Option<EntryId>,
}

impl LogCopy {
    /// Copies the log `from` to the new file `to`.
    ///
    /// # Errors
    /// The copy fails, or the log's group id cannot be read.
    pub fn open(from: &Path, to: &Path, cipher: &Cipher) -> io::Result<Self> {
        let connection = open_copy(from, to, cipher)?;
        let query = format!("SELECT value FROM meta WHERE key = '{}'", meta_key::OWNER);
        let owner: Owner = read_sealed(&connection, &query)?;
        let last = connection.query_row("SELECT term, idx FROM log ORDER BY idx DESC LIMIT 1", [], |row| {
            Ok((row.get::<_, i64>(0)?.cast_unsigned(), row.get::<_, i64>(1)?.cast_unsigned()))
        });
        let group = ClusterId::try_from(owner.cluster.as_ref()).map_err(schema::invalid)?;
        Ok(Self { connection, group, last: last.ok() })
    }

    /// The term and the payload of entry `index`, if it is present and intact.
    fn entry(&self, index: u64) -> Option<(u64, Vec<u8>)> {
        let mut query =
            self.connection.prepare_cached("SELECT term, payload, checksum FROM log WHERE idx = ?1").ok()?;
        let (term, payload, checksum): (i64, Vec<u8>, i64) =
            query.query_row([index.cast_signed()], |row| row.try_into()).ok()?;
        let term = term.cast_unsigned();
        (schema::row_checksum(index, term, &payload) == checksum.cast_unsigned()).then_some((term, payload))
    }
}

/// A copy of a member's state machine, of any format.
#[derive(Debug)]
pub struct StateCopy {
    /// The tables. Reading a damaged page fails.
    pub tables: Connection,
    /// The position, including replayed entries.
    pub position: Position,
    /// The number of voters in the group.
    pub voters: usize,
}

impl StateCopy {
    /// Copies the state machine `from` to the new file `to`.
    ///
    /// # Errors
    /// The copy fails, or the position cannot be read.
    pub fn open(from: &Path, to: &Path, cipher: &Cipher) -> io::Result<Self> {
        Self::from_connection(open_copy(from, to, cipher)?)
    }

    /// Copies a database from a backup to the new file `to`. The copy of an encrypted backup is encrypted with a key
    /// that is never stored.
    ///
    /// # Errors
    /// The copy fails, or the position cannot be read.
    pub fn of_backup(file: &BackupFile, to: &Path) -> io::Result<Self> {
        let cipher = file.sealed_with.as_ref().map_or(Cipher::NONE, |_| Cipher::new(&DataKey::generate()));
        file.extract(to, &cipher)?;
        Self::from_connection(sqlite::open_copy(to, &cipher)?)
    }

    fn from_connection(tables: Connection) -> io::Result<Self> {
        let mut position: Position = read_sealed(&tables, "SELECT position FROM consensus_state")?;
        position.level = position.level.max(FeatureLevel::FIRST.get());
        let voters = count_voters(&read_sealed(&tables, "SELECT membership FROM consensus_state")?);
        Ok(Self { tables, position, voters })
    }

    /// Checks every page of the copy.
    ///
    /// # Errors
    /// A page is damaged.
    pub fn check_pages(&self) -> io::Result<()> {
        let found: String = self.tables.query_row("PRAGMA quick_check(1)", [], |row| row.get(0)).map_err(failure)?;
        if found == "ok" { Ok(()) } else { Err(schema::invalid(format!("the database is damaged ({found})"))) }
    }

    /// Changes the tables as a restore at the time `wall` would: migrates them, and starts a new timeline.
    ///
    /// # Errors
    /// This build cannot restore the tables.
    pub fn rehearse_restore(&mut self, machine: &impl Machine, wall: WallTime) -> io::Result<()> {
        if self.position.level > machine.level().get() {
            return Err(schema::newer_build_error(format!(
                "feature level {} needs a newer build",
                self.position.level
            )));
        }
        let now = ClusterTime::from_millis(self.position.cluster_time);
        let at = RebuildContext { timeline: Timeline::starting_at(wall), now, from_backup: true };
        let tx = self.tables.transaction().map_err(failure)?;
        machine.check(&tx).map_err(failure)?;
        migrate(machine, &tx, &mut self.position, machine.level()).map_err(failure)?;
        machine.start_timeline(&tx, &at).and_then(|()| tx.commit()).map_err(failure)
    }

    /// Creates a new file at `path` with the initial state, to which no log entry has been applied.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn empty(machine: &impl Machine, path: &Path) -> io::Result<Self> {
        let mut tables = sqlite::open_copy(path, &Cipher::NONE)?;
        let tx = tables.transaction().map_err(failure)?;
        set_level_of_tables(&tx, FeatureLevel::FIRST).map_err(failure)?;
        machine.create(&tx).and_then(|()| tx.commit()).map_err(failure)?;
        let position =
            Position { format: schema::STATE_FORMAT, level: FeatureLevel::FIRST.get(), ..Position::default() };
        Ok(Self { tables, position, voters: 0 })
    }

    /// The last applied entry.
    pub fn applied(&self) -> Option<EntryId> {
        self.position.applied.map(|id| (id.term, id.index))
    }

    /// Applies the next entry, taking it from the first log in `logs` that holds an intact copy. Returns `false` if no
    /// log holds one. `logs` must be sorted with the most recent first. Like a new leader, this also applies entries
    /// that were not yet committed.
    ///
    /// # Errors
    /// The entry cannot be applied. The state is then unchanged.
    pub fn replay_next(&mut self, machine: &mut impl Machine, logs: &[LogCopy]) -> io::Result<bool> {
        let (term_min, index) = self.applied().map_or((0, 0), |(term, index)| (term, index + 1));
        let mut entries = logs.iter().filter_map(|log| log.entry(index));
        let Some((term, payload)) = entries.find(|(term, _)| *term >= term_min) else {
            return Ok(false);
        };
        let id = LogId { term, index };
        match payload.split_first() {
            Some((&schema::TAG_ENTRY, entry)) => self.apply(machine, id, Entry::decode(entry)?)?,
            Some((&schema::TAG_MEMBERSHIP, membership)) => self.voters = count_voters(&Membership::decode(membership)?),
            _ => {}
        }
        self.position.applied = Some(id);
        Ok(true)
    }

    fn apply<M: Machine>(&mut self, machine: &mut M, id: LogId, entry: Entry) -> io::Result<()> {
        let mut position = self.position.clone();
        position.cluster_time = position.cluster_time.max(entry.cluster_time);
        let epoch = position.leadership.map_or(0, |leadership| leadership.epoch);
        let tx = self.tables.transaction().map_err(failure)?;
        match entry.kind {
            Some(Kind::Commands(all)) => {
                for command in all.commands.into_iter().filter(|command| command.epoch.is_none_or(|own| own == epoch)) {
                    position.sequence += 1;
                    let at = CommandContext {
                        index: LogIndex::new(id.index),
                        sequence: position.sequence,
                        epoch: Epoch::new(epoch),
                        now: ClusterTime::from_millis(position.cluster_time),
                    };
                    // Ignores unknown fields, because pre-release commands have fields that are now reserved.
                    machine.apply(&tx, &at, M::Command::decode(command.body)?).map_err(failure)?;
                }
            }
            Some(Kind::LeaderStarted(started)) if started.term == id.term => {
                position.leadership = Some(Leadership { epoch: id.index, term: id.term, node: started.node });
            }
            Some(Kind::History(schema::HistoryStep { step: Some(step) })) => {
                position.history.get_or_insert_default();
                records::apply(machine, &tx, &mut position, &Membership::default(), id.index, step).map_err(failure)?;
            }
            Some(Kind::RaiseLevel(raise) | Kind::ForceLevel(raise)) if raise.level > machine.level().get() => {
                return Err(schema::newer_build_error(format!("feature level {} needs a newer build", raise.level)));
            }
            Some(Kind::RaiseLevel(raise) | Kind::ForceLevel(raise)) => {
                migrate(machine, &tx, &mut position, FeatureLevel::new(raise.level)).map_err(failure)?;
            }
            _ => {}
        }
        tx.commit().map_err(failure)?;
        self.position = position;
        Ok(())
    }
}

fn count_voters(membership: &Membership) -> usize {
    membership.configs.last().map_or(0, |voters| voters.nodes.len())
}

//! Turns a copy of a state machine into the first state of a new timeline, with one member.

use std::io;
use std::path::Path;
use std::sync::Arc;

use common::encryption::Cipher;
use prost::Message;
use proto::names::v1::VotePolicy;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, params};

use crate::engine::Entry;
use crate::history;
use crate::machine::{FeatureLevel, Machine, RebuildContext};
use crate::schema::{self, Identity, LogId, Membership, Position, Record, Voters};
use crate::sqlite::{self, Sync, failure};
use crate::state::applier::{apply_offline, check_level};
use crate::state::files::Files;
use crate::state::member_row::MemberRow;
use crate::state::tables;

/// The members in the tables of the stopped member in `directory`.
pub(crate) fn stored_members(directory: &Path, cipher: &Cipher) -> io::Result<Arc<[MemberRow]>> {
    tables::members(&open_stopped(directory, cipher)?)
}

/// The feature level and the voters in the tables of the stopped member in `directory`.
pub(crate) fn stored_voters(directory: &Path, cipher: &Cipher) -> io::Result<(FeatureLevel, Vec<MemberRow>)> {
    let connection = open_stopped(directory, cipher)?;
    let loaded = tables::load(&connection)?;
    let (position, membership) = loaded.ok_or_else(|| schema::invalid("the state machine is empty"))?;
    let mut voters = tables::members(&connection)?.to_vec();
    voters.retain(|row| membership.configs.iter().any(|config| config.nodes.contains(&row.node)));
    Ok((FeatureLevel::new(position.level), voters))
}

fn open_stopped(directory: &Path, cipher: &Cipher) -> io::Result<Connection> {
    let connection = sqlite::open_reader(&Files::open(directory, cipher, false)?.current(), cipher)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true).map_err(failure)?;
    Ok(connection)
}

/// A copy of a state machine that no member uses yet.
pub(crate) struct StagedState<M> {
    machine: M,
    connection: Connection,
    pub(crate) position: Position,
    membership: Membership,
}

impl<M: Machine> StagedState<M> {
    pub(crate) fn open(machine: M, path: &Path, cipher: &Cipher) -> io::Result<Self> {
        let mut connection = sqlite::open_writer(path, cipher, Sync::Full)?;
        let loaded = tables::load(&connection)?;
        let (position, membership) = loaded.ok_or_else(|| schema::invalid("the state machine is empty"))?;
        check_level(&machine, position.level)?;
        connection.transaction().and_then(|tx| machine.check(&tx)).map_err(failure)?;
        Ok(Self { machine, connection, position, membership })
    }

    pub(crate) fn members(&self) -> io::Result<Arc<[MemberRow]>> {
        tables::members(&self.connection)
    }

    pub(crate) fn apply(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        let tx = self.connection.transaction().map_err(failure)?;
        apply_offline(&mut self.machine, &tx, &mut self.position, &mut self.membership, entries)?;
        tx.commit().map_err(failure)
    }

    /// Makes `own` the only voter, at the log position `first`. The file is durable afterwards.
    pub(crate) fn start_timeline(
        mut self,
        at: &RebuildContext,
        first: LogId,
        own: &Identity,
        record: &Record,
    ) -> io::Result<()> {
        let tx = self.connection.transaction().map_err(failure)?;
        tables::migrate(&self.machine, &tx, &mut self.position, self.machine.level()).map_err(failure)?;
        let level = self.machine.level().get();
        self.machine.start_timeline(&tx, at).map_err(failure)?;
        history::tables::clear(&tx, &mut self.position).map_err(failure)?;
        let members = tables::members(&tx)?;
        record_new_place(&mut self.position, own, record, &members);
        if !keep_only(&tx, at, own, &Record { level, ..record.clone() }, &members).map_err(failure)? {
            return Err(schema::invalid("this member was decommissioned: use another one"));
        }
        let (timeline, cluster_time) = (at.timeline.get(), at.now.as_millis());
        let position =
            Position { applied: Some(first), sequence: timeline, timeline, cluster_time, level, ..self.position };
        let nodes = vec![own.node];
        let membership = Membership { log_id: Some(first), configs: vec![Voters { nodes: nodes.clone() }], nodes };
        tables::save_position(&tx, &position).map_err(failure)?;
        tables::save_membership(&tx, &membership).map_err(failure)?;
        tx.commit().map_err(failure)?;
        sqlite::checkpoint(&self.connection).map(drop)
    }
}

/// Records whether `own` takes the place of none of `members`, and the address that its row then loses.
fn record_new_place(position: &mut Position, own: &Identity, record: &Record, members: &[MemberRow]) {
    let is_replaced = |member: &MemberRow| member.record.control == record.control && member.record.host == record.host;
    position.is_rebuilt_elsewhere = !members.iter().any(is_replaced);
    if position.is_rebuilt_elsewhere
        && let Some(former) = members.iter().find(|member| member.node == own.node)
    {
        position.replaced_addresses.insert(0, former.record.control.clone());
        position.replaced_addresses.truncate(tables::FORMER_ADDRESSES_MAX as usize);
    }
}

/// Makes `own` the only active member. The others can rejoin under their ids. Returns false if `own` is retired.
fn keep_only(
    tx: &Connection,
    at: &RebuildContext,
    own: &Identity,
    record: &Record,
    members: &[MemberRow],
) -> rusqlite::Result<bool> {
    for member in members {
        // A member with a data address is deactivated (`active` = 0), so that administrators still see it. Other
        // members are forgotten (`active` = 2).
        let active = if member.record.data.is_empty() { 2 } else { 0 };
        tx.execute(
            "UPDATE consensus_members SET active = ?2, aside_since = ?3 WHERE node = ?1",
            [member.node.cast_signed(), active, at.now.as_millis().cast_signed()],
        )?;
    }
    let changed = tx.execute(
        "INSERT INTO consensus_members (node, nonce, active, record) VALUES (?1, ?2, 1, ?3)
         ON CONFLICT (node) DO UPDATE SET nonce = ?2, active = 1, record = ?3, aside_since = 0, vote_policy = ?4
         WHERE active != ?5",
        params![
            own.node.cast_signed(),
            own.nonce.as_ref(),
            record.encode_to_vec(),
            VotePolicy::Automatic as i32,
            tables::RETIRED
        ],
    )?;
    Ok(changed == 1)
}

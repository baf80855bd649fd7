//! Writes the state machine and the log of a new timeline into a member's staging directory.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use common::disk::{create_directories, sync_file};
use common::encryption::Cipher;
use common::ids::NodeId;
use common::time::ClusterTime;

use crate::backup_file::BackupFile;
use crate::log::READ_BYTES_MAX;
use crate::log::rows::{self, Rows};
use crate::machine::{Machine, RebuildContext};
use crate::member::data_dir::DataDir;
use crate::member::integrity::find_damaged_page;
use crate::member::own_key::OwnKey;
use crate::schema::{Identity, LOG_FORMAT, LogId, Owner, Record, Stage, Vote, invalid, meta_key};
use crate::settings::Settings;
use crate::sqlite::{failure, with_suffix};
use crate::state::{Files, MemberRow, StagedState};
use crate::timeline::Timeline;

/// A rebuild advances cluster time by the age of the source plus this margin. The margin is needed because the lost
/// history may have reached a later time: elections advance cluster time, and the survivor may have lagged.
const TIME_MARGIN: Duration = Duration::from_secs(600);
/// The highest term and cluster time of a source. The tables store both as signed numbers, and both must keep growing.
const POSITION_MAX: u64 = 1 << 62;

pub(super) enum Source {
    Survivor(Identity),
    /// `node` and `known` are the member's id and latest timeline, as recorded on its disks.
    Backup {
        file: BackupFile,
        node: Option<NodeId>,
        known: Timeline,
    },
}

pub(super) struct StagedTimeline {
    pub(super) identity: Identity,
    /// The last entry and the members of the old timeline.
    pub(super) last: LogId,
    pub(super) members: Arc<[MemberRow]>,
}

pub(super) fn stage<M: Machine + Default>(
    settings: &Settings,
    directory: &DataDir,
    source: &Source,
) -> io::Result<StagedTimeline> {
    let (staging, cipher) = (directory.staging_path(), directory.cipher());
    create_directories(&staging, 0o700)?;
    let path = Files::open(&staging, cipher, true)?.current();
    let written = copy_tables(directory, source, &path)?;
    if let Some(damage) = find_damaged_page(&path, cipher)? {
        return Err(invalid(format!("the database is damaged ({damage})")));
    }
    let mut state = StagedState::open(M::default(), &path, cipher)?;
    let (group, node, known) = match source {
        Source::Survivor(own) => {
            replay_log(&mut state, directory, own)?;
            (own.cluster.as_ref(), Some(own.node), own.timeline)
        }
        Source::Backup { file, node, known } => (file.group.bytes().as_slice(), node.map(NodeId::get), known.get()),
    };
    if state.position.cluster != group {
        return Err(invalid("the database belongs to another group"));
    }
    let last = state.position.applied.ok_or_else(|| invalid("the member has not received any metadata yet"))?;
    if last.term.max(state.position.cluster_time) > POSITION_MAX {
        return Err(invalid("the database is damaged (its term or its time is out of range)"));
    }
    let wall = settings.clock.wall();
    let timeline = Timeline::starting_at(wall);
    let age = (Duration::from_millis(wall.as_millis()) + TIME_MARGIN).checked_sub(written);
    let Some(age) = age.filter(|_| timeline.get() > last.index.max(known)) else {
        return Err(invalid("the clock of this machine is behind the time of the metadata: correct the clock"));
    };
    let members = state.members()?;
    let record =
        OwnKey::open(directory.path(), &settings.identity).map_err(invalid)?.with_public_keys(&settings.record);
    let namesake = members.iter().find(|member| member.record.name == record.name).map(|member| member.node);
    let identity = Identity {
        cluster: state.position.cluster.clone(),
        node: node.or(namesake).unwrap_or(timeline.get()),
        nonce: settings.new_nonce(),
        timeline: timeline.get(),
        ..settings.blank_identity(Stage::Member)
    };
    let first = LogId { term: timeline.first_term().max(last.term + 1), index: timeline.get() };
    let now = ClusterTime::from_millis(state.position.cluster_time) + age;
    let at = RebuildContext { timeline, now, from_backup: matches!(source, Source::Backup { .. }) };
    state.start_timeline(&at, first, &identity, &Record::from(&record))?;
    create_log(&staging, cipher, &identity, first)?;
    Ok(StagedTimeline { identity, last, members })
}

/// Copies the source's database to `target`. Returns the time of the source's last write, counted from 1970.
fn copy_tables(directory: &DataDir, source: &Source, target: &Path) -> io::Result<Duration> {
    if let Source::Backup { file, .. } = source {
        file.extract(target, directory.cipher())?;
        return Ok(Duration::from_millis(file.created.as_millis()));
    }
    let own = Files::open(directory.path(), directory.cipher(), false)?.current();
    copy(&own, target)?;
    let (mut written, wal) = (own.metadata()?.modified()?, with_suffix(&own, "-wal"));
    if wal.exists() && wal.metadata()?.len() > 0 {
        copy(&wal, &with_suffix(target, "-wal"))?;
        written = written.max(wal.metadata()?.modified()?);
    }
    Ok(written.duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut target = File::create_new(to)?;
    io::copy(&mut File::open(from)?, &mut target)?;
    sync_file(&target)
}

/// Applies all remaining entries of the survivor's log, even those not known to be committed. The leader may have
/// acknowledged an entry before this member learned of the commit (P1).
fn replay_log<M: Machine>(state: &mut StagedState<M>, directory: &DataDir, own: &Identity) -> io::Result<()> {
    let (rows, opened, _connection) = Rows::open(&directory.log_path(), directory.cipher(), &owner(own), false)?;
    let end = opened.last.map_or(0, |last| last.index() + 1);
    loop {
        let next = state.position.applied.map_or(0, |applied| applied.index + 1);
        if next >= end {
            return Ok(());
        }
        state.apply(rows.read(next..end, READ_BYTES_MAX)?.0)?;
    }
}

/// Creates a log that is purged up to `first`, so that every other member receives a snapshot.
fn create_log(staging: &Path, cipher: &Cipher, own: &Identity, first: LogId) -> io::Result<()> {
    let (_, _, mut connection) = Rows::open(&staging.join("log.db"), cipher, &owner(own), true)?;
    let tx = connection.transaction().map_err(failure)?;
    rows::purge(&tx, &first)?;
    rows::put_meta(&tx, meta_key::COMMITTED, &first)?;
    rows::put_meta(&tx, meta_key::VOTE, &Vote { term: first.term, node: own.node, committed: false })?;
    tx.commit().map_err(failure)
}

fn owner(own: &Identity) -> Owner {
    Owner { format: LOG_FORMAT, cluster: own.cluster.clone(), node: own.node }
}

//! Fixtures for the unit tests of the log and of the state machine.

use std::path::Path;
use std::sync::Arc;

use common::net::Network;
use common::random::Random;
use common::shutdown::Shutdown;
use common::time::{Clock, ClusterTime};
use openraft::entry::RaftEntry;
use rusqlite::Transaction;

use crate::engine::{Entry, LogId, Payload, leader};
use crate::machine::{CommandContext, Machine};
use crate::schema::{Kind, Tick, encode_entry};
use crate::settings::{Limits, Settings, Timings};
use crate::status::MemberRecord;

#[derive(Default)]
pub(crate) struct NoTables;

impl Machine for NoTables {
    type Command = ();
    type Reply = ();

    fn create(&self, _: &Transaction<'_>) -> rusqlite::Result<()> {
        Ok(())
    }

    fn apply(&mut self, _: &Transaction<'_>, _: &CommandContext, (): ()) -> rusqlite::Result<()> {
        Ok(())
    }
}

/// Settings of a single member without peers.
pub(crate) fn settings(directory: &Path) -> Settings {
    let files = tempfile::tempdir().unwrap();
    let authority = common::tls::Authority::open_or_create(files.path()).unwrap();
    let own = files.path().join("own");
    authority.issue(&common::tls::Role::Supernode, &[], &own).unwrap();
    Settings {
        directory: directory.to_owned(),
        keys: None,
        label: "names".to_owned(),
        role: common::tls::Role::Supernode,
        identity: Arc::new(common::tls::Identity::load(&own).unwrap()),
        record: MemberRecord::default(),
        join: Vec::new(),
        found: true,
        voters: 1,
        allows_single_voter: false,
        timings: Timings::default(),
        limits: Limits::default(),
        clock: Clock::real(),
        random: Random::system(),
        network: Network::tcp(None),
        shutdown: Shutdown::new(),
    }
}

pub(crate) fn id(term: u64, index: u64) -> LogId {
    LogId::new(leader(term), index)
}

/// An entry with the cluster time `millis`.
pub(crate) fn entry(id: LogId, millis: u64, kind: Kind) -> Entry {
    Entry::new_normal(id, Payload(encode_entry(ClusterTime::from_millis(millis), kind)))
}

pub(crate) fn tick(term: u64, index: u64) -> Entry {
    entry(id(term, index), index, Kind::Tick(Tick {}))
}

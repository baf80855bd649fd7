//! Checks the entries that a leader sends before they go into the log (P7).
//!
//! Every member applies the entries that a majority has stored, and replays them after a restart. An entry that makes
//! members fail would therefore stop the group permanently. This check rejects entries that this build cannot decode,
//! that have an implausibly late timestamp, or that change the voters in a way that no correct leader would.

use std::io;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use parking_lot::Mutex;
use prost::bytes::Bytes;

use crate::cluster_time::Timekeeper;
use crate::engine::{Entry, LogId, Membership, Payload, StoredMembership};
use crate::machine::FeatureLevel;
use crate::schema::{self, Kind, invalid, newer_build_error};

/// The commands and feature levels that this build can apply.
#[derive(Clone, Copy)]
pub(crate) struct KnownFormats {
    /// Fails for a command that the group's state machine cannot decode.
    pub(crate) read_command: fn(Bytes) -> io::Result<()>,
    /// The highest feature level that the group's state machine supports.
    pub(crate) level: FeatureLevel,
}

pub(crate) struct EntryCheck {
    known: KnownFormats,
    timekeeper: Arc<Timekeeper>,
    passed: Mutex<CheckedEntries>,
}

/// The entries that have passed the check. openraft may not have stored them yet.
#[derive(Default)]
struct CheckedEntries {
    /// The last Raft configuration.
    configuration: Option<Membership>,
    /// The index of the last entry.
    end: u64,
}

impl EntryCheck {
    pub(crate) fn new(known: KnownFormats, timekeeper: Arc<Timekeeper>) -> Self {
        Self { known, timekeeper, passed: Mutex::default() }
    }

    /// Whether the entries after `previous` can be appended without leaving a gap. `last` is the end of the log.
    /// After a gap, the preceding Raft configuration would be unknown.
    pub(crate) fn is_contiguous(&self, previous: Option<LogId>, last: Option<LogId>) -> bool {
        let end = self.passed.lock().end.max(last.map_or(0, |last| last.index()));
        previous.is_none_or(|previous| previous.index() <= end)
    }

    /// Checks `entries`. `committed` and `last` are the committed and the latest Raft configuration before these
    /// entries.
    /// Errors: `Unsupported` for entries that a newer build may have written, `InvalidData` for entries that no correct
    /// leader sends.
    pub(crate) fn check(
        &self,
        entries: &[Entry],
        committed: &StoredMembership,
        last: &StoredMembership,
    ) -> io::Result<()> {
        let checked = self.check_each(entries, committed, last);
        let mut passed = self.passed.lock();
        match (&checked, entries.last()) {
            (Ok(()), Some(entry)) => passed.end = entry.index(),
            (Ok(()), None) => {}
            // Forget the entries that passed earlier, because they may never have been stored. The leader resumes
            // sending after the last stored entry.
            (Err(_), _) => *passed = CheckedEntries::default(),
        }
        checked
    }

    fn check_each(&self, entries: &[Entry], committed: &StoredMembership, last: &StoredMembership) -> io::Result<()> {
        let committed_index = committed.log_id().as_ref().map_or(0, |id| id.index());
        for entry in entries {
            let index = entry.index();
            let within = |error: io::Error| io::Error::new(error.kind(), format!("log entry {index}: {error}"));
            match &entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Payload(payload)) => self.check_content(payload).map_err(within)?,
                // A resent entry, which Raft ignores.
                EntryPayload::Membership(_) if index <= committed_index => {}
                EntryPayload::Membership(next) => {
                    let mut passed = self.passed.lock();
                    let known = [committed, last].map(StoredMembership::membership);
                    if !known.into_iter().chain(&passed.configuration).any(|last| is_valid_transition(last, next)) {
                        return Err(within(invalid("invalid change of voters")));
                    }
                    passed.configuration = Some(next.clone());
                }
            }
        }
        Ok(())
    }

    fn check_content(&self, payload: &Bytes) -> io::Result<()> {
        let entry = schema::decode_entry(payload)?;
        let latest = self.timekeeper.latest_stamp().as_millis();
        if entry.cluster_time > latest {
            return Err(invalid(format!(
                "its time {} is above {latest}, the highest that a leader can have reached",
                entry.cluster_time
            )));
        }
        match entry.kind {
            Some(Kind::Commands(commands)) => {
                commands.commands.into_iter().try_for_each(|command| (self.known.read_command)(command.body))
            }
            Some(Kind::RaiseLevel(raise) | Kind::ForceLevel(raise)) if raise.level > self.known.level.get() => {
                Err(newer_build_error(format!(
                    "this build does not know feature level {}: upgrade this member",
                    raise.level
                )))
            }
            _ => Ok(()),
        }
    }
}

/// Whether a leader may change the Raft configuration `last` to `next`. Consecutive configurations share a voter set
/// (joint consensus), and each change removes at most one voter.
fn is_valid_transition(last: &Membership, next: &Membership) -> bool {
    let (old, new) = (last.get_joint_config(), next.get_joint_config());
    match (old.last(), new.last()) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(from), Some(to)) => new.iter().any(|voters| old.contains(voters)) && from.difference(to).count() <= 1,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use common::time::{Clock, ClusterTime};
    use openraft::EmptyNode;
    use tokio::sync::watch;

    use super::*;
    use crate::fixture::{entry, id, tick};
    use crate::schema::{Command, Commands, RaiseLevel, SetVotePolicy};
    use crate::state::AppliedPosition;

    fn membership(configs: &[&[u64]]) -> Membership {
        let configs: Vec<BTreeSet<u64>> = configs.iter().map(|voters| voters.iter().copied().collect()).collect();
        let nodes: BTreeMap<u64, EmptyNode> = configs.iter().flatten().map(|node| (*node, EmptyNode {})).collect();
        Membership::new(configs, nodes).unwrap()
    }

    #[test]
    fn entries_that_would_stop_the_group_are_refused_before_append() {
        let time = ClusterTime::from_millis(1_000_000);
        let applied = AppliedPosition { time, log_id: Some(id(1, 4)), ..AppliedPosition::default() };
        let timekeeper =
            Arc::new(Timekeeper::new(Clock::real(), watch::channel(applied).1, std::time::Duration::from_secs(2)));
        timekeeper.record_leader_time(1, crate::TimeEstimate { settled: time, ..Default::default() });
        let read_command = |body: Bytes| if body.is_empty() { Err(invalid("empty")) } else { Ok(()) };
        let check = EntryCheck::new(KnownFormats { read_command, level: FeatureLevel::new(2) }, timekeeper);
        let known = StoredMembership::new(Some(id(1, 4)), membership(&[&[1, 2, 3]]));
        let passes = |entry: Entry| check.check(&[entry], &known, &known).map_err(|error| error.kind());
        let members =
            |index, configs: &[&[u64]]| Entry::new(id(1, index), EntryPayload::Membership(membership(configs)));
        let command = |body: &'static str| {
            let commands = vec![Command { epoch: None, body: body.into() }];
            entry(id(1, 5), 1_000_000, Kind::Commands(Commands { commands }))
        };
        let raw = |bytes: &'static [u8]| Entry::new_normal(id(1, 5), Payload(Bytes::from_static(bytes)));
        let (refused, newer) = (Err(io::ErrorKind::InvalidData), Err(io::ErrorKind::Unsupported));
        assert_eq!(passes(tick(1, 5)), Ok(()));
        assert_eq!(passes(command("set")), Ok(()));
        assert_eq!(passes(command("")), refused);
        assert_eq!(passes(raw(&[schema::TAG_ENTRY, 0xff])), refused);
        assert_eq!(passes(raw(&[schema::TAG_ENTRY, 8, 1, 0xfa, 0x01, 0])), newer);
        assert_eq!(passes(entry(id(1, 5), u64::MAX, Kind::Tick(schema::Tick {}))), refused);

        let level = |level| passes(entry(id(1, 5), 1_000_000, Kind::RaiseLevel(RaiseLevel { level })));
        assert_eq!((level(2), level(3)), (Ok(()), newer));
        let policy =
            |policy| passes(entry(id(1, 5), 1_000_000, Kind::SetVotePolicy(SetVotePolicy { node: 1, policy })));
        assert_eq!((policy(1), policy(99)), (Ok(()), newer));

        assert_eq!(passes(members(5, &[&[3]])), refused, "a malicious member makes itself the only voter");
        assert_eq!(passes(members(5, &[&[1, 2, 3], &[3]])), refused, "the same in joint consensus");
        assert_eq!(passes(members(4, &[&[3]])), Ok(()), "ignored by Raft");
        // A change of voters whose second entry arrives before Raft has processed the first.
        assert_eq!(passes(members(5, &[&[1, 2, 3], &[1, 2, 4]])), Ok(()));
        assert_eq!(passes(members(6, &[&[1, 2, 4]])), Ok(()));

        // Entries after a gap are not accepted. Entries that passed the check count as part of the log, but only until
        // the next refusal.
        let may_follow = |index| check.is_contiguous(Some(id(1, index)), Some(id(1, 4)));
        assert!(check.is_contiguous(None, None) && may_follow(4) && may_follow(6) && !may_follow(7));
        assert_eq!(passes(members(7, &[&[3]])), refused);
        assert!(may_follow(4) && !may_follow(5));
    }
}

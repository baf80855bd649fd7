//! A model of how an upload becomes a version and how a version is reclaimed. It is the specification of the
//! protocol.
//!
//! The checker visits every state that the protocol can reach in a small installation, and checks the properties of
//! `properties.rs` in each state. The leader may crash, and messages may be lost, delayed, reordered or duplicated. The
//! state transitions come from `common::lifecycle`, which the product's logs also use.
//!
//! Read `state.rs` first for the state, `names.rs` and `cluster.rs` for the effect of each committed entry,
//! `protocol.rs`, `roles.rs` and `arrivals.rs` for the actions of each role, `properties.rs` and `repair.rs` for the
//! properties, and `rules.rs` for the rules that tests break on purpose.
//!
//! # What is modelled
//!
//! * **Names log** (supernodes): `OpenUpload` by key, `AbortUpload`, `Publish` with conditions that may fail, delete
//!   into the trash, restore, expiry with an outbox row, outcomes kept until acknowledged, and deletion of old
//!   sessions. A session may at first exist only in the leader's memory. If that leader crashes, the next leader
//!   records the session as lost, and the client opens its upload again. A leader may read outdated rows, miss the
//!   session of a key, and begin a second session.
//! * **Cluster log**: `Open`, `Seal`, `Abandon`, `Outcome`, `Release`, `Reclaim`, `Mark`, `Doom`, `Dropped`. The upload
//!   of a small file may exist only in the leader's memory until `Seal` records it.
//! * **Leader**: makes a decision based on the log, and commits the decision later. It may die before the commit. The
//!   next leader has only the log. A leader's memory is only a hint, and may be out of date. The memory is
//!   authoritative only for small files that no log has recorded. Their upload numbers become invalid when the leader
//!   dies. The leader also decides whether to drop stored chunks that are not in its log.
//! * **Client**: plans, writes, seals, sends a doomed chunk again, retries with the same key, aborts, or falls silent
//!   at any point. One client writes a new file. Another updates a file while someone deletes that file, and the update
//!   shares a chunk with the old version.
//! * **Nodes**: store chunks, tombstone them, and refuse late writes of tombstoned chunks. They obey a drop order from
//!   any epoch, which is safe because dooming a chunk is irreversible.
//! * **Messages**: are never removed once sent, so each may be delayed for any time, duplicated or lost. Each role
//!   sends every permitted message and makes every permitted decision immediately. Messages can already be delayed, so
//!   letting a role wait would add many equivalent states, but no new behavior.
//!
//! # What is left out
//!
//! * Raft itself: each log is one durable sequence of entries. The model covers a proposal that is committed although
//!   its proposer never learns of it, because every role acts only on the logs.
//! * Time: a deadline, a window or a timeout may end at any moment. So *minimum* times are not modelled either: the
//!   undo window of the trash, the deadline of a mark, reads in flight when a chunk is doomed.
//! * Changes of replicas: lost disks, repair, placement, receipts for deleted replicas, fencing of copy and adopt
//!   orders by epoch. A chunk is written to all nodes of the model at once. `replicas.rs` is a separate model of
//!   repair, return, drain and doom.
//! * Several clusters: `locations.rs` is a separate model of copy, release, drain and retirement.
//! * Erasure coding: `stripes.rs` is a separate model of the conversion between replicas and fragments.
//! * Mounts: `delegations/` is a separate model of grant, recall, expiry and election.
//! * Leases for small files, quotas, lost state and rebuild, and two clients that create the same
//!   path (the only race over the path is the update against the deletion).

// Upload numbers in messages come from the counter of the names log. An upload number without a row is a bug in the
// model, so indexing should panic.
#![allow(clippy::indexing_slicing)]

mod shared;
mod state;

mod cluster;
mod names;

mod arrivals;
mod protocol;
mod roles;

mod properties;
mod repair;
mod rules;

mod delegations;
mod locations;
mod replicas;
mod stripes;

use std::collections::BTreeSet;

// Links the harness, which selects the tests of a tier.
use dbfs_tests as _;
use stateright::{Checker, HasDiscoveries, Model};

use crate::protocol::{Protocol, UploadKind};
use crate::repair::QuiescenceCache;
use crate::rules::Broken;

/// A new file on two nodes, from its first message to its last tombstone, with two crashes of the leader.
fn new_file() -> Protocol {
    Protocol {
        writes: UploadKind::NewFile,
        nodes: 2,
        crashes_max: 2,
        names_crashes_max: 0,
        restores_max: 1,
        broken: None,
        settled: QuiescenceCache::default(),
    }
}

/// A small file on two nodes, with one crash of the leader. Until the seal, the upload is only in the leader's memory.
fn small_file() -> Protocol {
    Protocol { writes: UploadKind::SmallFile, crashes_max: 1, restores_max: 0, ..new_file() }
}

/// A small file on one node, with one crash of the names leader. At first, the session is only in that leader's memory.
fn small_session() -> Protocol {
    Protocol { nodes: 1, crashes_max: 0, names_crashes_max: 1, ..small_file() }
}

/// An update that shares a chunk with the current version, while someone deletes that version.
fn update() -> Protocol {
    Protocol { writes: UploadKind::Update, nodes: 1, crashes_max: 0, restores_max: 0, ..new_file() }
}

/// Checks all properties in every state. `states_min` detects a change that makes the model trivial.
fn assert_properties_hold(protocol: Protocol, states_min: usize) {
    // Use all cores: the largest scenario runs longer than all other tests, and one thread would leave the other cores
    // idle.
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let checker = protocol.checker().threads(cores).spawn_bfs().join();
    println!("{} states, {} steps deep", checker.unique_state_count(), checker.max_depth());
    checker.assert_properties();
    assert!(checker.unique_state_count() >= states_min, "the model reaches fewer states than expected");
}

/// Breaks one rule and expects the checker to find a violation of `property`.
fn assert_violation_found(scenario: Protocol, broken: Broken, property: &'static str) {
    let wanted = HasDiscoveries::AllOf(BTreeSet::from([property]));
    let protocol = Protocol { broken: Some(broken), ..scenario };
    let checker = protocol.checker().finish_when(wanted).spawn_bfs().join();
    let path = checker.assert_any_discovery(property);
    println!("{broken:?} breaks \"{property}\":");
    for action in path.into_actions() {
        println!("    {action:?}");
    }
}

#[test]
fn new_file_upload_is_safe_and_terminates() {
    assert_properties_hold(new_file(), 10_000);
}

#[test]
fn small_file_upload_is_safe_and_terminates() {
    assert_properties_hold(small_file(), 10_000);
}

#[test]
fn in_memory_session_is_safe_and_terminates() {
    assert_properties_hold(small_session(), 500_000);
}

#[test]
fn unrecorded_sessions_have_to_be_recorded_as_lost() {
    assert_violation_found(small_session(), Broken::LostNotRecorded, properties::ONE_OUTCOME);
}

#[test]
fn key_is_rechecked_when_its_session_gets_a_row() {
    assert_violation_found(small_session(), Broken::KeyNotLookedAtAgain, properties::ONE_VERSION_PER_KEY);
}

#[test]
fn dropping_chunks_of_in_memory_upload_violates_safety() {
    assert_violation_found(small_file(), Broken::UnrecordedIsDead, properties::READERS_FIND_CHUNKS);
}

#[test]
fn sealing_under_old_leader_number_violates_safety() {
    assert_violation_found(small_file(), Broken::SealUnderAnOldNumber, properties::READERS_FIND_CHUNKS);
}

#[test]
fn update_racing_with_a_delete_is_safe_and_terminates() {
    assert_properties_hold(update(), 250_000);
}

/// The same with two nodes, with a restore, and with a leader that dies.
#[test]
#[ignore = "soak"]
fn an_update_is_safe_in_wider_scenarios() {
    assert_properties_hold(Protocol { nodes: 2, ..update() }, 500_000);
    assert_properties_hold(Protocol { restores_max: 1, ..update() }, 500_000);
    assert_properties_hold(Protocol { crashes_max: 1, ..update() }, 500_000);
}

#[test]
fn doom_without_rechecking_manifests_violates_safety() {
    assert_violation_found(update(), Broken::DoomDoesNotLookAgain, properties::HELD_IS_NOT_DOOMED);
    assert_violation_found(update(), Broken::DoomDoesNotLookAgain, properties::READERS_FIND_CHUNKS);
}

#[test]
fn a_seal_may_not_name_a_doomed_chunk() {
    assert_violation_found(update(), Broken::SealNamesDoomed, properties::HELD_IS_NOT_DOOMED);
    assert_violation_found(update(), Broken::SealNamesDoomed, properties::READERS_FIND_CHUNKS);
}

#[test]
fn a_sealed_upload_may_not_be_abandoned() {
    assert_violation_found(new_file(), Broken::AbandonAfterSeal, properties::SEALED_OR_ABANDONED);
}

#[test]
fn treating_an_unknown_outcome_as_refused_violates_safety() {
    assert_violation_found(new_file(), Broken::UnknownIsRefused, properties::ONE_OUTCOME);
    assert_violation_found(new_file(), Broken::UnknownIsRefused, properties::RECLAIMED_ON_ORDERS);
    assert_violation_found(new_file(), Broken::UnknownIsRefused, properties::READERS_FIND_CHUNKS);
}

#[test]
fn treating_an_absent_session_as_refused_violates_safety() {
    assert_violation_found(new_file(), Broken::AbsentIsRefused, properties::ONE_OUTCOME);
}

#[test]
fn outcomes_are_kept_until_acknowledged() {
    assert_violation_found(new_file(), Broken::ForgetsTooEarly, properties::SETTLES);
}

#[test]
fn releases_are_sent_until_acknowledged() {
    assert_violation_found(new_file(), Broken::ReleaseSentOnce, properties::SETTLES);
}

#[test]
fn keys_have_to_be_remembered() {
    assert_violation_found(new_file(), Broken::KeyNotRemembered, properties::ONE_VERSION_PER_KEY);
}

#[test]
fn failure_needs_a_committed_abort() {
    assert_violation_found(new_file(), Broken::FailureWithoutAbort, properties::TOLD_THE_TRUTH);
}

#[test]
fn dropping_marked_chunks_before_doom_violates_safety() {
    assert_violation_found(update(), Broken::DropsMarked, properties::DROPPED_AFTER_DOOM);
    assert_violation_found(update(), Broken::DropsMarked, properties::READERS_FIND_CHUNKS);
}

#[test]
fn dropped_means_permanently_tombstoned_on_every_node() {
    assert_violation_found(new_file(), Broken::DroppedWithoutTombstones, properties::DROPPED_AFTER_DOOM);
    assert_violation_found(new_file(), Broken::TombstoneForgotten, properties::DROPPED_AFTER_DOOM);
}

//! Tests that after any tier command, every chunk still has its replicas or an intact copy in a tier (P6).

use proto::cluster_log::v1::{ForgetUploads, PublishOutcomes, command::Command as C, reply::Reply};
use proto::tier::v1::{Definition, Definitions, Owner};
use proto::tier_log::v1::{self as wire, step::Step};
use raft_server::recovery;

use super::log::{Log, attempt, attempt_bytes, chunk as sealed_chunk};
use crate::cluster::store::tiering::chunks::{self, TierChunk};
use crate::cluster::store::tiering::objects::{self, ObjectState};
use crate::cluster::store::tiering::summary::Summary;
use crate::cluster::store::{chunk, counter};
use crate::cluster::tier_health::TierHealth;
use crate::tiering::node::ChunkDescriptor;

pub(super) const TIER: u64 = 7;

impl Log {
    fn step(&mut self, step: Step) -> Reply {
        self.apply(C::Tier(wire::Step { step: Some(step) }))
    }

    pub(super) fn end_object(&mut self, object: u64, damaged: bool) {
        let verified = Some(verified(object, damaged));
        self.step(Step::EndObject(wire::EndObject { tier_id: TIER, bytes: 100, encrypted: false, verified }));
    }

    /// Returns the state of `object` after an attempt to doom it.
    pub(super) fn doom_object(&mut self, object: u64) -> ObjectState {
        self.step(Step::Doom(wire::Objects { objects: vec![object] }));
        objects::find(&self.connection, object).unwrap().unwrap().state
    }

    fn take_over(&mut self, names_timeline: u64, cluster_timeline: u64) {
        let owner = Some(Owner { names_timeline, cluster_timeline });
        let tiers = vec![Definition { id: TIER, owner, ..Definition::default() }];
        self.step(Step::Define(Definitions { tiers, policy_revision: 1, uses_erasure: false }));
    }

    fn tier_chunk(&self) -> TierChunk {
        chunks::find(&self.connection, attempt(1)).unwrap().unwrap()
    }
}

fn verified(object: u64, damaged: bool) -> wire::Verified {
    let records = vec![wire::Record { attempt: attempt_bytes(1), position: 48, damaged }];
    wire::Verified { object, records, drop_delay_millis: 0, keeps_replicas: false }
}

/// Returns a log in which one chunk is due to be moved, and the upload of object 1 has begun.
pub(super) fn log_with_pending_move() -> Log {
    let mut log = Log::with_nodes(2);
    let tiers = vec![Definition { id: TIER, ..Definition::default() }];
    log.step(Step::Define(Definitions { tiers, policy_revision: 1, uses_erasure: false }));
    log.open_and_seal(1, &[1]);
    log.record_outcome(1, true);
    let versions =
        vec![wire::Assignment { version: 1, tier_id: Some(TIER), move_in_millis: Some(0), ..Default::default() }];
    log.step(Step::Assign(wire::Assign { versions }));
    assert_eq!(log.step(Step::BeginObject(TIER)), Reply::Object(1));
    log
}

#[test]
fn object_is_either_doomed_or_used_whichever_is_committed_first() {
    let doom = || Step::Doom(wire::Objects { objects: vec![1] });
    let mut log = log_with_pending_move();
    log.step(doom());
    log.end_object(1, false);
    assert!(log.tier_chunk().object == 0 && log.drop_orders(1).is_empty());

    let mut log = log_with_pending_move();
    log.end_object(1, false);
    log.step(doom());
    assert_eq!(objects::find(&log.connection, 1).unwrap().unwrap().state, ObjectState::Stored);
}

#[test]
fn unconfirmed_recovery_dooms_no_object_and_moves_no_chunk() {
    let mut log = log_with_pending_move();
    assert_eq!(log.step(Step::BeginObject(TIER)), Reply::Object(2));
    recovery::pause_reclaim(&log.connection).unwrap();
    log.end_object(1, false);
    assert_eq!((log.doom_object(2), log.tier_chunk().moved), (ObjectState::Writing, false));

    recovery::confirm(&log.connection).unwrap();
    log.step(Step::Verified(verified(1, false)));
    assert_eq!((log.doom_object(2), log.tier_chunk().moved), (ObjectState::Doomed, true));
}

#[test]
fn unconfirmed_recovery_withholds_the_drops_of_earlier_moves() {
    let log = log_with_pending_move();
    let mut health = TierHealth::default();
    health.audited.insert(TIER);
    let allows_drops = || health.working(&Summary::read(&log.connection).unwrap()).contains(&TIER);
    assert!(allows_drops());
    recovery::pause_reclaim(&log.connection).unwrap();
    assert!(!allows_drops());
}

#[test]
fn tier_is_read_only_after_a_confirmed_rebuild_until_it_is_taken_over() {
    for (timeline, names, cluster) in [(recovery::TIMELINE, 0, 100), (counter::NAMES_TIMELINE, 100, 0)] {
        let mut log = log_with_pending_move();
        assert_eq!(log.step(Step::BeginObject(TIER)), Reply::Object(2));
        timeline.set(&log.connection, 100).unwrap();
        log.end_object(1, false);
        assert_eq!(log.step(Step::BeginObject(TIER)), Reply::Object(0));
        assert_eq!((log.doom_object(2), log.tier_chunk().moved), (ObjectState::Writing, false));
        let survey = objects::survey(&log.connection, TIER).unwrap();
        assert_eq!((survey.unused_objects, survey.last_object), (1, 2));

        log.take_over(names, cluster);
        log.step(Step::Verified(verified(1, false)));
        assert_eq!((log.doom_object(2), log.tier_chunk().moved), (ObjectState::Doomed, true));
        assert_ne!(log.step(Step::BeginObject(TIER)), Reply::Object(0));

        // A takeover does not extend to a later rebuild.
        timeline.set(&log.connection, 200).unwrap();
        assert_eq!(log.step(Step::BeginObject(TIER)), Reply::Object(0));
    }
}

#[test]
fn damage_found_after_a_move_withholds_the_drop_orders() {
    let mut log = log_with_pending_move();
    log.end_object(1, false);
    assert_eq!(log.drop_orders(1).len(), 1);
    log.step(Step::Verified(verified(1, true)));
    assert_eq!(log.drop_orders(1), []);
}

#[test]
fn object_of_a_lost_history_replaces_a_missing_one_even_if_its_read_fails() {
    let mut log = log_with_pending_move();
    log.end_object(1, false);
    recovery::TIMELINE.set(&log.connection, 100).unwrap();
    log.step(Step::Verified(verified(1, true)));
    log.end_object(2, true);
    assert_eq!(log.tier_chunk().object, 2);
}

#[test]
fn recalled_chunk_gets_the_replication_factor_of_the_update_that_kept_it() {
    let mut log = log_with_pending_move();
    log.open_and_seal_with(3, 2, vec![sealed_chunk(1, &[])]);
    log.record_outcome(2, true);
    log.end_object(1, false);
    log.step(Step::Verified(verified(1, true)));
    assert_eq!(chunk::find(&log.connection, attempt(1)).unwrap().unwrap().copies, 3);
}

#[test]
fn newest_version_decides_when_a_shared_chunk_moves() {
    let mut log = log_with_pending_move();
    log.open_and_seal_with(2, 2, vec![sealed_chunk(1, &[])]);
    log.record_outcome(2, true);
    let assign = |(version, millis)| wire::Assignment {
        version,
        tier_id: Some(TIER),
        move_in_millis: Some(millis),
        ..Default::default()
    };
    log.step(Step::Assign(wire::Assign { versions: [(2, 60_000), (1, 0)].map(assign).to_vec() }));
    log.end_object(1, false);
    assert!(log.tier_chunk().object == 1 && !log.tier_chunk().moved);
}

#[test]
fn kept_chunk_can_be_read_from_a_tier_after_its_first_version_is_forgotten() {
    let mut log = log_with_pending_move();
    log.open_and_seal_with(2, 2, vec![sealed_chunk(1, &[])]);
    log.record_outcome(2, true);
    log.release(&[(1, 1)]);
    log.mark(1, 10);
    log.apply(C::PublishOutcomes(PublishOutcomes { outcomes: Vec::new(), acknowledged: vec![1] }));
    let forget = ForgetUploads { ended_before_millis: log.now + 1, upload_ids: vec![1] };
    assert_eq!(log.apply(C::ForgetUploads(forget)), Reply::Rows(1));
    assert!(ChunkDescriptor::find(&log.connection, attempt(1)).unwrap().is_some());
}

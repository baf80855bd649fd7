//! Runs every command that destroys content in a cluster under every kind of incomplete evidence (P6).

use common::ids::{DiskId, VersionId};
use common::lifecycle::Version;
use proto::cluster_log::v1::{self as wire, command::Command as C, reply::Reply};
use raft_server::recovery;

use super::log::{Log, replica};
use super::repair::{drop_surplus, replicate};
use super::tiering::log_with_pending_move;
use crate::cluster::store::recovery::refused_after;
use crate::cluster::store::safeguard::{self, Target};
use crate::cluster::store::tiering::objects::ObjectState;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Doubt {
    Restored,
    /// Recovered from one survivor.
    Recovered,
    /// Two nodes have chunks that the tables never planned.
    LostState,
    /// The disk of node 3, which has the newest replica or a fragment.
    AbsentDisk,
}
use Doubt::{AbsentDisk, LostState, Recovered, Restored};

impl Doubt {
    fn begin(self, log: &mut Log) {
        match self {
            Restored => recovery::pause_reclaim(&log.connection).unwrap(),
            Recovered => {
                recovery::TIMELINE.set(&log.connection, 1000).unwrap();
                recovery::require_confirmation(&log.connection).unwrap();
            }
            LostState => (1..=2).for_each(|node_id| drop(log.apply(C::HoldReclaim(wire::HoldReclaim { node_id })))),
            AbsentDisk => drop(log.apply_heartbeat(3, &[])),
        }
    }
}

struct Path {
    name: &'static str,
    held_by: &'static [Doubt],
    prepare: fn() -> Log,
    /// Returns whether content is destroyed.
    destroy: fn(&mut Log) -> bool,
}

fn is_dropping(log: &mut Log) -> bool {
    log.now += 1000;
    !log.drop_orders(1).is_empty()
}

fn with_sealed_version() -> Log {
    Log::with_sealed(3, &[1])
}

fn reclaim(log: &mut Log) -> bool {
    log.mark(1, 10);
    log.now += 1000;
    log.doom(&[1]);
    is_dropping(log)
}

const PATHS: &[Path] = &[
    Path {
        name: "released version",
        held_by: &[Restored, Recovered, LostState],
        prepare: with_sealed_version,
        destroy: |log| {
            log.release(&[(1, 1)]);
            reclaim(log)
        },
    },
    Path {
        name: "surplus replica",
        held_by: &[Restored, LostState, AbsentDisk],
        prepare: || {
            let mut log = with_sealed_version();
            replicate(&mut log, 3, 1);
            log
        },
        destroy: |log| {
            drop_surplus(log, 1, replica(1));
            is_dropping(log)
        },
    },
    Path {
        name: "replicas of a coded chunk",
        held_by: &[Restored, Recovered, LostState, AbsentDisk],
        prepare: || Log::with_fragments(4).0,
        destroy: |log| {
            log.convert("finish");
            is_dropping(log)
        },
    },
    Path {
        name: "replicas of a tiered chunk",
        held_by: &[Restored, Recovered, LostState],
        prepare: log_with_pending_move,
        destroy: |log| {
            log.end_object(1, false);
            is_dropping(log)
        },
    },
    Path {
        name: "unused object in a tier",
        held_by: &[Restored, Recovered, LostState],
        prepare: log_with_pending_move,
        destroy: |log| log.doom_object(1) == ObjectState::Doomed,
    },
];

#[test]
fn each_path_waits_exactly_while_its_evidence_is_incomplete() {
    let mut wrong = Vec::new();
    for path in PATHS {
        assert!((path.destroy)(&mut (path.prepare)()), "{}", path.name);
        for doubt in [Restored, Recovered, LostState, AbsentDisk] {
            let mut log = (path.prepare)();
            doubt.begin(&mut log);
            if (path.destroy)(&mut log) == path.held_by.contains(&doubt) {
                wrong.push(format!("{} during {doubt:?}", path.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn confirmation_gives_up_only_the_strays_of_the_disks_that_it_names() {
    let mut log = Log::with_nodes(2);
    let allowed = |log: &Log| {
        [1, 2, 9].map(|disk| safeguard::allows(&log.connection, Target::Strays(Some(DiskId::new([disk; 16])))).unwrap())
    };
    Recovered.begin(&mut log);
    log.apply(C::ConfirmRecovery(wire::ConfirmRecovery { examined_disks: vec![vec![1; 16].into()] }));
    assert_eq!(allowed(&log), [true, false, false]);
    log.apply(C::ReopenRecovery(wire::ReopenRecovery {}));
    assert_eq!(allowed(&log), [false; 3]);
}

#[test]
fn version_that_restored_supernodes_refuse_can_be_recovered() {
    let mut log = with_sealed_version();
    log.apply(C::FollowNames(wire::FollowNames { names_timeline: 1000, reclaim_paused: true, ..Default::default() }));
    log.record_outcome(1, false);
    assert_eq!(refused_after(&log.connection, VersionId::new(0), 9).unwrap(), [(VersionId::new(1), 10)]);
    let command = wire::RebuildVersion { version: 1, digest: vec![1; 32].into(), copies: 2, ..Default::default() };
    assert_eq!(log.apply(C::RebuildVersion(command)), Reply::Rows(1));
    log.apply(C::ConfirmRecovery(wire::ConfirmRecovery::default()));
    assert_eq!((reclaim(&mut log), log.version_state(1)), (false, Some(Version::Published)));
}

#[test]
fn divergence_of_the_supernodes_holds_content_once() {
    let mut log = with_sealed_version();
    let follow = C::FollowNames(wire::FollowNames { names_divergence: 1000, ..Default::default() });
    log.apply(follow.clone());
    log.record_outcome(1, false);
    assert!(!reclaim(&mut log));
    log.apply(C::ConfirmRecovery(wire::ConfirmRecovery::default()));
    // The supernodes are confirmed last, so a heartbeat may repeat their divergence.
    log.apply(follow);
    assert!(safeguard::allows(&log.connection, Target::Versions).unwrap());
}

//! Checks the state tables as a whole: their codes and fail points, and that each event leads to its target state.

use std::collections::BTreeSet;

use super::*;

/// Checks the properties that all tables share.
macro_rules! check {
    ($states:ident, $events:ident, codes $codes:expr, moves $moves:expr) => {{
        let codes: Vec<(u8, &str)> = $states::ALL.iter().map(|s| (s.code(), s.word())).collect();
        assert_eq!(codes, $codes, "codes on disk never change their meaning");
        for state in $states::ALL {
            assert_eq!($states::from_code(state.code()), Ok(*state));
            assert_eq!(state.to_string(), state.word());
        }
        for code in [0, 99, 255] {
            assert_eq!($states::from_code(code), Err(UnknownCode { thing: $states::THING, code }));
        }
        let mut moves = 0;
        for event in $events::ALL {
            let mut sources = 0;
            for state in $states::ALL {
                match state.next(*event) {
                    Ok(next) => {
                        assert_eq!(next, event.target(), "{state} on {event}");
                        assert_ne!(next, *state, "{state} on {event} must change the state");
                        sources += 1;
                    }
                    Err(refused) => {
                        assert_eq!(refused.repeated, event.target() == *state, "{state} on {event}");
                    }
                }
            }
            assert!(sources > 0, "{event} applies to no state");
            moves += sources;
        }
        assert_eq!(moves, $moves, "the number of transitions of a {}", $states::THING);
    }};
}

#[test]
fn lifecycle_tables_are_complete_and_transition_names_are_unique() {
    check!(Session, SessionEvent, codes [(1, "open"), (2, "published"), (3, "refused"), (4, "aborted")], moves 3);
    check!(Upload, UploadEvent, codes [(1, "open"), (2, "sealed"), (3, "abandoned")], moves 2);
    check!(
        Version, VersionEvent,
        codes [(1, "sealed"), (2, "published"), (3, "refused"), (4, "trashed"), (5, "released"), (6, "gone")],
        moves 7
    );
    check!(Chunk, ChunkEvent, codes [(1, "live"), (2, "marked"), (3, "doomed"), (4, "dropped")], moves 4);
    check!(
        Replica, ReplicaEvent,
        codes [(1, "writing"), (2, "stored"), (3, "suspect"), (4, "leaving"), (5, "tombstoned")],
        moves 7
    );
    check!(
        Node, NodeEvent,
        codes [(1, "joining"), (2, "live"), (3, "suspect"), (4, "dead"), (5, "draining"), (6, "gone"), (7, "drained")],
        moves 13
    );
    let transitions = TRANSITIONS.concat();
    assert_eq!(transitions.iter().collect::<BTreeSet<_>>().len(), transitions.len(), "one name per transition");
}

#[test]
fn sealed_and_abandoned_exclude_each_other() {
    let refused = Upload::Sealed.next(UploadEvent::Abandon).unwrap_err();
    assert!(!refused.repeated);
    assert_eq!(refused.to_string(), "upload.abandoned does not apply: the upload is sealed");
    assert!(Upload::Abandoned.next(UploadEvent::Seal).is_err());
    assert!(Upload::Sealed.next(UploadEvent::Seal).unwrap_err().repeated);
}

/// A version's row in the cluster log may skip states that the names group does not report, but the row never makes a
/// transition that the full life cycle cannot make.
#[test]
fn cluster_transitions_are_reachable_in_the_full_lifecycle() {
    let reaches = |from: Version, to: Version| {
        let mut seen = BTreeSet::from([from]);
        let mut work = vec![from];
        while let Some(state) = work.pop() {
            let next = VersionEvent::ALL.iter().filter_map(|event| state.next(*event).ok());
            work.extend(next.filter(|state| seen.insert(*state)));
        }
        seen.contains(&to)
    };
    for state in Version::ALL {
        for event in VersionEvent::ALL {
            match state.next_in_cluster(*event) {
                Ok(ClusterMove::To(next)) => {
                    assert_eq!(next, event.target());
                    assert!(reaches(*state, next), "{state} on {event}");
                }
                Ok(ClusterMove::AlreadyThere) => {
                    assert!(reaches(event.target(), *state) || *state == Version::Gone)
                }
                Err(_) => {}
            }
        }
    }
    assert_eq!(Version::Sealed.next_in_cluster(VersionEvent::Release), Ok(ClusterMove::To(Version::Released)));
    assert!(Version::Sealed.next_in_cluster(VersionEvent::Reclaim).is_err(), "an undecided version is kept");
    assert!(Version::Published.next_in_cluster(VersionEvent::Refuse).is_err());
    assert!(Version::Refused.next_in_cluster(VersionEvent::Publish).is_err());
}

#[test]
fn leaving_or_tombstoned_replica_never_counts_again() {
    for event in ReplicaEvent::ALL {
        for state in [Replica::Leaving, Replica::Tombstoned] {
            assert!(!state.next(*event).is_ok_and(Replica::counts), "{state} on {event}");
        }
    }
}

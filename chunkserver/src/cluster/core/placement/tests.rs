//! Tests of placement, with seeded random numbers so that failures are reproducible.

use std::collections::{BTreeMap, BTreeSet};

use proptest::{prop_assert, prop_assert_eq, prop_assert_ne, proptest};

use super::*;

const GIB: u64 = 1 << 30;

fn candidate(node: u64, zone: u64, host: u64) -> Candidate {
    Candidate {
        domain: Domain { node: NodeId::new(node), zone: format!("z{zone}"), host: format!("h{host}") },
        cpu_permille: 100,
        memory_permille: 100,
        free_bytes: 100 * GIB,
        ..Candidate::default()
    }
}

fn sets(candidates: &[Candidate]) -> CopySets {
    let domains: Vec<Domain> = candidates.iter().map(|one| one.domain.clone()).collect();
    CopySets::new(&domains)
}

fn avoiding(nodes: &[NodeId]) -> Avoided {
    Avoided { nodes: nodes.to_vec(), ..Avoided::default() }
}

fn primaries(candidates: &[Candidate], tries: usize) -> BTreeMap<u64, usize> {
    let (sets, random) = (sets(candidates), Random::seeded(5));
    let mut counts = BTreeMap::new();
    for _ in 0..tries {
        let place = place(candidates, &sets, 2, 1, &Avoided::default(), &random).unwrap();
        *counts.entry(place.primary.get()).or_default() += 1;
    }
    counts
}

proptest! {
    #[test]
    fn placement_uses_eligible_nodes_and_maximizes_their_spread(
        seed in 0..u64::MAX,
        shape in proptest::collection::vec((0..3_u64, 0..6_u64, 0..3_u64), 1..20),
        avoid in proptest::collection::vec(1..20_u64, 0..4),
    ) {
        let candidates: Vec<Candidate> = (1..).zip(&shape).map(|(node, (zone, host, room))| {
            let mut one = candidate(node, *zone, *zone * 10 + *host);
            one.free_bytes = room * GIB;
            one
        }).collect();
        let avoid: Vec<NodeId> = avoid.into_iter().map(NodeId::new).collect();
        let usable: Vec<&Candidate> = candidates.iter()
            .filter(|one| one.free_bytes >= GIB && !avoid.contains(&one.domain.node))
            .collect();
        match place(&candidates, &sets(&candidates), 2, GIB, &avoiding(&avoid), &Random::seeded(seed)) {
            Err(_) => prop_assert!(usable.len() < 2),
            Ok(found) => {
                let delegate = found.delegate.expect("two copies were asked for");
                prop_assert_ne!(found.primary, delegate);
                let of = |node| usable.iter().find(|one| one.domain.node == node).copied();
                let (primary, delegate) = (of(found.primary).expect("usable"), of(delegate).expect("usable"));
                let best = usable.iter()
                    .filter(|one| one.domain.node != found.primary)
                    .map(|one| closeness(&primary.domain, &one.domain))
                    .min();
                prop_assert_eq!(Some(closeness(&primary.domain, &delegate.domain)), best);
            }
        }
    }
}

#[test]
fn nodes_that_have_just_started_get_an_equal_share() {
    for loads in [[1000, 0, 0], [1000, 1000, 0], [1, 0, 1], [0, 0, 0]] {
        let with_load = |(node, cpu_permille)| Candidate { cpu_permille, ..candidate(node, node, node) };
        let mut candidates: Vec<Candidate> = (1..).zip(loads).map(with_load).collect();
        estimate_unmeasured_load(&mut candidates);
        let counts = primaries(&candidates, 3_000);
        assert!(counts.values().all(|count| (850..1_150).contains(count)), "{loads:?}: {counts:?}");
    }
}

#[test]
fn load_moves_chunks_elsewhere() {
    let mut candidates = vec![candidate(1, 1, 1), candidate(2, 2, 2), candidate(3, 3, 3)];
    let even = primaries(&candidates, 3_000);
    assert!(even.values().all(|count| (850..1_150).contains(count)), "{even:?}");
    let spoil: [fn(&mut Candidate); 4] = [
        |one| one.cpu_permille = 900,
        |one| one.memory_permille = 950,
        |one| one.free_bytes = 10 * GIB,
        |one| one.in_flight_bytes = GIB,
    ];
    for change in spoil {
        let calm = candidates[0].clone();
        change(&mut candidates[0]);
        let counts = primaries(&candidates, 3_000);
        assert!(counts.get(&1).is_none_or(|count| *count < 600), "{:?}: {counts:?}", candidates[0]);
        candidates[0] = calm;
    }
}

/// Places `count` chunks of 8 MiB, none of which arrives meanwhile. Returns the number of replicas of each node.
fn burst(mut candidates: Vec<Candidate>, count: usize, seed: u64) -> Vec<u64> {
    const LENGTH: u64 = 8 << 20;
    let sets = sets(&candidates);
    let random = Random::seeded(seed);
    for _ in 0..count {
        for node in place(&candidates, &sets, 2, LENGTH, &Avoided::default(), &random).unwrap().nodes() {
            candidates[node.get() as usize - 1].in_flight_bytes += LENGTH;
        }
    }
    candidates.iter().map(|one| one.in_flight_bytes / LENGTH).collect()
}

#[test]
fn concurrent_chunks_load_equal_nodes_evenly_and_a_small_disk_by_its_space() {
    for seed in 0..20 {
        let counts = burst((1..=16).map(|node| candidate(node, node, node)).collect(), 48, seed);
        assert!(counts.iter().all(|count| (5..=7).contains(count)), "seed {seed}: {counts:?}");
    }
    let mut candidates: Vec<Candidate> = (1..=4).map(|node| candidate(node, node, node)).collect();
    candidates[0].free_bytes = 10 * GIB;
    let counts = burst(candidates, 100, 1);
    assert!((5..=14).contains(&counts[0]), "{counts:?}");
}

#[test]
fn primary_is_on_the_machine_of_the_sender_unless_that_is_full_slow_or_unreachable() {
    let local_primaries = |change: fn(&mut Candidate), primaries: &[u64]| {
        let mut candidates: Vec<Candidate> = (1..=8).map(|node| candidate(node, node, node)).collect();
        change(&mut candidates[0]);
        let primaries = primaries.iter().copied().map(NodeId::new).collect();
        let avoid = Avoided { hosts_other_than: Some("h1".to_owned()), primaries, ..Avoided::default() };
        let sets = sets(&candidates);
        let random = Random::seeded(5);
        let places = (0..100).map(|_| place(&candidates, &sets, 2, 1, &avoid, &random).unwrap());
        places.filter(|place| place.primary.get() == 1).count()
    };
    assert_eq!(local_primaries(|one| one.in_flight_bytes = GIB, &[]), 100);
    assert!(local_primaries(|one| one.free_bytes = 40 * GIB, &[]) < 20);
    assert!(local_primaries(|one| one.disk_latency = Duration::from_secs(1), &[]) < 5);
    assert_eq!(local_primaries(|_| {}, &[1]), 0);
}

#[test]
fn pairs_stay_within_the_copy_sets() {
    let candidates: Vec<Candidate> = (1..=24).map(|node| candidate(node, node % 4, node)).collect();
    let (sets, random) = (sets(&candidates), Random::seeded(9));
    let mut pairs = BTreeSet::new();
    for _ in 0..5_000 {
        let found = place(&candidates, &sets, 2, 1, &Avoided::default(), &random).unwrap();
        let (one, other) = (found.primary, found.delegate.unwrap());
        pairs.insert((one.min(other), one.max(other)));
    }
    assert!(pairs.len() <= sets.pairs(), "{} pairs", pairs.len());
    assert!(sets.pairs() < 24 * 23 / 2);
}

#[test]
fn a_slow_disk_gets_few_chunks_unless_all_are_slow_or_its_zone_is_needed() {
    let chunks_of_first = |zones: [u64; 3], millis: [u64; 3]| {
        let node = |at: usize| Candidate {
            disk_latency: Duration::from_millis(millis[at]),
            ..candidate(at as u64 + 1, zones[at], at as u64)
        };
        let (candidates, random) = ([0, 1, 2].map(node), Random::seeded(5));
        let sets = sets(&candidates);
        let places = (0..3000).map(|_| place(&candidates, &sets, 2, 1, &Avoided::default(), &random).unwrap());
        places.filter(|place| place.nodes().any(|node| node.get() == 1)).count()
    };
    assert!((1..60).contains(&chunks_of_first([1, 1, 1], [400, 2, 2])));
    assert!(chunks_of_first([1, 1, 1], [400, 200, 200]) > 1800);
    assert!(chunks_of_first([1, 1, 1], [40, 1, 1]) > 1800, "a spinning disk among flash disks must not count as slow");
    assert_eq!(chunks_of_first([2, 1, 1], [400, 2, 2]), 3000);
}

#[test]
fn refusal_reports_missing_nodes_or_space() {
    let mut candidates = vec![candidate(1, 1, 1), candidate(2, 1, 1)];
    let sets = sets(&candidates);
    let random = Random::seeded(1);
    let avoid = [NodeId::new(2)];
    let few = Refusal::NotEnoughNodes { available: 1, needed: 2 };
    assert_eq!(place(&candidates, &sets, 2, 1, &avoiding(&avoid), &random), Err(few));
    let alone = place(&candidates, &sets, 1, 1, &avoiding(&avoid), &random).unwrap();
    assert_eq!((alone.primary, alone.delegate), (NodeId::new(1), None));
    let both = place(&candidates, &sets, 1, 1, &Avoided::default(), &random).unwrap();
    assert!(both.delegate.is_some());
    candidates[0].free_bytes = 0;
    let full = Refusal::NoSpace { needed: 2, bytes: 1 };
    assert_eq!(place(&candidates, &sets, 2, 1, &Avoided::default(), &random), Err(full));
    assert!(place(&[], &sets, 1, 1, &Avoided::default(), &random).is_err());
}

/// All pairs of primary and delegate that are chosen among three nodes, of which 1 and 2 share a host.
fn pairs(cuts: &[(u64, u64)], unreachable: &[u64], avoided_primaries: &[u64]) -> Vec<(u64, u64)> {
    let candidates = [candidate(1, 1, 1), candidate(2, 1, 1), candidate(3, 2, 2)];
    let mut paths = DataPaths::default();
    paths.unreachable.extend(unreachable.iter().copied().map(NodeId::new));
    for (from, to) in cuts {
        paths.broken.entry(NodeId::new(*from)).or_default().insert(NodeId::new(*to));
    }
    let primaries = avoided_primaries.iter().copied().map(NodeId::new).collect();
    let avoid = Avoided { primaries, paths: Arc::new(paths), ..Avoided::default() };
    let random = Random::seeded(5);
    let placed = (0..200).map(|_| place(&candidates, &sets(&candidates), 2, 1, &avoid, &random).unwrap());
    let distinct: BTreeSet<_> = placed.map(|it| (it.primary.get(), it.delegate.unwrap().get())).collect();
    distinct.into_iter().collect()
}

#[test]
fn placement_avoids_broken_paths_and_keeps_its_spread_where_possible() {
    assert_eq!(pairs(&[(1, 3)], &[], &[]), [(2, 3), (3, 1), (3, 2)]);
    assert_eq!(pairs(&[(3, 1), (3, 2)], &[], &[]), [(1, 3), (2, 3)]);
    assert_eq!(pairs(&[(1, 3), (2, 3)], &[3], &[]), [(1, 2), (2, 1)]);
    assert_eq!(pairs(&[], &[], &[2, 3]), [(1, 3)]);
}

#[test]
fn reported_faults_never_prevent_a_placement() {
    let all = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
    assert_eq!(pairs(&all, &[1, 2, 3], &[1, 2, 3]), pairs(&[], &[], &[]));
}

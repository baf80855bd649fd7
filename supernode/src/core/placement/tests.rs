use super::*;

const POLICY: Policy = Policy { silence_max: Duration::from_secs(5), high_water_permille: 900 };
const GIB: u64 = 1 << 30;

fn idle(id: usize) -> Candidate<usize> {
    Candidate {
        id,
        silent_for: Duration::from_secs(1),
        accepts_files: true,
        is_full: false,
        cpu_permille: 0,
        memory_permille: 0,
        capacity_bytes: 1000 * GIB,
        free_bytes: 800 * GIB,
        room_bytes: 350 * GIB,
        in_flight_bytes: 0,
        known_in_flight_bytes: 0,
    }
}

/// Opens `count` uploads of `size` bytes as a leader does between two heartbeats: each assignment counts as in
/// flight.
fn assign(clusters: &mut [Candidate<usize>], count: usize, size: u64, seed: u64) -> Vec<usize> {
    let random = Random::seeded(seed);
    let mut counts = vec![0; clusters.len()];
    for _ in 0..count {
        let chosen = choose(clusters, Some(size), POLICY, &random).unwrap();
        counts[chosen] += 1;
        clusters[chosen].in_flight_bytes += load_bytes(Some(size));
        clusters[chosen].known_in_flight_bytes += size;
    }
    counts
}

#[test]
fn concurrent_uploads_spread_evenly_over_equal_clusters() {
    for seed in 0..200 {
        let mut clusters = [idle(0), idle(1)];
        assert_eq!(assign(&mut clusters, 10, 200 << 20, seed), [5, 5], "seed {seed}");
        let mut three = [idle(0), idle(1), idle(2)];
        let counts = assign(&mut three, 12, 200 << 20, seed);
        assert!(counts.iter().all(|count| (2..=6).contains(count)), "seed {seed}: {counts:?}");
    }
}

#[test]
fn placement_is_weighted_by_idle_cpu_and_free_space() {
    // The ratio is 4:1, even if the last sample showed fully busy processors.
    for busy in [750, 990, 1000] {
        let mut clusters = [idle(0), idle(1)];
        clusters[1].cpu_permille = busy;
        let counts = assign(&mut clusters, 1000, GIB / 64, 7);
        assert!((780..=820).contains(&counts[0]), "{busy}: {counts:?}");
    }
    let mut half_full = [idle(0), idle(1)];
    half_full[1].free_bytes /= 2;
    let counts = assign(&mut half_full, 900, GIB / 64, 8);
    assert!((580..=620).contains(&counts[0]), "{counts:?}");
}

#[test]
fn clusters_that_are_silent_or_full_are_left_out() {
    let random = Random::seeded(1);
    let mut all = [idle(0), idle(1), idle(2), idle(3), idle(4)];
    all[0].silent_for = Duration::from_secs(6);
    all[1].silent_for = Duration::MAX;
    all[2].accepts_files = false;
    all[3].room_bytes = 0;
    for _ in 0..100 {
        assert_eq!(choose(&all, Some(GIB), POLICY, &random), Ok(4));
    }
    assert_eq!(choose(&all, Some(349 * GIB), POLICY, &random), Ok(4));
    let too_large = choose(&all, Some(351 * GIB), POLICY, &random).unwrap_err();
    assert_eq!((too_large.kind(), too_large.code()), (Kind::Full, "E_NO_SPACE"));
    let none_available = choose(&all[..3], Some(1), POLICY, &random).unwrap_err();
    assert_eq!((none_available.kind(), none_available.code()), (Kind::Retry, "E_NO_CLUSTER"));
    assert!(choose::<usize>(&[], Some(1), POLICY, &random).is_err());
}

/// The cluster's leader has no reports from its nodes yet. An upload that waits briefly finds room.
#[test]
fn a_cluster_that_starts_is_not_full() {
    let starting = Candidate { capacity_bytes: 0, free_bytes: 0, ..idle(0) };
    let refused = choose(std::slice::from_ref(&starting), Some(1), POLICY, &Random::seeded(1)).unwrap_err();
    assert_eq!(refused.kind(), Kind::Retry);
    assert!(refusal_reason(&starting, POLICY).is_some_and(|reason| reason.contains("not reported")));
}

#[test]
fn a_single_cluster_is_chosen() {
    assert_eq!(choose(&[idle(0)], None, POLICY, &Random::seeded(3)), Ok(0));
}

#[test]
fn ineligible_cluster_has_a_refusal_reason() {
    let mut cluster = idle(0);
    assert_eq!(refusal_reason(&cluster, POLICY), None);
    cluster.room_bytes = 0;
    assert!(refusal_reason(&cluster, POLICY).is_some_and(|reason| reason.contains("full") && !reason.contains("iB")));
    cluster.accepts_files = false;
    assert!(refusal_reason(&cluster, POLICY).is_some_and(|reason| reason.contains("without giving a reason")));
}

//! Tests the choice of the next step for a version's copies across clusters, sites and places.

use common::random::Random;

use super::*;
use crate::core::next_step::CopyState::{Absent, Damaged, Intact};

fn cluster(id: u8, domain: &str, content: CopyState) -> Candidate<'_, u8> {
    Candidate {
        id,
        domain,
        reports: true,
        dead: false,
        draining: false,
        weight: 10,
        content,
        has_sibling: false,
        is_allowed: true,
        is_tolerant: true,
        is_released_first: false,
        sequence: 0,
    }
}

fn silent(id: u8, domain: &str, content: CopyState) -> Candidate<'_, u8> {
    Candidate { reports: false, weight: 0, ..cluster(id, domain, content) }
}

/// The demand of a log from before sites were enforced.
fn anywhere(clusters: u32) -> Demand {
    Demand { clusters, domains: None, is_held: false }
}

fn spanning(clusters: u32, domains: u32) -> Demand {
    Demand { clusters, domains: Some(domains), is_held: false }
}

fn target(step: NextStep<u8>) -> Option<u8> {
    if let NextStep::Copy { target, .. } = step { Some(target) } else { None }
}

#[test]
fn copies_go_to_another_site_in_proportion_to_the_weights() {
    let strong = Candidate { weight: 30, ..cluster(4, "west", Absent) };
    let clusters = [cluster(1, "east", Intact), cluster(2, "east", Absent), cluster(3, "west", Absent), strong];
    let share = |id| (0..400).filter(|chance| target(next_step(&clusters, anywhere(2), *chance)) == Some(id)).count();
    assert_eq!([2, 3, 4].map(share), [0, 100, 300]);
}

#[test]
fn releasing_a_surplus_location_keeps_both_sites() {
    let clusters = [cluster(1, "east", Intact), cluster(2, "west", Intact), cluster(3, "east", Intact)];
    for chance in 0..3 {
        assert!(
            matches!(next_step(&clusters, anywhere(2), chance), NextStep::Release(ids) if ids == [1] || ids == [3])
        );
    }
}

#[test]
fn no_combination_of_states_releases_a_needed_location() {
    let state = |id, n: usize| Candidate {
        reports: n & 1 == 0,
        draining: n & 2 == 0,
        ..cluster(id, "", [Absent, Damaged, Intact][n % 12 / 4])
    };
    let mut releases = 0;
    for (n, wanted) in (0..12 * 12 * 12).flat_map(|n| [(n, 1), (n, 2)]) {
        let clusters = [state(1, n), state(2, n / 12), state(3, n / 144)];
        if let NextStep::Release(ids) = next_step(&clusters, anywhere(wanted), n as u64)
            && !ids.is_empty()
        {
            let kept = clusters.iter().filter(|one| !ids.contains(&one.id));
            let safe = kept.filter(|one| one.content == Intact && one.reports && !one.draining);
            assert_eq!(safe.count(), wanted as usize, "{clusters:?}");
            releases += 1;
        }
    }
    assert!(releases > 100);
}

#[test]
fn silent_site_is_awaited_by_a_held_upload_and_supplemented_for_others() {
    let mut clusters = [cluster(1, "east", Intact), cluster(2, "east", Absent), silent(3, "west", Absent)];
    assert_eq!(target(next_step(&clusters, Demand { is_held: true, ..spanning(2, 2) }, 0)), Some(3));
    assert_eq!(target(next_step(&clusters, spanning(2, 2), 0)), Some(2));
    clusters[1].content = Intact;
    assert_eq!(target(next_step(&clusters, spanning(2, 2), 0)), Some(3));
    for demand in [spanning(2, 0), anywhere(2)] {
        assert_eq!(next_step(&clusters, demand, 0), NextStep::Release(Vec::new()));
    }
    clusters[2].is_allowed = false;
    assert_eq!(next_step(&clusters, spanning(2, 2), 0), NextStep::Release(Vec::new()));
}

#[test]
fn move_waits_for_a_tolerant_cluster_and_compares_the_new_copy_with_the_old() {
    let leaving = Candidate { is_allowed: false, sequence: 1, ..cluster(1, "east", Intact) };
    let small = Candidate { is_tolerant: false, ..cluster(2, "west", Absent) };
    assert_eq!(target(next_step(&[leaving, small, silent(3, "west", Absent)], spanning(1, 1), 0)), Some(3));
    let clusters = [leaving, Candidate { sequence: 2, ..cluster(3, "west", Intact) }];
    assert_eq!(replacement(&clusters, &[3], &[1]), Replacement { old: vec![1], new: vec![3] });
    assert!(replacement(&clusters, &[1], &[3]).old.is_empty());
}

#[test]
fn only_a_new_copy_in_a_small_cluster_is_replaced_and_no_site_is_lost() {
    let small = |id, domain| Candidate { is_tolerant: false, sequence: u64::from(id), ..cluster(id, domain, Intact) };
    let leaving = Candidate { draining: true, sequence: 1, ..cluster(1, "west", Intact) };
    let mut clusters = [leaving, small(2, "east"), small(3, "west"), cluster(4, "east", Absent)];
    assert_eq!(next_step(&clusters, spanning(2, 2), 0), NextStep::Release(vec![1]));
    clusters[3].domain = "west";
    assert_eq!(target(next_step(&clusters, spanning(2, 2), 0)), Some(4));
    clusters[3] = Candidate { sequence: 4, ..cluster(4, "west", Intact) };
    assert_eq!(next_step(&clusters, spanning(2, 2), 0), NextStep::Release(vec![1, 3]));
}

fn random_cluster(random: &Random, id: u8) -> Candidate<'static, u8> {
    let is_rare = || random.below(5) == 0;
    let domain = ["east", "west", "north"][random.below(3) as usize];
    let content = [Absent, Damaged, Intact, Intact][random.below(4) as usize];
    let base = match is_rare() {
        true => Candidate { dead: random.below(2) == 0, ..silent(id, domain, content) },
        false => cluster(id, domain, content),
    };
    Candidate {
        draining: is_rare(),
        is_allowed: !is_rare(),
        is_tolerant: !is_rare(),
        is_released_first: is_rare(),
        sequence: random.below(100),
        ..base
    }
}

#[test]
fn random_states_obey_the_place_and_lose_no_site() {
    let random = Random::seeded(dbfs_tests::seed(1));
    let mut releases = 0;
    for _ in 0..20_000 {
        let clusters = [1, 2, 3, 4, 5].map(|id| random_cluster(&random, id));
        let wanted = 1 + random.below(3) as usize;
        let least = random.below(4) as usize;
        let demand = Demand { is_held: random.below(4) == 0, ..spanning(wanted as u32, least as u32) };
        match next_step(&clusters, demand, random.number()) {
            NextStep::Copy { target, .. } => {
                let target = clusters[usize::from(target) - 1];
                assert!(target.may_keep_copy() && target.content != Intact, "{clusters:?}");
            }
            NextStep::Release(surplus) => {
                let kept = Vec::from_iter(clusters.iter().filter(|one| one.has_copy() && !surplus.contains(&one.id)));
                assert!(kept.len() == wanted && kept.iter().all(|one| one.counts_as_copy()), "{clusters:?}");
                let before = domains(clusters.iter().filter(|one| one.has_copy())).len();
                let possible = domains(clusters.iter().filter(|one| one.may_keep_copy())).len();
                let after = domains(kept.iter().copied()).len();
                assert!(after >= before.max(least).min(possible).min(wanted), "{clusters:?} {demand:?}");
                if let NextStep::Verify { kept, surplus } = step_before_release(&clusters, &surplus) {
                    let reports = |id: &u8| clusters[usize::from(*id) - 1].reports;
                    assert!(kept.len() == wanted && kept.iter().chain(&surplus).all(reports), "{clusters:?}");
                    releases += 1;
                }
            }
            _ => {}
        }
    }
    assert!(releases > 1000, "{releases}");
}

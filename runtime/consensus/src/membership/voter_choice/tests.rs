//! Runs the planner on chosen and on random groups, and compares its results with an exhaustive search.

mod sites;

use std::collections::BTreeMap;
use std::time::Duration;

use common::random::Random;
use proto::names::v1::VotePolicy;

use super::*;
use crate::membership::order_validation::{MemberOrder, apply_step, validate};
use crate::membership::planner::next_step;
use crate::membership::tests::{AWAY, WANTED, subsets, view};

const AUTOMATIC: MembershipTargets = MembershipTargets { may_grow: true, ..WANTED };
const GROWING: MembershipTargets = MembershipTargets { allows_single_voter: true, ..AUTOMATIC };
const FIVE: MembershipTargets = MembershipTargets { voters: 5, ..WANTED };
const BRIEFLY: Duration = Duration::from_secs(10);

/// Each letter is the host, and the zone, of one member. The first `voters` members vote, and member 1 leads.
fn group(hosts: &str, voters: usize) -> View {
    let nodes = Vec::from_iter(1..=hosts.len() as u64);
    let domains =
        hosts.chars().map(|host| FailureDomains { host: host.into(), zone: host.into(), site: String::new() });
    View { domains: (1..).zip(domains).collect(), ..view(&nodes[..voters], &nodes[voters..]) }
}

fn promising(hosts: &str, voters: usize) -> View {
    View { promises_two_failures: true, ..group(hosts, voters) }
}

/// Executes all steps, and returns the voters before the first step and after each.
fn settle(now: &mut View, wanted: &MembershipTargets) -> Vec<BTreeSet<u64>> {
    let mut path = vec![now.voters()];
    while let Some(step) = next_step(now, wanted) {
        apply_step(now, step);
        path.push(now.voters());
        assert!(now.voters().contains(&now.us), "{step:?} removed the leader of {now:?}");
        assert!(path.len() < 32, "no convergence: {path:?} of {now:?}");
    }
    path
}

fn settled_hosts(mut now: View, wanted: &MembershipTargets) -> String {
    settle(&mut now, wanted);
    let mut hosts = Vec::from_iter(now.voters().iter().map(|node| now.domains[node].host.as_str()));
    hosts.sort_unstable();
    hosts.concat()
}

#[test]
fn promotion_replacement_and_demotion_choose_by_host() {
    assert_eq!(next_step(&group("aabc", 1), &WANTED), Some(Step::Promote(3)));
    assert_eq!(next_step(&group("aabc", 4), &WANTED), Some(Step::Demote(2)));
    let mut now = group("abcabc", 3);
    now.silent.insert(3, AWAY);
    assert_eq!(next_step(&now, &WANTED), Some(Step::Replace { old: 3, new: 6 }));
}

#[test]
fn rebalancing_waits_until_all_future_voters_are_steady() {
    assert_eq!(settled_hosts(group("aaabc", 3), &WANTED), "abc");
    for node in [3, 4] {
        let mut now = group("aabc", 3);
        assert_eq!(next_step(&View { unsteady: [node].into(), ..now.clone() }, &WANTED), None);
        now.silent.insert(node, BRIEFLY);
        assert_eq!(next_step(&now, &WANTED), None);
    }
}

#[test]
fn five_voters_need_a_promise_and_must_not_be_weaker_than_three() {
    for (hosts, voters) in [("aaaaaa", "aaaaa"), ("aaabbc", "aabbc"), ("aaaabc", "abc"), ("abcd", "abc")] {
        assert_eq!(settled_hosts(promising(hosts, 3), &AUTOMATIC), voters);
    }
    assert_eq!(settled_hosts(promising("aaaaabc", 5), &AUTOMATIC), "abc");
    assert_eq!(settled_hosts(group("abcde", 3), &AUTOMATIC), "abc");
    assert_eq!(settled_hosts(promising("abcde", 3), &WANTED), "abc", "an explicit number holds");
    assert_eq!(settled_hosts(group("aaaabc", 3), &FIVE), "aaabc", "an explicit number holds");
}

#[test]
fn new_leader_without_the_promise_keeps_five_voters() {
    let mut now = group("aabbc", 5);
    assert_eq!(next_step(&now, &AUTOMATIC), None);
    now.unsteady.insert(4);
    assert_eq!(next_step(&now, &AUTOMATIC), None);
    now.silent.insert(4, AWAY);
    assert_eq!(settled_hosts(now, &AUTOMATIC), "abc", "four voters would depend on host a");
}

#[test]
fn order_plans_keep_the_spread() {
    let plan = |now: &View, node, order: MemberOrder| {
        let mut then = now.clone();
        then.apply_policies(order.policy().map(|policy| (node, policy)));
        validate(now, &then, &AUTOMATIC, node, order).unwrap()
    };
    let now = group("abcabc", 3);
    assert_eq!(plan(&now, 4, MemberOrder::AddVoter), [Step::HandOver(2), Step::Replace { old: 1, new: 4 }]);
    assert_eq!(plan(&now, 2, MemberOrder::Drain), [Step::Replace { old: 2, new: 5 }]);
    let mut now = promising("aabbc", 5);
    now.silent.insert(4, BRIEFLY);
    let retire = MemberOrder::Retire { accept_loss: false, revoke: false };
    assert_eq!(plan(&now, 4, retire), [Step::Demote(4), Step::Demote(2)]);
}

#[test]
fn growing_group_goes_from_one_voter_to_three_in_one_step() {
    for (hosts, sizes) in [("a", &[1][..]), ("ab", &[1]), ("abc", &[1, 3]), ("aabbc", &[1, 3])] {
        let mut now = group(hosts, 1);
        assert_eq!(Some(&VoterChoice::new(&now, &GROWING).count()), sizes.last());
        assert_eq!(Vec::from_iter(settle(&mut now, &GROWING).iter().map(BTreeSet::len)), sizes);
    }
    let mut now = group("abc", 1);
    now.silent.insert(3, BRIEFLY);
    assert_eq!(next_step(&now, &GROWING), None);
}

#[test]
fn growing_group_returns_to_one_voter_only_after_a_retirement() {
    let mut now = group("abc", 3);
    now.silent.insert(3, AWAY);
    now.apply_policies([(3, VotePolicy::Excluded)]);
    assert_eq!(settled_hosts(now.clone(), &GROWING), "abc");
    now.apply_policies([(3, VotePolicy::Retired)]);
    assert_eq!(settled_hosts(now, &GROWING), "a");
}

#[test]
fn single_voter_that_leaves_passes_its_vote_on() {
    for policy in [VotePolicy::Excluded, VotePolicy::Retired] {
        let mut now = group("ab", 1);
        now.apply_policies([(1, policy)]);
        assert_eq!(settled_hosts(now, &GROWING), "b");
    }
}

#[test]
fn excluding_extra_members_of_a_host_never_makes_a_host_critical() {
    for hosts in ["abcaa", "abcaabb"] {
        let mut now = group(hosts, 3);
        now.apply_policies([(1, VotePolicy::Excluded), (4, VotePolicy::Excluded)]);
        let path = settle(&mut now, &GROWING);
        assert!(path.iter().all(|voters| tolerance(&now, voters)[0] == 1), "{path:?}");
        assert_eq!(now.voters(), [2, 3, 5].into());
    }
}

/// The numbers of hosts and of zones that may fail. Independent of [`Concentration`].
fn tolerance(view: &View, voters: &BTreeSet<u64>) -> [usize; 2] {
    let tolerated = |domain: fn(&FailureDomains) -> &String| {
        let mut sizes = BTreeMap::<&String, usize>::new();
        voters.iter().for_each(|node| *sizes.entry(domain(&view.domains[node])).or_default() += 1);
        let mut sizes = Vec::from_iter(sizes.into_values());
        sizes.sort_unstable();
        (1..).take_while(|failures| 2 * sizes.iter().rev().take(*failures).sum::<usize>() < voters.len()).count()
    };
    [tolerated(|it| &it.host), tolerated(|it| &it.zone)]
}

fn random_group(random: &Random, voters: u64) -> View {
    let host_count = 2 + random.below(7);
    let hosts = String::from_iter((0..5 + random.below(4)).map(|_| char::from(b'a' + random.below(host_count) as u8)));
    let mut now = promising(&hosts, voters as usize);
    let zone_count = 1 + random.below(6);
    let mut zones = BTreeMap::new();
    for domains in now.domains.values_mut() {
        domains.zone = zones.entry(domains.host.clone()).or_insert_with(|| random.below(zone_count)).to_string();
    }
    now
}

fn assert_no_leader_changes_anything(now: &View, wanted: &MembershipTargets) {
    let choice = VoterChoice::new(now, wanted);
    for us in now.voters().into_iter().filter(|node| choice.stays(*node)) {
        assert_eq!(next_step(&View { us, ..now.clone() }, wanted), None, "leader {us} of {now:?}");
    }
}

#[test]
fn random_groups_reach_the_best_spread_that_their_policies_allow() {
    for seed in 0..1500 {
        let random = Random::seeded(seed);
        let wanted = [WANTED, FIVE, AUTOMATIC][seed as usize % 3];
        let mut now = random_group(&random, 1 + random.below(5));
        for node in 1..=now.active.len() as u64 {
            match random.below(12) {
                0 | 1 => now.apply_policies([(node, VotePolicy::Preferred)]),
                2 => now.apply_policies([(node, VotePolicy::Excluded)]),
                3 if node > 2 => drop(now.silent.insert(node, AWAY)),
                _ => {}
            }
        }
        settle(&mut now, &wanted);
        assert_no_leader_changes_anything(&now, &wanted);

        let choice = VoterChoice::new(&now, &wanted);
        let eligible = Vec::from_iter(now.active.keys().copied().filter(|node| choice.stays(*node)));
        let rank = |voters: &BTreeSet<u64>| {
            let [hosts, zones] = tolerance(&now, voters);
            (voters.intersection(&now.preferred).count(), hosts > 0, zones > 0, hosts, zones)
        };
        let best = |count| subsets(&eligible).iter().filter(|set| set.len() == count).map(rank).max();
        let count = match best(5).zip(best(3)) {
            Some((five, three)) if wanted.may_grow && five.1 >= three.1 && five.2 >= three.2 => 5,
            _ => wanted.voters,
        };
        if let Some(best) = best(count) {
            assert_eq!((now.voters().len(), rank(&now.voters())), (count, best), "seed {seed}: {now:?}");
            assert!(now.voters().iter().all(|node| eligible.contains(node)), "seed {seed}: {now:?}");
        }
    }
}

#[test]
fn rebalancing_and_growth_never_make_a_host_or_zone_critical() {
    for seed in 0..1500 {
        let wanted = [WANTED, FIVE, AUTOMATIC][seed as usize % 3];
        let mut now = random_group(&Random::seeded(seed), wanted.voters as u64);
        let path = settle(&mut now, &wanted);
        for kind in 0..2 {
            assert!(path.iter().map(|voters| tolerance(&now, voters)[kind] > 0).is_sorted(), "seed {seed}: {path:?}");
        }
        assert_eq!(now.us, 1, "seed {seed}: only a vote policy moves the leader");
    }
}

#[test]
fn groups_with_hosts_in_several_zones_converge() {
    for seed in 0..500 {
        let random = Random::seeded(seed);
        let mut now = random_group(&random, 1 + random.below(5));
        now.domains.values_mut().for_each(|domains| domains.zone = random.below(4).to_string());
        settle(&mut now, &AUTOMATIC);
        assert_no_leader_changes_anything(&now, &AUTOMATIC);
    }
}

//! Runs the planner on groups in several sites.

use common::spread::SiteRank;

use super::*;
use crate::membership::{nearer_leader, next_leader};

/// Each letter is the site of one member, and `-` stands for none. Every member has its own host.
fn in_sites(sites: &str, voters: usize) -> View {
    let mut now = View { site_rank: SiteRank::First, ..group(&"mnopqrstu"[..sites.len()], voters) };
    for (domains, site) in now.domains.values_mut().zip(sites.chars()) {
        domains.site = site.to_string().replace('-', "");
    }
    now
}

fn settled_sites(now: &mut View, wanted: &MembershipTargets) -> String {
    settle(now, wanted);
    let site = |node: &u64| now.domains[node].site.chars().next().unwrap_or('-');
    let mut sites = Vec::from_iter(now.voters().iter().map(site));
    sites.sort_unstable();
    String::from_iter(sites)
}

/// Sets the silence of all members in `site`. Members that answer again have announced themselves.
fn silence_site(now: &mut View, site: &str, silence: Duration) {
    for (node, _) in now.domains.iter().filter(|(_, domains)| domains.site == site) {
        now.silent.insert(*node, silence);
        if silence.is_zero() {
            now.active.insert(*node, true);
        }
    }
}

#[test]
fn no_site_gets_a_majority_in_any_order_of_joining() {
    for seed in 0..200 {
        let random = Random::seeded(seed);
        let mut left = Vec::from_iter("aaabbb-".chars());
        let order = String::from_iter((1..=7).rev().map(|count| left.remove(random.below(count) as usize)));
        for (wanted, expected) in [(GROWING, "-ab"), (WANTED, "-ab"), (FIVE, "-aabb")] {
            let mut now = View { active: [(1, true)].into(), learners: BTreeSet::new(), ..in_sites(&order, 1) };
            for node in 2..=7 {
                now.active.insert(node, true);
                settle(&mut now, &wanted);
            }
            assert_eq!(settled_sites(&mut now, &wanted), expected, "{order}");
            assert_no_leader_changes_anything(&now, &wanted);
        }
    }
}

#[test]
fn automatic_number_of_voters_leaves_no_site_critical() {
    for voters in [1, 3, 5] {
        let mut now = View { promises_two_failures: true, ..in_sites("aaabc", voters) };
        assert_eq!(settled_sites(&mut now, &AUTOMATIC), "abc");
    }
}

#[test]
fn both_of_two_sites_vote() {
    assert_eq!(settled_sites(&mut in_sites("aaabbb", 3), &GROWING), "aab");
    assert_eq!(settled_sites(&mut in_sites("aaaaab", 5), &FIVE), "aaaab");
}

#[test]
fn excluded_member_gets_no_vote_although_a_site_becomes_critical() {
    let mut now = in_sites("ab-ab", 3);
    now.apply_policies([(3, VotePolicy::Excluded)]);
    assert_eq!(settled_sites(&mut now, &GROWING), "aab");
}

#[test]
fn votes_leave_a_site_only_after_a_long_outage_and_return_with_it() {
    let mut now = in_sites("ba-bbaa", 3);
    silence_site(&mut now, "a", BRIEFLY);
    assert_eq!(next_step(&now, &GROWING), None);
    silence_site(&mut now, "a", AWAY);
    assert_eq!(settled_sites(&mut now, &GROWING), "-bb");
    silence_site(&mut now, "a", Duration::ZERO);
    assert_eq!(settled_sites(&mut now, &GROWING), "-ab");

    let mut now = in_sites("bbaa-ba", 5);
    silence_site(&mut now, "a", BRIEFLY);
    assert_eq!(next_step(&now, &FIVE), None);
    silence_site(&mut now, "a", AWAY);
    assert_eq!(settled_sites(&mut now, &FIVE), "-abbb");
    silence_site(&mut now, "a", Duration::ZERO);
    assert_eq!(settled_sites(&mut now, &FIVE), "-aabb");
}

#[test]
fn members_that_join_after_the_loss_of_a_site_restore_the_voters() {
    for (wanted, sites, voters, expected) in [(GROWING, "ba-ab", 3, "-bb"), (FIVE, "bbaa-bb", 5, "-bbbb")] {
        let mut now = in_sites(sites, voters);
        let late = Vec::from_iter(now.learners.iter().copied().filter(|node| now.domains[node].site == "b"));
        now.learners.retain(|node| !late.contains(node));
        now.active.retain(|node, _| !late.contains(node));
        silence_site(&mut now, "a", AWAY);
        assert!(settled_sites(&mut now, &wanted).contains('a'), "no member can take over");
        now.active.extend(late.iter().map(|node| (*node, true)));
        assert_eq!(settled_sites(&mut now, &wanted), expected);
    }
}

#[test]
fn single_survivor_gets_further_voters_beside_dead_members() {
    let mut now = in_sites("baabb", 1);
    silence_site(&mut now, "a", AWAY);
    assert_eq!(settled_sites(&mut now, &GROWING), "bbb");
}

#[test]
fn members_without_a_site_on_one_host_are_one_domain() {
    let mut now = in_sites("aaa--", 3);
    now.domains.insert(5, now.domains[&4].clone());
    assert_eq!(settled_sites(&mut now, &WANTED), "-aa");
}

#[test]
fn sites_that_rank_last_never_worsen_the_spread_over_zones() {
    let mut now = View { site_rank: SiteRank::Last, ..in_sites("aaabc", 3) };
    assert_eq!(settled_sites(&mut now.clone(), &WANTED), "abc");
    for (domains, zone) in now.domains.values_mut().zip("xyzxx".chars()) {
        domains.zone = zone.into();
    }
    now.domains.get_mut(&1).unwrap().site = "d".into();
    assert_eq!(next_step(&now, &WANTED), None);
    now.site_rank = SiteRank::First;
    assert_eq!(settled_sites(&mut now, &WANTED), "abd");
}

#[test]
fn remote_member_leads_only_while_no_other_voter_can() {
    let mut now = View { remote: [1].into(), ..in_sites("-ab", 3) };
    silence_site(&mut now, "a", BRIEFLY);
    assert_eq!(nearer_leader(&now, &WANTED), Some(3));
    assert_eq!(nearer_leader(&View { unsteady: [3].into(), ..now.clone() }, &WANTED), None);
    now.us = 3;
    assert_eq!(nearer_leader(&now, &WANTED), None);
    assert_eq!(next_leader(&now), Some(1));
    silence_site(&mut now, "a", Duration::from_millis(300));
    assert_eq!(next_leader(&now), Some(2));
}

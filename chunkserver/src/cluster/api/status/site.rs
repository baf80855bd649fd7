//! The site that the cluster reports. It comes from the members' committed records, so an election does not change it.

use consensus::{Member, VotePolicy};

/// The site that most of the members with a site have; empty without such a majority. While no record has a site, as
/// below the feature level that stores them, this is the leader's `own`.
pub(super) fn of_members(members: &[Member], own: &str) -> String {
    let staying = members.iter().filter(|it| !matches!(it.vote_policy, VotePolicy::Retired | VotePolicy::Revoked));
    find_majority(staying.map(|member| member.record.site.as_str()), own).to_owned()
}

fn find_majority<'a>(sites: impl Iterator<Item = &'a str>, own: &'a str) -> &'a str {
    let named = Vec::from_iter(sites.filter(|site| !site.is_empty()));
    if named.is_empty() {
        return own;
    }
    let has_majority = |site: &&str| 2 * named.iter().filter(|other| **other == *site).count() > named.len();
    named.iter().copied().find(has_majority).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_leader_reports_the_site_of_the_majority() {
        let reported = |sites: &'static str, own| find_majority(sites.split(','), own);
        for own in ["", "paris", "lyon"] {
            assert_eq!(reported("paris,lyon,lyon", own), "lyon");
            assert_eq!(reported("paris,,", own), "paris");
            assert_eq!(reported("paris,lyon,", own), "");
            assert_eq!(reported(",,", own), own);
        }
    }
}

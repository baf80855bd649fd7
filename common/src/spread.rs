//! Measures how the voters of a Raft group are spread over sites, hosts and zones.
//!
//! The servers choose voters by this measure, and clients report by it, so the two always agree.

/// The failure domains of one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Location<'a> {
    /// The machine.
    pub host: &'a str,
    /// The rack or room.
    pub zone: &'a str,
    /// The site of a supernode ([`crate::site::domain`]). Empty: its zone counts as a site of its own.
    pub site: &'a str,
    /// The same for all members of a group.
    pub site_rank: SiteRank,
}

impl<'a> Location<'a> {
    /// The domain that counts as the member's site.
    pub fn site_or_zone(&self) -> &'a str {
        if self.site.is_empty() { self.zone } else { self.site }
    }
}

/// How much the spread over sites counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SiteRank {
    /// More than the spread over hosts and zones.
    First,
    /// It only decides between sets that are spread equally over hosts and zones.
    #[default]
    Last,
}

impl SiteRank {
    /// The rank for a group of `members`. A cluster without a site may span zones, so such clusters alone never outrank
    /// zones that an operator has named. The members' own rank is ignored.
    pub fn of(members: &[Location<'_>], clusters_without_site: &[&str]) -> Self {
        let is_named = |site: &str| !site.is_empty() && !clusters_without_site.contains(&site);
        let has_zones = members.iter().any(|member| member.zone != member.host);
        if !has_zones || members.iter().any(|member| is_named(member.site)) { Self::First } else { Self::Last }
    }
}

/// A site, host or zone without which the other voters are no majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CriticalDomain<'a> {
    /// Its name.
    pub name: &'a str,
    /// The number of voters in it.
    pub voters: usize,
}

/// Returns the domain whose failure would lose the quorum. `domains` lists the site, host or zone of each voter.
pub fn find_critical<'a>(domains: impl Iterator<Item = &'a str> + Clone) -> Option<CriticalDomain<'a>> {
    let total = domains.clone().count();
    let count = |name| CriticalDomain { name, voters: domains.clone().filter(|other| *other == name).count() };
    domains.clone().map(count).find(|domain| domain.voters * 2 >= total)
}

/// How much a set of voters depends on single failure domains. Among sets of one size, the lesser value is better.
///
/// If every host lies in one zone, and every zone in one site, a set that no exchange of one voter improves is optimal.
/// Planners can therefore move one vote at a time, and stop when no move lowers this value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Concentration {
    /// Whether the failure of one site can lose the quorum. With [`SiteRank::Last`], all voters count as one site here.
    pub has_critical_site: bool,
    /// Whether the failure of one host can lose the quorum.
    pub has_critical_host: bool,
    /// Whether the failure of one zone can lose the quorum.
    pub has_critical_zone: bool,
    pairs_in_one_site: usize,
    pairs_on_one_host: usize,
    pairs_in_one_zone: usize,
    pairs_in_one_site_ranked_last: usize,
}

impl Concentration {
    /// Measures `voters`.
    pub fn of(voters: &[Location<'_>]) -> Self {
        let hosts = voters.iter().map(|voter| voter.host);
        let zones = voters.iter().map(|voter| voter.zone);
        let sites = |rank: SiteRank| {
            voters.iter().map(move |voter| if voter.site_rank == rank { voter.site_or_zone() } else { "" })
        };
        Self {
            has_critical_site: find_critical(sites(SiteRank::First)).is_some(),
            has_critical_host: find_critical(hosts.clone()).is_some(),
            has_critical_zone: find_critical(zones.clone()).is_some(),
            pairs_in_one_site: count_equal_pairs(sites(SiteRank::First)),
            pairs_on_one_host: count_equal_pairs(hosts),
            pairs_in_one_zone: count_equal_pairs(zones),
            pairs_in_one_site_ranked_last: count_equal_pairs(sites(SiteRank::Last)),
        }
    }

    /// The least concentration of `count` voters, of which as many as possible are `preferred`. `None` if there are too
    /// few members.
    pub fn least<'a>(count: usize, preferred: &[Location<'a>], others: &[Location<'a>]) -> Option<Self> {
        let (fixed, mut members) = match preferred.len() < count {
            true => (preferred.len(), [preferred, others].concat()),
            false => (0, preferred.to_vec()),
        };
        let mut least = Self::of(members.get(..count)?);
        loop {
            let before = least;
            for voter in fixed..count {
                for spare in count..members.len() {
                    members.swap(voter, spare);
                    match Self::of(members.get(..count)?) {
                        exchanged if exchanged < least => least = exchanged,
                        _ => members.swap(voter, spare),
                    }
                }
            }
            if least == before {
                return Some(least);
            }
        }
    }

    /// Whether `other` survives the failure of any site, host or zone, and this set does not. The sizes may differ.
    pub const fn is_weaker_than(self, other: Self) -> bool {
        (self.has_critical_site && !other.has_critical_site)
            || (self.has_critical_host && !other.has_critical_host)
            || (self.has_critical_zone && !other.has_critical_zone)
    }
}

fn count_equal_pairs<'a>(domains: impl Iterator<Item = &'a str> + Clone) -> usize {
    domains.clone().enumerate().map(|(at, name)| domains.clone().take(at).filter(|other| *other == name).count()).sum()
}

//! Distances in the cluster graph.

use std::collections::BTreeSet;

use proto::names::v1::ClusterLink;

/// Groups the clusters by their distance from `home`: element `n` holds those that are `n` hops away. Omits clusters
/// that are unconnected or more than `hops_max` hops away. If `links` is empty, all `clusters` are neighbours.
pub(super) fn by_distance<'a>(
    home: &'a str,
    clusters: &[&'a str],
    links: &'a [ClusterLink],
    hops_max: u32,
) -> Vec<Vec<&'a str>> {
    let (mut seen, mut rings) = (BTreeSet::from([home]), vec![vec![home]]);
    for _ in 0..hops_max {
        let last = rings.last().map_or(&[][..], Vec::as_slice);
        let directed = links.iter().flat_map(|link| [(&link.first, &link.second), (&link.second, &link.first)]);
        let linked = directed.filter(|(from, _)| last.contains(&from.as_str())).map(|(_, to)| to.as_str());
        let mut next: Vec<&str> = if links.is_empty() { clusters.to_vec() } else { linked.collect() };
        next.retain(|cluster| seen.insert(cluster));
        if next.is_empty() {
            break;
        }
        rings.push(next);
    }
    rings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rings(links: &str, hops_max: u32) -> String {
        let link = |pair: &str| ClusterLink { first: pair[..1].to_owned(), second: pair[1..].to_owned() };
        let links: Vec<_> = links.split_whitespace().map(link).collect();
        let rings = by_distance("b", &["a", "b", "c", "d", "e"], &links, hops_max);
        rings.iter().map(|ring| ring.concat()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn clusters_are_grouped_by_their_shortest_path() {
        assert_eq!(rings("", 8), "b acde");
        assert_eq!(rings("ab bc cd de", 8), "b ac d e");
        assert_eq!(rings("ab ae bc cd de", 8), "b ac ed", "a cycle");
        assert_eq!(rings("ab de", 8), "b a", "unconnected clusters");
        assert_eq!(rings("ab bc cd de", 2), "b ac d", "the hop limit");
        assert_eq!(rings("", 0), "b");
    }
}

//! Sites: sets of clusters that fail together and are near each other.
//!
//! The names of sites and clusters share one namespace, because a bucket's place and a failure domain can be either.

/// The name of the failure domain of a cluster. A cluster without a site counts as a site of its own.
pub fn domain<'a>(cluster: &'a str, site: &'a str) -> &'a str {
    if site.is_empty() { cluster } else { site }
}

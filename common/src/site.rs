//! Sites: sets of clusters that fail together and are near each other.
//!
//! The names of sites and clusters share one namespace, because a bucket's place and a failure domain can be either.

/// The name of the failure domain of a cluster. A cluster without a site counts as a site of its own.
pub fn domain<'a>(cluster: &'a str, site: &'a str) -> &'a str {
    if site.is_empty() { cluster } else { site }
}

/// Checks the name of a new site or cluster. The error states the rule.
///
/// # Errors
/// The name has other characters than a cluster's may have, or commands give it another meaning.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    if !crate::tls::is_cluster_name(name) {
        return Err("write 1 to 63 lower-case letters, digits and inner hyphens");
    }
    if ["any", "none", "supernodes"].contains(&name) {
        return Err("the names any, none and supernodes are reserved");
    }
    Ok(())
}

/// Parses the name of a new site, in any case.
///
/// # Errors
/// The same as for [`check_name`].
pub fn parse(text: &str) -> Result<String, &'static str> {
    let name = text.trim().to_ascii_lowercase();
    check_name(&name).map(|()| name)
}

/// Like [`parse`], but returns an empty name for `none`.
///
/// # Errors
/// The same as for [`check_name`].
pub fn parse_or_none(text: &str) -> Result<String, &'static str> {
    if text.trim().eq_ignore_ascii_case("none") { Ok(String::new()) } else { parse(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_must_be_usable_in_a_place() {
        assert_eq!(parse(" Lyon-2").unwrap(), "lyon-2");
        assert_eq!(parse_or_none("None").unwrap(), "");
        for text in ["", "a,b", "rack 1", "-a", "any", "none", "supernodes", "münchen", &"a".repeat(64)] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}

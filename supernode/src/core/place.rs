//! The clusters and sites that may hold the chunks of a bucket.

/// The names of clusters and sites, sorted. Without names, every cluster is allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place(Vec<String>);

impl Place {
    pub(crate) fn new(mut names: Vec<String>) -> Self {
        names.sort();
        names.dedup();
        Self(names)
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.0
    }

    pub(crate) fn is_anywhere(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn allows(&self, cluster: &str, site: &str) -> bool {
        self.is_anywhere() || self.0.iter().any(|name| name == cluster || name == site)
    }
}

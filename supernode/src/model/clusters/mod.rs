//! The registry of clusters, the locations of versions in them, and the copies that are still missing.

pub(crate) mod allowed;
pub(crate) mod arrival;
pub(crate) mod backlog;
pub(crate) mod cache_rule;
pub(crate) mod cluster;
pub(crate) mod cluster_link;
pub(crate) mod condition;
pub(crate) mod departure;
pub(crate) mod founding;
pub(crate) mod held;
pub(crate) mod holders;
pub(crate) mod location;
pub(crate) mod observation;
pub(crate) mod overview;
pub(crate) mod place;
pub(crate) mod policy;
pub(crate) mod reconcile;
pub(crate) mod replicate;
pub(crate) mod scan;
pub(crate) mod siblings;
pub(crate) mod site;
pub(crate) mod site_change;
pub(crate) mod spread;

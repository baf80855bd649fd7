//! The overlay: the client's location and home cluster, the links between clusters, and the read caches.
//!
//! If [`crate::Settings::supernodes`] names a chunkserver, that node's cluster is the home cluster. The client uploads
//! there, and reads the files of other clusters through that cluster's cache.

use proto::names::v1 as names;
use proto::replication::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::{Clusters, Connection};

/// The cluster graph and the read caches.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
#[schema(as = Overlay)]
#[non_exhaustive]
pub struct OverlayStatus {
    /// The links, sorted by cluster name. Without links, all clusters are neighbours.
    pub links: Vec<ClusterLink>,
    /// One entry per cluster that reports to the supernodes. Empty for non-administrators.
    pub caches: Vec<CacheUsage>,
}

/// An undirected link between two clusters.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct ClusterLink {
    /// The name that sorts first.
    pub first: String,
    /// The other name.
    pub second: String,
}

/// The total of the read caches on a cluster's live nodes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = ReadCache)]
#[non_exhaustive]
pub struct CacheUsage {
    /// The cluster's name.
    pub cluster: String,
    /// The size of the read caches on its live nodes.
    pub used_bytes: u64,
    /// Their configured limit.
    pub capacity_bytes: u64,
}

impl OverlayStatus {
    /// The clusters that `cluster` has a link to, in order of name.
    pub fn linked_to(&self, cluster: &str) -> Vec<&str> {
        let directed = self.links.iter().flat_map(|link| [(&link.first, &link.second), (&link.second, &link.first)]);
        directed.filter(|(from, _)| *from == cluster).map(|(_, to)| to.as_str()).collect()
    }
}

impl From<&names::StatusReply> for OverlayStatus {
    fn from(wire: &names::StatusReply) -> Self {
        let link = |link: &names::ClusterLink| ClusterLink { first: link.first.clone(), second: link.second.clone() };
        let cache = |cluster: &names::ClusterStatus| {
            let (load, cluster) = (cluster.load?, cluster.name.clone());
            Some(CacheUsage { cluster, used_bytes: load.cache_bytes, capacity_bytes: load.cache_bytes_max })
        };
        Self { links: wire.links.iter().map(link).collect(), caches: wire.clusters.iter().filter_map(cache).collect() }
    }
}

/// Where a client runs. It prefers that cluster and site for reads, and that site for new files.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct OwnLocation {
    /// The cluster of the client's machine.
    pub cluster: Option<String>,
    /// The site, or the name of a cluster that has none.
    pub site: Option<String>,
    /// Whether the site was chosen by its round-trip time.
    pub is_measured: bool,
    /// Whether [`crate::Settings::site`] is ignored, because no site or cluster has that name.
    pub is_site_unknown: bool,
}

impl Connection<'_> {
    /// Finds the client's location. It is unknown before the login, and in an installation with one cluster.
    pub async fn location(self) -> OwnLocation {
        let found = self.0.0.own_location().await;
        OwnLocation {
            is_measured: !found.site.is_empty() && !found.probes.is_empty(),
            is_site_unknown: found.is_site_unknown,
            cluster: Some(found.cluster).filter(|name| !name.is_empty()),
            site: Some(found.site).filter(|name| !name.is_empty()),
        }
    }

    /// The name of the home cluster; `None` if the client first connected to a supernode.
    pub fn home(self) -> Option<String> {
        self.0.0.with_home(|home| home.location.name.clone())
    }

    /// The control addresses of the home cluster's nodes; empty if there is no home cluster.
    pub fn home_nodes(self) -> Vec<String> {
        let control = |member: &names::Endpoint| member.control.clone();
        self.0.0.with_home(|home| home.location.members.iter().map(control).collect()).unwrap_or_default()
    }
}

impl Clusters<'_> {
    /// Admin: links two clusters, or removes their link if there is one. With `dry_run`, only checks the request.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid` if both names are the same.
    pub async fn set_linked(self, first: &str, second: &str, linked: bool, dry_run: bool) -> Result<(), Error> {
        let request =
            wire::LinkClustersRequest { first: first.to_owned(), second: second.to_owned(), unlink: !linked, dry_run };
        self.0.change("link clusters", request).await.map(drop)
    }
}

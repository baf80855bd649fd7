//! Where a read of a file would be served from, for display.

use std::sync::Arc;

use common::ids::VersionId;
use common::path::RemotePath;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::error::ErrorCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::manifest::{self, PAGE_CHUNKS_MAX, Version};
use super::outdated;
use crate::error::Error;
use crate::json;
use crate::routing::{Cluster, Router};

/// The copies that a read of a file would use.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Location {
    /// The path of the file.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The version that would be read.
    #[schema(value_type = u64)]
    pub version: VersionId,
    /// The client's home cluster. Null if it has none, because it first connected to a supernode.
    pub home: Option<String>,
    /// Nearest first. A partly cached file has several sources. A file that the supernodes store has none.
    pub sources: Vec<Source>,
}

/// A cluster from which chunks would be read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Source {
    /// The cluster's name.
    pub cluster: String,
    /// This cluster's distance from the home cluster. Null if the client would read from this cluster directly. That
    /// happens if the client has no home cluster, or if the home cluster finds no copy.
    pub hops: Option<u32>,
    /// Whether the chunks are in the cluster's read cache, rather than stored there.
    pub cached: bool,
    /// How many chunks the cluster would supply.
    pub chunks: u32,
}

pub(crate) fn locate<'a>(
    router: &'a Arc<Router>,
    path: &'a RemotePath,
    version: Option<VersionId>,
) -> BoxFuture<'a, Result<Location, Error>> {
    outdated::retry(move || find_sources(router, path, version).boxed()).boxed()
}

async fn find_sources(router: &Arc<Router>, path: &RemotePath, version: Option<VersionId>) -> Result<Location, Error> {
    let (first, home) = (manifest::find(router, path, version).await?, router.home_cluster()?);
    let (version, mut sources) = (first.entry.version().unwrap_or(first.version), Vec::new());
    let mut next = Some(first);
    while let Some(part) = next {
        match &home {
            _ if part.content.is_some() || part.size == 0 => {}
            Some(home) if !part.holders.stores(home.id) => match routed_sources(&part, home).await {
                Err(error) if error.error_code() == ErrorCode::NoRoute => {
                    add_source(&mut sources, direct_source(&part, None).await?)
                }
                found => found?.into_iter().for_each(|source| add_source(&mut sources, source)),
            },
            home => add_source(&mut sources, direct_source(&part, home.as_deref()).await?),
        }
        next = Box::pin(part.next_part()).await?;
    }
    sources.sort_by_key(|source| source.hops);
    Ok(Location { path: path.clone(), version, home: home.map(|home| home.name.clone()), sources })
}

fn add_source(sources: &mut Vec<Source>, new: Source) {
    match sources.iter_mut().find(|known| known.cluster == new.cluster && known.cached == new.cached) {
        Some(known) => known.chunks += new.chunks,
        None => sources.push(new),
    }
}

async fn direct_source(version: &Version, home: Option<&Cluster>) -> Result<Source, Error> {
    let page = version.page(0, 1).await?;
    let hops = home.is_some_and(|home| home.id == page.cluster.id).then_some(0);
    Ok(Source { cluster: page.cluster.name.clone(), hops, cached: false, chunks: page.chunk_count })
}

async fn routed_sources(version: &Version, home: &Arc<Cluster>) -> Result<Vec<Source>, Error> {
    let (mut sources, mut next) = (Vec::<Source>::new(), 0);
    loop {
        let (page, found) = version.route(home, next, PAGE_CHUNKS_MAX, true).await?;
        for found in found {
            add_source(
                &mut sources,
                Source { cluster: found.cluster, hops: Some(found.hops), cached: found.cached, chunks: 1 },
            );
        }
        next += page.chunks.len() as u32;
        if next >= page.chunk_count {
            return Ok(sources);
        }
    }
}

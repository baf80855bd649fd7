//! `dbfs locate`: shows where a read of a file would be served from.

use client::download::{Location, Source};
use common::ids::VersionId;
use serde::Serialize;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::Remote;

/// Shows which cluster would serve a read of a file, and how many hops away it is.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Hops are counted from the home cluster. A client has a home cluster if its endpoint is a chunkserver: see \
--endpoints and `dbfs login`. The command reads no data and caches nothing.")]
pub struct Args {
    /// The remote file
    #[arg(value_name = "PATH")]
    path: String,
    /// Locate this version instead of the current one
    #[arg(long, value_name = "VERSION")]
    version: Option<u64>,
}

/// The JSON output: the location, plus the `cluster`, `hops` and `cached` fields of its farthest source.
#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    location: &'a Location,
    cluster: Option<&'a str>,
    hops: Option<u32>,
    cached: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remote: Remote = args.path.parse()?;
    let connection = context.connection(remote.profile.as_deref()).await?;
    let location = connection.client.files().locate(&remote.path, args.version.map(VersionId::new)).await;
    let location = &location.map_err(|error| Failure::from(error).at(remote.path.as_str()))?;
    let (console, farthest) = (&context.console, location.sources.last());
    if console.is_json() {
        let (cluster, hops) = (farthest.map(|it| it.cluster.as_str()), farthest.map_or(Some(0), |it| it.hops));
        return console.document(&Document { location, cluster, hops, cached: farthest.is_some_and(|it| it.cached) });
    }
    let path = console.name_out(location.path.as_str());
    if farthest.is_none() {
        return console.line(&format!("{path}  kept by the supernodes"));
    }
    for source in &location.sources {
        let chunks = human::count(source.chunks.into(), "chunk");
        console.line(&format!("{path}  {chunks} {}", describe(source, location.home.as_deref())))?;
    }
    Ok(())
}

fn describe(source: &Source, home: Option<&str>) -> String {
    let distance = match (source.hops, home) {
        (Some(hops), Some(home)) => format!("{} from {home}", human::count(hops.into(), "hop")),
        (None, Some(home)) => format!("read directly: home cluster {home} has no route to a copy"),
        (_, None) => "read directly: this client has no home cluster".to_owned(),
    };
    format!("{} in cluster {}, {distance}", if source.cached { "cached" } else { "stored" }, source.cluster)
}

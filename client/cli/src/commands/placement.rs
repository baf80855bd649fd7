//! `dbfs placement`: shows each chunk of a file and the locations of its copies.

use std::collections::BTreeSet;

use common::ids::VersionId;
use serde_json::json;

use crate::context::Context;
use crate::output::console::Colour;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::Remote;
use client::download::{PlacedChunk, PlacedCopy, ReplicaState};
use client::names::NodeState;

/// Shows each chunk of a file and where its copies are.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The remote file
    #[arg(value_name = "PATH")]
    path: String,
    /// Show this version instead of the current one
    #[arg(long, value_name = "VERSION")]
    version: Option<u64>,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remote: Remote = args.path.parse()?;
    let connection = context.connection(remote.profile.as_deref()).await?;
    let version = args.version.map(VersionId::new);
    let placement = connection.client.files().placement(&remote.path, version).await;
    let placement = placement.map_err(|error| Failure::from(error).at(remote.path.as_str()))?;
    let console = &context.console;
    if console.is_json() {
        return console.document(&json!(placement));
    }
    let (path, size) = (console.name_out(placement.entry.path.as_str()), placement.entry.size());
    let Some(cluster) = &placement.cluster else {
        return console.line(&format!("{path}  {size}, kept by the supernodes"));
    };
    let chunks = human::count(placement.chunks.len() as u64, "chunk");
    let patches = if placement.entry.has_patches() { ", and patches on the supernodes" } else { "" };
    console.line(&format!("{path}  {size}, {chunks} in cluster {cluster}{patches}"))?;
    let mut rows = vec![["CHUNK", "SIZE", "DIGEST", "COPIES", "NODES"].map(str::to_owned).to_vec()];
    rows.extend(placement.chunks.iter().map(|chunk| row(context, chunk)));
    console.table(&rows, &[true, true])
}

fn is_good(copy: &PlacedCopy) -> bool {
    copy.state == ReplicaState::Stored && copy.node_state == NodeState::Live
}

/// The number of live nodes that have a stored copy.
fn live_replica_count(chunk: &PlacedChunk) -> usize {
    chunk.copies.iter().filter(|copy| is_good(copy)).map(|copy| copy.node).collect::<BTreeSet<_>>().len()
}

fn row(context: &Context, chunk: &PlacedChunk) -> Vec<String> {
    let copy = |copy: &PlacedCopy| {
        let zone = if copy.zone == copy.host { String::new() } else { format!("/{}", copy.zone) };
        let text = format!("{} ({}{zone})", copy.name, copy.host);
        if is_good(copy) {
            return text;
        }
        let text = format!("{text} {}, node {}", human::word(&copy.state), human::word(&copy.node_state));
        context.console.paint_out(Colour::Yellow, &text)
    };
    let fragments = || chunk.fragments.iter();
    let good: BTreeSet<u32> = fragments().filter(|found| is_good(&found.copy)).map(|found| found.number).collect();
    let nodes = fragments().map(|found| format!("{}: {}", found.number, copy(&found.copy)));
    vec![
        chunk.index.to_string(),
        chunk.size.to_string(),
        chunk.digest.to_string().chars().take(12).collect(),
        match (chunk.erasure, chunk.copies_wanted) {
            (Some(code), _) => format!("{} of {} fragments ({code})", good.len(), code.width()),
            (None, 0) => "in S3".to_owned(),
            (None, wanted) => format!("{} of {wanted}", live_replica_count(chunk)),
        },
        nodes.chain(chunk.copies.iter().map(copy)).collect::<Vec<_>>().join(", "),
    ]
}

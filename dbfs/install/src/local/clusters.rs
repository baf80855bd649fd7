//! Adds a cluster to the plan of an existing installation.

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;

use super::layout::{Cluster, InstallationDir, Plan, Size};
use super::ports;

/// Returns `plan` with the new cluster `name`, and that cluster. By default it has as many nodes as the first cluster.
pub(crate) fn extend(
    context: &Context,
    home: &InstallationDir,
    plan: &Plan,
    name: &str,
    nodes: Option<u32>,
) -> Result<(Plan, Cluster), Failure> {
    if plan.clusters.iter().any(|cluster| cluster.name == name) {
        return Err(name_taken(name));
    }
    if matches!(name, "supernode" | "gateway") {
        let message = format!("`dbfs up` uses the name {name} for other processes");
        return Err(Failure::usage(message).hint("choose another name"));
    }
    let old = plan.size();
    let size = Size { clusters: old.clusters + 1, nodes: nodes.unwrap_or(old.nodes), ..old };
    size.check(plan.durability)?;
    // Request extra ports, because the ports of stopped processes appear free and must be skipped.
    let count = plan.addresses().len() as u32 + Size { supernodes: 0, clusters: 1, ..size }.ports();
    let candidates = ports::find_free(count, &context.seams.random);
    let cluster = plan.new_cluster(name, size.nodes, candidates.into_iter()).ok_or_else(ports::exhausted)?;
    if let Some(data) = cluster.nodes.iter().map(|node| home.data(&node.name)).find(|data| data.join("group").exists())
    {
        let message = format!("{} holds the data of another node", data.display());
        return Err(Failure::of(ErrorCode::Exists, message).hint("choose another name"));
    }
    let mut grown = plan.clone();
    grown.clusters.push(cluster.clone());
    Ok((grown, cluster))
}

pub(crate) fn name_taken(name: &str) -> Failure {
    Failure::of(ErrorCode::Exists, format!("cluster {name} already exists"))
        .at(name)
        .hint("choose another name, or add a node to it with `dbfs node join`")
}

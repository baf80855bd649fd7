//! Refuses a code that the clusters cannot use. The check needs their reports, so it runs before the proposal.

use common::error::Kind;
use proto::erasure::Code;
use proto::error::{ErrorCode, RpcError};
use rusqlite::Connection;

use crate::context::Context;
use crate::context::memory::cluster_reports::{ReportView, count_storage_nodes};
use crate::core::refusal::Refusal;
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::clusters::condition;

pub(crate) async fn require_clusters(context: &Context, code: Code) -> Result<(), RpcError> {
    let read = |tables: &Connection| Ok((cluster::all(tables)?, condition::all(tables)?));
    let (mut clusters, conditions) = context.read_local(read).await?;
    clusters.retain(|cluster| conditions.iter().any(|it| it.id == cluster.id && !it.draining));
    let reports = context.reports.all(context.policy());
    Ok(check(code, &Vec::from_iter(clusters.iter().map(|cluster| (cluster, reports.get(&cluster.id)))))?)
}

/// One cluster of sufficient size is enough. The others keep replicas.
pub(super) fn check(code: Code, clusters: &[(&Cluster, Option<&ReportView>)]) -> Result<(), Refusal> {
    let present = match clusters.iter().map(|(cluster, report)| (count_nodes(cluster, *report), &cluster.name)).max() {
        Some((nodes, _)) if nodes >= code.width() as usize => return Ok(()),
        Some((nodes, name)) => format!("the largest cluster, {name}, has {nodes}"),
        None => "no cluster takes files".to_owned(),
    };
    let message = format!("the erasure code {code} needs {} nodes in one cluster, but {present}", code.width());
    Err(Refusal::new(Kind::Conflict, ErrorCode::NodesNeeded, message)
        .hint("add nodes, or choose a code with fewer fragments; drained nodes and clusters do not count"))
}

/// Includes nodes that are down, because they only delay the conversion.
fn count_nodes(cluster: &Cluster, report: Option<&ReportView>) -> usize {
    report.map_or(cluster.members.0.members.len(), |report| count_storage_nodes(&report.status))
}

//! The sites in `dbfs status`.

use client::names::{ClusterState, DomainKind, FailureDomain, NodeInfo, Report};

use crate::output::console::{Colour, Console};
use crate::output::human;

/// The section on sites, with the empty line after it. Empty if no cluster has a site.
pub(super) fn lines(console: &Console, report: &Report) -> Vec<String> {
    let row = |site: &FailureDomain| {
        vec![
            format!("  {}", site.name),
            if site.silent { console.paint_out(Colour::Red, "silent") } else { "up".to_owned() },
            if site.clusters.is_empty() { "-".to_owned() } else { site.clusters.join(",") },
            human::count(u64::from(site.voters), "voter"),
            site.sole_files.map_or_else(String::new, |files| format!("{} only here", human::count(files, "file"))),
        ]
    };
    let sites = report.failure_domains.iter().filter(|domain| domain.kind == DomainKind::Site);
    let rows = Vec::from_iter(sites.map(row));
    if rows.is_empty() || !report.has_sites() {
        return Vec::new();
    }
    let mut lines = vec![console.paint_out(Colour::Bold, "sites")];
    lines.extend(console.format_table(&["  SITE", "STATE", "CLUSTERS", "SUPERNODES", "CONTENT"], &rows, &[]));
    lines.push(String::new());
    lines
}

/// The end of a cluster's title.
pub(super) fn suffix(cluster: &ClusterState) -> String {
    if cluster.site.is_empty() { String::new() } else { format!(", site {}", cluster.site) }
}

/// Shows only the names and addresses of the nodes, because the rest of the cluster's last report is out of date.
pub(super) fn silent_cluster_lines(console: &Console, cluster: &ClusterState) -> Vec<String> {
    let row = |node: &NodeInfo| {
        let member = &node.member;
        let name = if member.name.is_empty() { member.node.to_string() } else { member.name.clone() };
        vec![format!("  {name}"), console.paint_out(Colour::Yellow, "unknown"), member.data.clone()]
    };
    let rows = Vec::from_iter(cluster.nodes.iter().map(row));
    let title = format!("cluster {}  no report{}", cluster.name, suffix(cluster));
    let mut lines = vec![console.paint_out(Colour::Bold, &title)];
    lines.extend(console.format_table(&["  NODE", "STATE", "ADDRESS"], &rows, &[]));
    lines
}

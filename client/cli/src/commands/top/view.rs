//! The content of `dbfs top`, as lines of coloured cells that are drawn on a terminal or printed as text. Performs no
//! I/O.

use client::activity::{Activity, ActivityQuery, Grouping, Measure};
use client::names::{ClusterState, DiskInfo, Load, Member, NodeInfo, NodeState, Replication, Report};
use common::units::ByteCount;
use unicode_width::UnicodeWidthStr;

use super::activity;
use super::throughput::Throughput;
use crate::commands::status;
use crate::output::console::Colour;
use crate::output::human;

/// Disks above this usage are highlighted as nearly full.
const FULL_PERMILLE: u64 = 900;
/// CPU and memory usage above this value is highlighted.
const BUSY_PERMILLE: u32 = 900;
/// The number of users that are shown above the clusters.
const OVERVIEW_USERS: u32 = 3;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Cell {
    pub(super) text: String,
    pub(super) colour: Option<Colour>,
}

pub(super) type Line = Vec<Cell>;

/// The load that is shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Selection {
    /// `None`: only the busiest users, above the clusters and nodes.
    pub(super) by: Option<Grouping>,
    pub(super) sort: Measure,
    pub(super) limit: Option<u32>,
}

impl Selection {
    pub(super) fn query(self) -> ActivityQuery {
        let usual = if self.by.is_some() { ActivityQuery::default().limit } else { OVERVIEW_USERS };
        ActivityQuery { by: self.by.unwrap_or_default(), sort: self.sort, limit: self.limit.unwrap_or(usual) }
    }

    pub(super) const fn next_grouping(self) -> Option<Grouping> {
        match self.by {
            None => Some(Grouping::User),
            Some(Grouping::User) => Some(Grouping::Client),
            Some(Grouping::Client) => Some(Grouping::Mount),
            Some(Grouping::Mount) => Some(Grouping::Bucket),
            Some(Grouping::Bucket) => None,
        }
    }

    pub(super) const fn next_sort(self) -> Measure {
        match self.sort {
            Measure::Bytes => Measure::Requests,
            Measure::Requests => Measure::Read,
            Measure::Read => Measure::Written,
            Measure::Written => Measure::Bytes,
        }
    }
}

/// The order of the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Order {
    #[default]
    Cluster,
    Disk,
    Cpu,
    Memory,
    Writes,
}

impl Order {
    pub(super) const fn next(self) -> Self {
        match self {
            Self::Cluster => Self::Disk,
            Self::Disk => Self::Cpu,
            Self::Cpu => Self::Memory,
            Self::Memory => Self::Writes,
            Self::Writes => Self::Cluster,
        }
    }

    /// The sort key. Nodes with larger keys come first.
    fn key(self, load: &Load) -> u64 {
        match self {
            Self::Cluster => 0,
            Self::Disk => used_permille(load.used, load.capacity),
            Self::Cpu => load.cpu_permille.into(),
            Self::Memory => load.memory_permille.into(),
            Self::Writes => load.in_flight.get(),
        }
    }
}

fn plain(text: impl Into<String>) -> Cell {
    Cell { text: text.into(), colour: None }
}

fn coloured(colour: Colour, text: impl Into<String>) -> Cell {
    Cell { text: text.into(), colour: Some(colour) }
}

/// One line with the health, the stored data and the current activity.
pub(super) fn headline(report: &Report, throughput: Option<Throughput>) -> Line {
    let (health, _) = report.assess();
    let mut text = format!("  {}", status::summarize_contents(report));
    if let Some(throughput) = throughput {
        text.push_str(&format!(", {throughput}"));
    }
    vec![coloured(status::colour(health), human::word(&health)), plain(text)]
}

/// One line with the request rate and the bytes in both directions.
pub(super) fn load_line(load: &Result<Activity, String>) -> Line {
    match load {
        Ok(load) => vec![plain(activity::summarize(load))],
        Err(reason) => vec![coloured(Colour::Yellow, format!("the load is unknown: {reason}"))],
    }
}

/// An empty line, the rows of `load`, and the servers that are missing from them.
pub(super) fn load_table(load: &Activity) -> Vec<Line> {
    let mut rows: Vec<Line> = vec![activity::headings(load.by).into_iter().map(plain).collect()];
    rows.extend(activity::rows(load).into_iter().map(|row| row.into_iter().map(plain).collect::<Line>()));
    let warnings = activity::warnings(load).map(|warning| vec![coloured(Colour::Yellow, warning)]);
    std::iter::once(Line::new()).chain(table(rows)).chain(warnings).collect()
}

/// Everything below the head: problems, the busiest users, clusters, nodes and their disks. Problems are wrapped to
/// `width` characters.
pub(super) fn body(report: &Report, load: Option<&Activity>, order: Order, width: usize) -> Vec<Line> {
    let mut lines = Vec::new();
    for problem in report.assess().1 {
        let wrapped = wrap(&problem, width.saturating_sub(4));
        let marks = std::iter::once("  - ").chain(std::iter::repeat("    "));
        lines.extend(wrapped.into_iter().zip(marks).map(|(text, mark)| vec![plain(format!("{mark}{text}"))]));
    }
    lines.extend(load.into_iter().flat_map(load_table));
    let sees_load = status::has_admin_details(report);
    lines.push(Line::new());
    lines.extend(table(cluster_table(report, sees_load)));
    lines.push(Line::new());
    lines.extend(table(node_table(report, order, sees_load)));
    lines
}

/// Wraps `text` at spaces into lines of at most `width` characters. A longer word is not split.
pub(super) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) if line.width() + 1 + word.width() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Aligns the columns of `rows`, the first of which is the heading.
fn table(rows: Vec<Line>) -> Vec<Line> {
    let length = |cell: &Cell| cell.text.width();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column| rows.iter().filter_map(|row| row.get(column)).map(length).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let aligned = |(at, row): (usize, Line)| {
        let last = row.len().saturating_sub(1);
        let cell = |(column, (mut cell, width)): (usize, (Cell, &usize))| {
            let gap = if column == last { 0 } else { width + 2 - length(&cell) };
            cell.text.extend(std::iter::repeat_n(' ', gap));
            cell.colour = if at == 0 { Some(Colour::Bold) } else { cell.colour };
            cell
        };
        row.into_iter().zip(&widths).enumerate().map(cell).collect()
    };
    rows.into_iter().enumerate().map(aligned).collect()
}

const LOAD_HEADINGS: [&str; 5] = ["DISK", "FREE", "CPU", "MEM", "WRITING"];

fn headings(first: &[&str], sees_load: bool, last: &[&str]) -> Line {
    let load = if sees_load { LOAD_HEADINGS.as_slice() } else { &[] };
    [first, load, last].concat().into_iter().map(plain).collect()
}

fn cluster_table(installation: &Report, sees_load: bool) -> Vec<Line> {
    let last: &[&str] = if sees_load { &["UPLOADS", "MISSING", "QUEUE"] } else { &[] };
    let mut rows = vec![headings(&["CLUSTER", "LEADER"], sees_load, last)];
    let leader = |leader: &Option<String>| match leader {
        Some(leader) => plain(leader),
        None => coloured(Colour::Red, "none"),
    };
    let mut names = vec![plain("supernodes"), leader(&installation.names.leader)];
    if sees_load {
        names.extend(std::iter::repeat_n(plain(""), LOAD_HEADINGS.len() + last.len() - 1));
        names.push(backlog_cell(installation.requests_queued));
    }
    rows.push(names);
    for cluster in &installation.clusters {
        let mut row = vec![plain(&cluster.name), leader(&cluster.leader)];
        if sees_load {
            row.extend(load_cells(&cluster.load));
            row.push(plain(cluster.uploads_open.to_string()));
            row.extend([cluster.under_replicated_chunks, cluster.load.requests_queued].map(backlog_cell));
        }
        rows.push(row);
    }
    rows
}

/// Formats a count that should be 0: under-replicated chunks, or queued requests.
fn backlog_cell(count: u64) -> Cell {
    match count {
        0 => plain("0"),
        _ => coloured(Colour::Yellow, count.to_string()),
    }
}

fn load_cells(load: &Load) -> [Cell; 5] {
    [
        usage_cell(load.used, load.capacity),
        plain(load.free.to_string()),
        utilization_cell(load.cpu_permille),
        utilization_cell(load.memory_permille),
        plain(load.in_flight.to_string()),
    ]
}

const fn used_permille(used: ByteCount, capacity: ByteCount) -> u64 {
    match (used.get().saturating_mul(1000)).checked_div(capacity.get()) {
        Some(permille) => permille,
        None => 0,
    }
}

fn usage_cell(used: ByteCount, capacity: ByteCount) -> Cell {
    let permille = used_permille(used, capacity);
    let colour = (permille > FULL_PERMILLE).then_some(Colour::Yellow);
    Cell { text: format!("{}%", permille / 10), colour }
}

fn utilization_cell(permille: u32) -> Cell {
    let colour = (permille > BUSY_PERMILLE).then_some(Colour::Yellow);
    Cell { text: format!("{}%", permille / 10), colour }
}

fn node_table(installation: &Report, order: Order, sees_load: bool) -> Vec<Line> {
    let last: &[&str] = if sees_load { &["FSYNC", "QUEUE", "PATH"] } else { &[] };
    let mut rows = vec![headings(&["NODE", "CLUSTER", "STATE", "ROLE"], sees_load, last)];
    let names = &installation.names;
    for member in &names.members {
        rows.push(node_row(&NodeInfo::of_supernode(member), "supernodes", names.leader.as_ref()));
    }
    let mut all: Vec<(&ClusterState, &NodeInfo)> = installation
        .clusters
        .iter()
        .flat_map(|cluster| cluster.nodes.iter().map(move |node| (cluster, node)))
        .collect();
    all.sort_by_key(|(_, node)| std::cmp::Reverse(order.key(&node.load)));
    for (cluster, info) in all {
        let mut row = node_row(info, &cluster.name, cluster.leader.as_ref());
        if sees_load {
            row.extend(load_cells(&info.load));
            row.extend([plain(""), backlog_cell(info.load.requests_queued)]);
        }
        rows.push(row);
        rows.extend(info.disks.iter().filter(|_| sees_load).map(disk_row));
    }
    rows
}

fn node_row(node: &NodeInfo, cluster: &str, leader: Option<&String>) -> Line {
    let state = match (node.state, node.member.replication) {
        // The node serves data, but its replica of the metadata may lag.
        (NodeState::Live, Replication::UpToDate) => plain("live"),
        (NodeState::Live, other) => coloured(Colour::Yellow, describe_replication(other, &node.member)),
        (state @ (NodeState::Dead | NodeState::Gone), _) => coloured(Colour::Red, human::word(&state)),
        (state, _) => coloured(Colour::Yellow, human::word(&state)),
    };
    vec![plain(&node.member.name), plain(cluster), state, plain(node.member.role(leader))]
}

fn describe_replication(replication: Replication, member: &Member) -> String {
    match (replication, member.lag_entries) {
        (Replication::CatchingUp, Some(lag)) => format!("{lag} behind"),
        (Replication::SetAside, _) => "deactivated".to_owned(),
        (other, _) => human::word(&other),
    }
}

/// Formats the row of a disk, which is shown below its node. The path comes last, because it may be long.
fn disk_row(disk: &DiskInfo) -> Line {
    let state = match (disk.draining, disk.refuses_because.is_empty()) {
        (true, _) if disk.copies == 0 => coloured(Colour::Yellow, "drained"),
        (true, _) => coloured(Colour::Yellow, "draining"),
        (false, false) => coloured(Colour::Red, "no writes"),
        (false, true) => plain("ok"),
    };
    let fsync = format!("{:.1} ms", disk.sync_micros as f64 / 1000.0);
    vec![
        plain("  disk"),
        plain(""),
        state,
        plain(""),
        usage_cell(disk.used, disk.capacity),
        plain(disk.free.to_string()),
        plain(""),
        plain(""),
        plain(""),
        plain(fsync),
        plain(""),
        plain(&disk.path),
    ]
}

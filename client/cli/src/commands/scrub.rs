//! `dbfs scrub`: shows when the stored data was last verified and which damage was found, and controls scrubbing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::ids::VersionId;
use common::units::ByteCount;
use serde_json::{Value, json};

use crate::commands::each_cluster::{self, Action, BackgroundTask};
use crate::commands::losses;
use crate::connection::Connection;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use client::losses::{Reference, Selection};
use client::names::{ClusterState, DamageReport, DamagedCopy, NodeState};

/// The maximum number of pages that `status` reads while looking for the paths of damaged files.
const PAGES_SEARCHED_MAX: usize = 500;

type Paths = BTreeMap<VersionId, Reference>;

/// Shows and controls scrubbing, the background verification of stored data.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Shows how much data `start` would read on each disk (admin)
    Plan,
    /// Shows how long ago the stored blocks were verified, and lists damaged copies (admin)
    Status,
    /// Starts a full verification pass now, and resumes regular scrubbing (admin)
    Start {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
    /// Pauses scrubbing (admin). Reads still verify their data
    Pause {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
    /// Cancels the pass that `start` began (admin). Regular scrubbing verifies the rest
    Stop {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let console = &context.console;
    let clusters = connection.client.monitoring().status().await?.clusters;
    let (only, action) = match verb {
        Verb::Plan => return clusters.iter().try_for_each(|cluster| print_plan(console, cluster)),
        Verb::Status => {
            let damage = connection.client.monitoring().damaged_copies().await?;
            let paths = find_paths(&connection, &damage).await;
            return clusters
                .iter()
                .try_for_each(|cluster| print_status(console, cluster, damage.get(&cluster.name), &paths));
        }
        Verb::Start { cluster } => (cluster, Action::Start),
        Verb::Pause { cluster } => (cluster, Action::Pause),
        Verb::Stop { cluster } => (cluster, Action::Stop),
    };
    each_cluster::apply_action(context, &connection.client, clusters, only, BackgroundTask::Verification, action).await
}

/// Finds one name for each version with damaged copies. If the listing fails, the remaining paths stay unknown.
async fn find_paths(connection: &Connection, damage: &BTreeMap<String, DamageReport>) -> Paths {
    let wanted: BTreeSet<VersionId> = damage.values().flat_map(|report| &report.copies).map(|it| it.version).collect();
    let mut listing = connection.client.losses().references(Selection::Stored(wanted.iter().copied().collect()));
    let mut paths = Paths::new();
    for _ in 0..PAGES_SEARCHED_MAX {
        if paths.len() == wanted.len() {
            break;
        }
        let Ok(Some(page)) = listing.next_page().await else { break };
        for reference in page {
            for version in &reference.stored {
                paths.entry(*version).or_insert_with(|| reference.clone());
            }
        }
    }
    paths
}

fn print_status(
    console: &Console,
    cluster: &ClusterState,
    damage: Option<&DamageReport>,
    paths: &Paths,
) -> Result<(), Failure> {
    let (paused, age) = (cluster.scrub_paused, max_scrub_age(cluster));
    let copy = |copy: &DamagedCopy| {
        let path = paths.get(&copy.version).map(|reference| &reference.path);
        json!(WithExtra { extra: json!({ "path": path }), object: copy })
    };
    let copies: Option<Vec<Value>> = damage.map(|report| report.copies.iter().map(copy).collect());
    let scrub = json!({
        "paused": paused,
        "unverified_millis": age.map(millis),
        "damaged_copies": copies,
        "damaged_copies_incomplete": damage.is_some_and(|report| report.incomplete),
    });
    console.item(&json!({ "cluster": cluster.name, "scrub": scrub }), || {
        let age = age.map_or_else(
            || "nothing was verified yet".to_owned(),
            |age| format!("every block was verified within the last {}", human::span(age)),
        );
        let paused = if paused { "; paused" } else { "" };
        let first = format!("cluster {}  {age}{paused}", console.name_out(&cluster.name));
        let found = damage.map(|report| damage_lines(console, report, paths)).unwrap_or_default();
        std::iter::once(first).chain(found).collect::<Vec<_>>().join("\n")
    })
}

fn damage_lines(console: &Console, report: &DamageReport, paths: &Paths) -> Vec<String> {
    if report.copies.is_empty() {
        return Vec::new();
    }
    let row = |copy: &DamagedCopy| {
        let path = paths.get(&copy.version).map(|reference| losses::describe(console, reference));
        vec![
            format!("  {}", path.unwrap_or_else(|| format!("version {}", copy.version.get()))),
            format!("chunk {}", copy.chunk),
            console.name_out(&copy.node),
            console.name_out(&copy.disk),
            human::word(&copy.state),
            format!("{} ago", human::span(copy.age)),
        ]
    };
    let rows: Vec<Vec<String>> = report.copies.iter().map(row).collect();
    let more = if report.incomplete { ", and more that are not listed" } else { "" };
    let first = format!("  damaged or missing: {}{more}", human::copies(rows.len() as u64));
    let table = console.format_table(&["  FILE", "CHUNK", "NODE", "DISK", "STATE", "FOUND"], &rows, &[]);
    std::iter::once(first).chain(table).collect()
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn print_plan(console: &Console, cluster: &ClusterState) -> Result<(), Failure> {
    let (mut disks, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0_u64);
    for node in cluster.nodes.iter().filter(|node| node.state != NodeState::Dead) {
        for disk in node.disks.iter().filter(|disk| disk.id.is_some()) {
            let name = &node.member.name;
            bytes = bytes.saturating_add(disk.used.get());
            disks.push(json!({ "node": name, "path": disk.path, "bytes": disk.used.get() }));
            let verified = disk.unverified_for.map(|age| format!("verified within {}", human::span(age)));
            rows.push(vec![
                format!("  {name}"),
                disk.path.clone(),
                disk.used.to_string(),
                verified.unwrap_or_default(),
            ]);
        }
    }
    console.item(&json!({ "cluster": cluster.name, "disks": disks }), || {
        let (name, count) = (console.name_out(&cluster.name), human::count(rows.len() as u64, "disk"));
        let first = format!("cluster {name}  {} to verify on {count}, in parallel", ByteCount::new(bytes));
        let table = console.format_table(&["  NODE", "DISK", "USED", "VERIFIED"], &rows, &[]);
        std::iter::once(first).chain(table).collect::<Vec<_>>().join("\n")
    })
}

/// The longest time that any block has gone without verification. `None` if a disk in use has not reported this value.
fn max_scrub_age(cluster: &ClusterState) -> Option<Duration> {
    let disks = cluster.nodes.iter().flat_map(|node| &node.disks).filter(|disk| disk.id.is_some());
    let ages: Option<Vec<Duration>> = disks.map(|disk| disk.unverified_for).collect();
    ages?.into_iter().max()
}

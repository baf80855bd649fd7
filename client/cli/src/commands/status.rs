//! `dbfs status`: shows the state of the whole installation.

mod sites;
mod space;

use std::time::Duration;

use common::units::ByteCount;
use futures::future::OptionFuture;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::replication::summarize;
use crate::commands::{kv, lease};
use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::{Exit, Failure};
use crate::output::human;
use crate::output::json::WithExtra;
use crate::{certificates, encryption};
use client::Client;
use client::access::AccessStatus;
use client::health::Health;
use client::names::{
    ClusterState, DiskInfo, GatewayState, GatewayStatus, Member, NodeInfo, NodeState, PatchStatus, Replication, Report,
    SnapshotStatus,
};

/// Shows health, leaders, nodes, space and missing copies.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Refresh every 2 seconds until Ctrl-C
    #[arg(short, long)]
    watch: bool,
    /// Exit with status 1 if the installation is degraded, and 5 if it is unavailable
    #[arg(long, conflicts_with = "watch")]
    check: bool,
}

const WATCH_PERIOD: Duration = Duration::from_secs(2);
/// Only the leader lists the mounts, and the status must not wait for an election.
const MOUNTS_WAIT: Duration = Duration::from_secs(2);
const MOUNTS_SHOWN_MAX: usize = 10;

/// Runs the command. An unhealthy installation is a result, not a failure, except with `--check`.
pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let connection = context.connection_without_quorum().await?;
    let console = &context.console;
    let mut first = true;
    let (mut expiring, mut keys) = (None, None);
    loop {
        let mut status = connection.client.monitoring().report().await;
        let mut mounts = None;
        if let Ok(report) = &mut status {
            // Certificates and keys are checked only once, because that needs a connection to every server.
            let checking = expiring.is_none().then(|| check_certificates_and_keys(context, report));
            let comparing = has_admin_details(report)
                .then(|| connection.client.machines().compare_supernode_settings(&report.names));
            // Each of these may wait for a silent server.
            let (checked, own_links, listed, differences) = tokio::join!(
                OptionFuture::from(checking),
                connection.client.monitoring().find_own_broken_links(report),
                list_mounts(context, &connection.client, report),
                OptionFuture::from(comparing),
            );
            if let Some((warnings, summary)) = checked.transpose()? {
                (expiring, keys) = (Some(warnings), summary);
            }
            report.broken_links.extend(own_links);
            report.settings_differences = differences.unwrap_or_default();
            mounts = listed;
        }
        let expiring = expiring.as_deref().unwrap_or_default();
        let health = status.as_ref().map_or(Health::Unavailable, |report| report.assess().0);
        match status {
            Ok(report) if console.is_json() => {
                let status = WithExtra { object: &report.to_json(expiring), extra: json!({ "mounts": mounts }) };
                if args.watch { console.object(&status)? } else { console.document(&status)? }
            }
            Ok(report) => {
                if args.watch && console.is_screen() {
                    // Moves the cursor to the top left and clears the screen.
                    console.raw(b"\x1b[H\x1b[2J")?;
                } else if args.watch && !first {
                    console.line("")?;
                }
                first = false;
                lines(console, &report, expiring).iter().try_for_each(|line| console.line(line))?;
                if let Some(keys) = &keys {
                    console.line(&format!("{}  {keys}", console.paint_out(Colour::Bold, "encryption")))?;
                }
                mount_lines(console, &mounts.unwrap_or_default()).iter().try_for_each(|line| console.line(line))?;
            }
            // With `--watch`, temporary errors are printed and the command continues.
            Err(error) if args.watch && error.kind().is_passing() => console.failure(&error.into()),
            Err(error) => return Err(error.into()),
        }
        console.flush()?;
        if !args.watch {
            return if args.check { check(health) } else { Ok(()) };
        }
        context.seams.clock.sleep(WATCH_PERIOD).await;
    }
}

/// `None` without a leader, or without an answer in time.
async fn list_mounts(context: &Context, client: &Client, installation: &Report) -> Option<Vec<lease::Row>> {
    installation.names.leader.as_ref()?;
    let rows = context.seams.clock.timeout(MOUNTS_WAIT, lease::fetch(client)).await?.ok()?;
    Some(rows.into_iter().filter(lease::Row::is_mount).collect())
}

/// Returns the warnings about certificates and the summary of the master keys. Only administrators get them.
async fn check_certificates_and_keys(
    context: &Context,
    installation: &Report,
) -> Result<(Vec<String>, Option<String>), Failure> {
    if !has_admin_details(installation) {
        return Ok((Vec::new(), None));
    }
    let installation = &Box::new(installation.without_outages());
    let keys = async {
        match context.console.is_json() {
            true => Ok(None),
            false => Ok(encryption::summarize(&encryption::ask_servers(context, installation).await?)),
        }
    };
    tokio::try_join!(certificates::expiring(context, installation), keys)
}

/// The result of `--check`.
fn check(health: Health) -> Result<(), Failure> {
    let exit = match health {
        Health::Healthy => return Ok(()),
        Health::Degraded => Exit::Other,
        Health::Unavailable => Exit::Unavailable,
    };
    let failure = Failure::new(exit, ErrorCode::Problems, format!("the installation is {}", human::word(&health)));
    Err(failure.hint("`dbfs doctor` suggests a fix for each problem"))
}

/// Whether the status includes space and load, which only administrators see.
pub(crate) fn has_admin_details(installation: &Report) -> bool {
    installation.clusters.iter().any(|cluster| cluster.load.capacity.get() > 0)
}

pub(crate) const fn colour(health: Health) -> Colour {
    match health {
        Health::Healthy => Colour::Green,
        Health::Degraded => Colour::Yellow,
        Health::Unavailable => Colour::Red,
    }
}

/// Summarizes the stored data, for example `3 files, 1 MiB, 0 uploads in progress`.
pub(crate) fn summarize_contents(installation: &Report) -> String {
    let (files, uploads) = (installation.files, installation.uploads_open);
    format!("{}, {}, {} in progress", human::count(files, "file"), installation.size, human::count(uploads, "upload"))
}

fn lines(console: &Console, report: &Report, expiring: &[String]) -> Vec<String> {
    let (health, problems) = report.assess();
    let health = console.paint_out(colour(health), &human::word(&health));
    let risk = report.single_point_of_failure().map(|domain| format!(" ({domain} is a single point of failure)"));
    let mut lines = vec![format!("{health}{}  {}", risk.unwrap_or_default(), summarize_contents(report))];
    lines.extend(problems.iter().chain(expiring).map(|problem| format!("  - {problem}")));
    if report.buckets_with_one_copy > 0 {
        let buckets = human::count(report.buckets_with_one_copy, "bucket");
        lines.push(format!("  {buckets} with reduced durability: a single copy of each file"));
    }
    lines.extend([format!("may fail: {}", report.fault_tolerance()), String::new()]);
    lines.extend(sites::lines(console, report));
    lines.extend(names_lines(console, report));
    for cluster in &report.clusters {
        lines.push(String::new());
        let is_silent = report.clusters_outside_outages().all(|other| other.name != cluster.name);
        lines.extend(if is_silent {
            sites::silent_cluster_lines(console, cluster)
        } else {
            cluster_lines(console, cluster)
        });
    }
    if let Some(status) = &report.space {
        lines.push(String::new());
        lines.extend(space::lines(console, status));
    }
    let sections = [
        ("overlay", super::cluster_links::status_lines(console, report)),
        ("tiers", super::tier::status_lines(console, &report.tiers, "  ")),
        ("webhooks", super::webhook::status_lines(console, &report.webhooks, "  ")),
        ("erasure coding", report.erasure.iter().map(|it| format!("  {}", super::erasure::summarize(it))).collect()),
        ("key-value stores", kv::show::status_lines(console, &report.stores, report.dropped_stores)),
        ("gateways", gateway_lines(console, &report.gateways, has_admin_details(report))),
    ];
    for (title, body) in sections.into_iter().filter(|(_, body)| !body.is_empty()) {
        lines.extend([String::new(), console.paint_out(Colour::Bold, title)]);
        lines.extend(body);
    }
    if let Some(status) = &report.replication
        && (status.replicated_buckets > 0 || !status.draining.is_empty())
    {
        let (title, buckets) =
            (console.paint_out(Colour::Bold, "replication"), human::count(status.replicated_buckets, "bucket"));
        lines.extend([String::new(), format!("{title}  {buckets}; {}", summarize(status))]);
    }
    if let Some(access) = &report.access {
        lines.extend([String::new(), access_line(console, access)]);
    }
    lines.extend(report.backup.iter().map(|backup| backup_line(console, backup)));
    lines.extend(report.snapshots.as_ref().and_then(|status| snapshot_line(console, status)));
    lines.extend(report.patches.filter(|status| status.bytes > 0).map(|status| patch_line(console, status)));
    lines
}

fn mount_lines(console: &Console, mounts: &[lease::Row]) -> Vec<String> {
    if mounts.is_empty() {
        return Vec::new();
    }
    let (shown, rest) = mounts.split_at(mounts.len().min(MOUNTS_SHOWN_MAX));
    let mut lines = vec![String::new(), console.paint_out(Colour::Bold, "mounts")];
    lines.extend(lease::table(console, shown, "  "));
    lines.extend((!rest.is_empty()).then(|| format!("  and {} more: see `dbfs lease list`", rest.len())));
    lines.extend(lease::cache_lines(shown));
    lines.extend(lease::refusal_lines(console, shown));
    lines.extend(lease::unsaved_lines(console, mounts));
    lines
}

fn gateway_lines(console: &Console, gateways: &[GatewayStatus], sees_load: bool) -> Vec<String> {
    let shows_s3 = gateways.iter().any(|gateway| gateway.s3_url.is_some());
    let row = |gateway: &GatewayStatus| {
        let state = match gateway.state {
            GatewayState::Live => "live".to_owned(),
            _ => console.paint_out(Colour::Red, &format!("silent for {}", human::span(gateway.heartbeat_age))),
        };
        let mut row = vec![format!("  {}", gateway.name), state];
        if sees_load {
            row.push(human::count(gateway.requests_active, "request"));
            row.push(format!("{} received", ByteCount::new(gateway.received_bytes)));
            row.push(format!("{} sent", ByteCount::new(gateway.sent_bytes)));
            row.push(format!("cpu {}%", gateway.cpu_permille / 10));
        }
        row.push(gateway.url.clone());
        if shows_s3 {
            row.push(gateway.s3_url.as_ref().map_or_else(|| "-".to_owned(), |url| format!("S3 {url}")));
        }
        row
    };
    let load: &[&str] = if sees_load { &["ACTIVE", "RECEIVED", "SENT", "CPU"] } else { &[] };
    let urls: &[&str] = if shows_s3 { &["URL", "S3 ENDPOINT"] } else { &["URL"] };
    let header = [["  GATEWAY", "STATE"].as_slice(), load, urls].concat();
    let mut lines = console.format_table(&header, &gateways.iter().map(row).collect::<Vec<_>>(), &[]);
    let live = gateways.iter().find(|gateway| gateway.state == GatewayState::Live);
    lines.extend(live.map(|gateway| format!("  WebDAV {}/dav/", gateway.url)));
    lines
}

fn backup_line(console: &Console, backup: &client::backup::BackupStatus) -> String {
    let span = |millis: u64| common::human::span(std::time::Duration::from_secs(millis / 1000));
    let mut parts = vec![
        backup.age_millis.map_or_else(|| "none yet".to_owned(), |age| format!("{} ago", span(age))),
        backup.interval_millis.map_or_else(|| "no schedule".to_owned(), |interval| format!("every {}", span(interval))),
    ];
    parts.extend(backup.overdue.then(|| console.paint_out(Colour::Yellow, "overdue")));
    if !backup.unconfirmed.is_empty() {
        let text = format!("unconfirmed recovery ({}): run `dbfs backup report`", backup.unconfirmed.join(", "));
        parts.push(console.paint_out(Colour::Yellow, &text));
    }
    format!("{}  {}", console.paint_out(Colour::Bold, "backup"), parts.join("; "))
}

fn snapshot_line(console: &Console, status: &SnapshotStatus) -> Option<String> {
    let (count, held) = (human::count(status.count, "snapshot"), ByteCount::new(status.held_bytes));
    let mut parts = vec![format!("{count}; {held} only in snapshots")];
    if !status.restoring_buckets.is_empty() {
        parts.push(format!("restoring {}", status.restoring_buckets.join(", ")));
    }
    if !status.overdue_buckets.is_empty() {
        parts.push(console.paint_out(Colour::Yellow, &format!("overdue in {}", status.overdue_buckets.join(", "))));
    }
    let line = format!("{}  {}", console.paint_out(Colour::Bold, "snapshots"), parts.join("; "));
    (status.count > 0 || parts.len() > 1).then_some(line)
}

fn patch_line(console: &Console, status: PatchStatus) -> String {
    let mut parts = vec![
        format!("{} of {}", ByteCount::new(status.bytes), ByteCount::new(status.bytes_max)),
        format!("{} to fold", human::count(status.files, "file")),
    ];
    if status.failing_files > 0 {
        parts.push(
            console
                .paint_out(Colour::Yellow, &format!("folds fail for {}", human::count(status.failing_files, "file"))),
        );
    }
    format!("{}  {}", console.paint_out(Colour::Bold, "patches"), parts.join("; "))
}

fn access_line(console: &Console, access: &AccessStatus) -> String {
    let counts = [
        (access.buckets, "bucket"),
        (access.groups, "group"),
        (access.grants, "grant"),
        (access.access_keys, "access key"),
    ];
    let counts = counts.map(|(count, noun)| human::count(count, noun)).join(", ");
    let title = console.paint_out(Colour::Bold, "access");
    format!("{title}  {counts}; audit log {} of {}", access.audit_bytes, access.audit_bytes_max)
}

fn names_lines(console: &Console, report: &Report) -> Vec<String> {
    let names = &report.names;
    let shows_sites = report.has_sites();
    let leader = names.leader.as_deref().unwrap_or("none");
    let title = format!("supernodes  leader {leader}, term {}", names.term);
    let row = |member: &Member| {
        let mut row = vec![
            format!("  {}", member.name),
            match NodeInfo::of_supernode(member).state {
                state @ (NodeState::Drained | NodeState::Draining) => {
                    console.paint_out(Colour::Yellow, &human::word(&state))
                }
                _ => describe_replication(console, member),
            },
            member.role(names.leader.as_ref()).to_owned(),
            member.control.clone(),
        ];
        row.extend(shows_sites.then(|| report.site_of_supernode(member).unwrap_or("-").to_owned()));
        row
    };
    let rows: Vec<Vec<String>> = names.members.iter().map(row).collect();
    let mut header = vec!["  SUPERNODE", "STATE", "ROLE", "ADDRESS"];
    header.extend(shows_sites.then_some("SITE"));
    let table = console.format_table(&header, &rows, &[]);
    std::iter::once(console.paint_out(Colour::Bold, &title)).chain(table).collect()
}

/// Describes how far a member has replicated the log, with the time since its last answer or the number of missing
/// entries.
fn describe_replication(console: &Console, member: &Member) -> String {
    match member.replication {
        Replication::UpToDate => "up to date".to_owned(),
        Replication::CatchingUp => {
            let lag = member.lag_entries.unwrap_or_default();
            console.paint_out(Colour::Yellow, &format!("{lag} log entries behind"))
        }
        Replication::Silent => {
            let silent = human::span(member.silent_for.unwrap_or_default());
            console.paint_out(Colour::Red, &format!("silent for {silent}"))
        }
        Replication::SetAside => console.paint_out(Colour::Red, "deactivated"),
        Replication::Unknown => console.paint_out(Colour::Yellow, "unknown"),
    }
}

fn cluster_lines(console: &Console, cluster: &ClusterState) -> Vec<String> {
    let leader = cluster.leader.as_deref().unwrap_or("none");
    let title = format!("cluster {}  leader {leader}, term {}{}", cluster.name, cluster.term, sites::suffix(cluster));
    let reduced = if cluster.durability.reduced { ", reduced durability" } else { "" };
    // Only administrators see space and load.
    let sees_load = cluster.load.capacity.get() > 0;
    let misplaced = cluster
        .misplaced_chunks
        .map_or_else(|| "placement not checked yet".to_owned(), |chunks| format!("{chunks} misplaced"));
    let space = format!(
        "{} used of {}, {} free on its disks; {}, {} under-replicated, {misplaced}; ",
        cluster.load.used,
        cluster.load.capacity,
        cluster.load.free,
        human::count(cluster.chunks, "chunk"),
        cluster.under_replicated_chunks,
    );
    let space = if sees_load { space.as_str() } else { "" };
    let summary = format!("  {space}{}{reduced}", human::copies(cluster.durability.copies));
    let row = |node: &NodeInfo| {
        let state = human::word(&node.state);
        let mut row = vec![
            format!("  {}", node.member.name),
            match node.state {
                NodeState::Live => state,
                NodeState::Dead | NodeState::Gone => console.paint_out(Colour::Red, &state),
                _ => console.paint_out(Colour::Yellow, &state),
            },
            node.member.role(cluster.leader.as_ref()).to_owned(),
            describe_replication(console, &node.member),
        ];
        if sees_load {
            row.push(format!("{} used", node.load.used));
            row.push(format!("{} free", node.load.free));
            row.push(format!("cpu {}%", node.load.cpu_permille / 10));
        }
        row.extend([node.member.zone.clone(), node.member.data.clone()]);
        row
    };
    let rows: Vec<Vec<String>> = cluster.nodes.iter().map(row).collect();
    let disks = cluster.nodes.iter().flat_map(|node| node.disks.iter().map(move |disk| disk_row(console, node, disk)));
    let mut disks = human::table(&disks.collect::<Vec<_>>(), &[]).into_iter();
    let mut lines = vec![console.paint_out(Colour::Bold, &title), summary];
    let load: &[&str] = if sees_load { &["USED", "FREE", "CPU"] } else { &[] };
    let header = [["  NODE", "STATE", "ROLE", "LOG"].as_slice(), load, ["ZONE", "ADDRESS"].as_slice()].concat();
    let mut table = console.format_table(&header, &rows, &[]).into_iter();
    let header_lines = table.len().saturating_sub(rows.len());
    lines.extend(table.by_ref().take(header_lines));
    for (node, line) in cluster.nodes.iter().zip(table) {
        lines.push(line);
        lines.extend(disks.by_ref().take(node.disks.len()));
    }
    lines
}

/// Formats the path, state, space, latency and error of a disk. Only administrators receive disk information.
fn disk_row(console: &Console, node: &NodeInfo, disk: &DiskInfo) -> Vec<String> {
    let state = match disk {
        // The last report of a silent node is out of date.
        _ if matches!(node.state, NodeState::Suspect | NodeState::Dead) => console.paint_out(Colour::Yellow, "unknown"),
        DiskInfo { id: None, .. } => console.paint_out(Colour::Red, "offline"),
        DiskInfo { failing: true, .. } => console.paint_out(Colour::Red, "failing"),
        DiskInfo { draining: true, copies: 0, .. } => console.paint_out(Colour::Yellow, "drained"),
        DiskInfo { draining: true, .. } => console.paint_out(Colour::Yellow, "draining"),
        _ if !disk.refuses_because.is_empty() => console.paint_out(Colour::Yellow, "read-only"),
        _ => "ok".to_owned(),
    };
    let [read, write, sync] = human::latencies(disk);
    let measured = |text: String| if disk.id.is_some() { text } else { String::new() };
    vec![
        format!("    {}", disk.path),
        state,
        measured(format!("{} used", disk.used)),
        measured(format!("{} free", disk.free)),
        measured(format!("read {read}, write {write}, fsync {sync}")),
        disk.refuses_because.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::installation;
    use crate::options::Options;
    use serde_json::Value;

    #[test]
    fn a_status_names_leaders_and_nodes() {
        let sink = || Box::new(std::io::sink());
        let console = Console::to_writers(&Options::default(), sink(), sink());
        let text = lines(&console, &installation(), &["a certificate expires".to_owned()]).join("\n");
        for part in [
            "healthy  3 files, 1 MiB",
            "leader supernode-1",
            "cluster alpha  leader alpha-2",
            "alpha-3  live",
            "- a certificate",
            "\nmay fail: any one process; all servers run on one machine\n",
        ] {
            assert!(text.contains(part), "{part} in\n{text}");
        }
        let json = serde_json::to_value(installation()).unwrap();
        assert_eq!(json["clusters"][0]["nodes"][0]["name"], "alpha-1");
        assert_eq!(json["clusters"][0]["leader"], "alpha-2");
    }

    #[test]
    fn misplaced_chunks_are_shown_and_fail_the_check() {
        let exit = |report: &Report| check(report.assess().0).err().map(|failure| failure.exit);
        let mut report = installation();
        assert_eq!((exit(&report), &report.to_json(&[])["clusters"][0]["misplaced_chunks"]), (None, &Value::Null));
        report.clusters[0].misplaced_chunks = Some(2);
        let status = report.to_json(&[]);
        assert!(status["health"] == "degraded" && status["clusters"][0]["misplaced_chunks"] == 2, "{status}");
        assert!(status["files"] == 3 && status["clusters"][0]["chunks"] == 4, "{status}");
        assert!(lines(&Console::discarding(false), &report, &[]).join("\n").contains("are misplaced"));
        assert_eq!(exit(&report), Some(Exit::Other));
    }

    #[test]
    fn sites_are_shown_and_a_silent_cluster_shows_no_outdated_state() {
        use proto::names::v1::{DomainKind, FailureDomain};
        let mut report = installation();
        report.clusters.push(ClusterState { name: "beta".into(), site: "lyon".into(), ..report.clusters[0].clone() });
        let domain = |kind: DomainKind, name: &str, cluster: &str| FailureDomain {
            kind: kind.into(),
            name: name.into(),
            clusters: vec![cluster.into()],
            supernodes: Vec::from_iter((cluster == "beta").then(|| "supernode-3".to_owned())),
            silent: cluster == "beta",
            ..FailureDomain::default()
        };
        report.failure_domains =
            vec![domain(DomainKind::Site, "lyon", "beta").into(), domain(DomainKind::Cluster, "alpha", "alpha").into()];
        let text = lines(&Console::discarding(false), &report, &[]).join("\n");
        assert!(text.contains("\nsites\n  lyon  silent") && text.contains("127.0.0.1:7003  lyon"), "{text}");
        let (_, beta) = text.split_once("cluster beta  no report, site lyon").unwrap();
        assert!(beta.contains("unknown") && !beta.contains("live"), "{text}");
    }

    #[test]
    fn status_has_headers_only_on_a_terminal() {
        let text = |is_terminal| lines(&Console::discarding(is_terminal), &installation(), &[]).join("\n");
        let (terminal, piped) = (text(true), text(false));
        assert!(terminal.contains("  SUPERNODE") && terminal.contains("  NODE"), "{terminal}");
        assert_eq!(terminal.lines().count(), piped.lines().count() + 2, "{terminal}");
    }
}

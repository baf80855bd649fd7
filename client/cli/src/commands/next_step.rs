//! Prints the operator's next commands while an installation recovers from the loss of machines or clusters.
//!
//! The steps are derived from the status, so they are right in whatever order the commands ran. The command that asks
//! has already succeeded, so a failure here only shortens the advice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::Client;
use client::buckets::BucketDetails;
use client::health::is_draining;
use client::names::{ClusterState, Member, Replication, Report};
use client::replication::ClusterAck;

use crate::context::Context;
use crate::output::console::Console;
use crate::output::human;

/// A cluster, a supernode or a gateway that runs is heard within this time, also by a new leader.
pub(super) const SILENCE_MIN: Duration = Duration::from_secs(10);
pub(super) const POLL_PERIOD: Duration = Duration::from_millis(500);

const CHECK_STATUS: &str = "check the result with `dbfs status`";

/// Follows `dbfs node recover`. First gives every cluster the time to report to the new leader.
pub async fn print_after_recovery(context: &Context, client: &Client) {
    let clock = &context.seams.clock;
    let began = clock.now();
    let mut steps = Vec::new();
    while let Ok(report) = client.monitoring().status().await {
        if silent_clusters(&report).is_empty() || clock.now().since(began) >= SILENCE_MIN {
            steps.extend(recovery_step(&report));
            break;
        }
        clock.sleep(POLL_PERIOD).await;
    }
    if steps.is_empty() {
        steps.push(CHECK_STATUS.to_owned());
    }
    print(&context.console, &steps);
}

/// Follows `dbfs cluster retire`. Prints nothing if nothing is left to do.
pub(super) async fn print_after_retirement(console: &Console, client: &Client) {
    let Ok(report) = client.monitoring().status().await else { return print(console, &[CHECK_STATUS.to_owned()]) };
    let shortage = warn_of_shortages(console, client, &report).await;
    print(console, &Vec::from_iter(recovery_step(&report).into_iter().chain(shortage)));
}

/// Follows `dbfs backup confirm`.
pub async fn print_after_confirmation(console: &Console, client: &Client) {
    let Ok(report) = client.monitoring().status().await else { return print(console, &[CHECK_STATUS.to_owned()]) };
    let mut steps = Vec::from_iter(warn_of_shortages(console, client, &report).await);
    for tier in report.tiers.iter().filter(|tier| tier.read_only) {
        steps.push(format!("unless the original installation still runs, `dbfs tier take-over {}`", tier.name));
    }
    for webhook in report.webhooks.iter().filter(|webhook| webhook.paused) {
        steps.push(format!("unless the original installation still runs, `dbfs webhook resume {}`", webhook.name));
    }
    if steps.is_empty() {
        steps.push(CHECK_STATUS.to_owned());
    }
    print(console, &steps);
}

fn print(console: &Console, steps: &[String]) {
    for (at, step) in steps.iter().enumerate() {
        console.note(&format!("{}: {}", if at == 0 { "next" } else { "then" }, human::plain(step)));
    }
}

/// Empty while the supernodes have no leader, because clusters report only to the leader.
fn silent_clusters(report: &Report) -> Vec<&str> {
    if report.names.leader.is_none() {
        return Vec::new();
    }
    let is_silent = |cluster: &&ClusterState| cluster.report_age.is_none_or(|age| age > SILENCE_MIN);
    report.clusters.iter().filter(is_silent).map(|cluster| cluster.name.as_str()).collect()
}

/// `None` if no cluster is known to be silent.
pub fn advise_on_silent_clusters(report: &Report) -> Option<String> {
    let silent = silent_clusters(report);
    let names = silent.join(" ");
    match silent.len() {
        0 => None,
        1 => Some(format!(
            "cluster {names} does not report: start it, or if it is lost, run `dbfs cluster retire {names}`"
        )),
        _ => Some(format!(
            "the clusters {} do not report: start them, or if they are lost, run `dbfs cluster retire {names}`",
            silent.join(", ")
        )),
    }
}

/// Whether the leader of its group has given up on hearing from `member`.
pub(super) fn is_silent(member: &Member) -> bool {
    matches!(member.replication, Replication::Silent | Replication::SetAside)
}

/// The first step that an unconfirmed recovery needs.
fn recovery_step(report: &Report) -> Option<String> {
    let unconfirmed = &report.backup.as_ref()?.unconfirmed;
    if unconfirmed.is_empty() {
        return None;
    }
    if let Some(advice) = advise_on_silent_clusters(report) {
        return Some(advice);
    }
    let clusters = report.clusters.iter().filter(|cluster| unconfirmed.contains(&cluster.name));
    let members = Vec::from_iter(clusters.flat_map(|cluster| &cluster.nodes).map(|node| &node.member));
    let running = BTreeSet::from_iter(members.iter().filter(|member| !is_silent(member)).map(|member| &member.host));
    let is_lost = |name: &&String| !running.contains(*name) && members.iter().any(|member| member.host == **name);
    Some(match report.machines.iter().map(|machine| &machine.name).find(is_lost) {
        Some(name) => format!(
            "start machine {name}, or replace it with `dbfs invite` and run `dbfs node decommission --host {name} \
             --force`; then run `dbfs backup confirm`"
        ),
        None => "review and confirm the recovery with `dbfs backup confirm`".to_owned(),
    })
}

/// Warns of the buckets that need more clusters than their places have, and returns the remedy.
async fn warn_of_shortages(console: &Console, client: &Client, report: &Report) -> Option<String> {
    let mut buckets = client.buckets().list().await.ok()?;
    buckets.sort_by(|one, other| one.name.cmp(&other.name));
    let mut names_by_flags: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for bucket in &buckets {
        if let Some(Shortage { effect, flags }) = find_shortage(report, bucket) {
            console.warn(&console.name(&format!("bucket {} {effect}", bucket.name)));
            names_by_flags.entry(flags).or_default().push(&bucket.name);
        }
    }
    let commands = names_by_flags.iter().map(|(flags, names)| format!("`dbfs bucket set {} {flags}`", names.join(" ")));
    let commands = Vec::from_iter(commands).join(" and ");
    (!commands.is_empty())
        .then(|| format!("add a cluster with `dbfs invite --cluster NAME`, or lower the guarantees with {commands}"))
}

struct Shortage {
    effect: String,
    /// The flags of `dbfs bucket set` with which the remaining clusters suffice.
    flags: String,
}

fn find_shortage(report: &Report, bucket: &BucketDetails) -> Option<Shortage> {
    let remaining = || report.clusters.iter().filter(|cluster| !is_draining(cluster));
    let total = remaining().count().max(1);
    let wanted = bucket.clusters as usize;
    let place = bucket.place.as_deref().unwrap_or_default();
    let usable = match place.is_empty() {
        true => total,
        false => remaining().filter(|cluster| place.contains(&cluster.name) || place.contains(&cluster.site)).count(),
    };
    if usable == 0 {
        let effect = format!("refuses uploads: no cluster is left in its place, {}", place.join(","));
        let fewer = if wanted > total { format!(" --clusters {total}") } else { String::new() };
        return Some(Shortage { effect, flags: format!("--place any{fewer}") });
    }
    let effect = match bucket.cluster_ack == ClusterAck::Sync {
        true => "refuses uploads",
        false => "has too few copies of its files",
    };
    let within = if place.is_empty() { String::new() } else { format!(" in its place, {}", place.join(",")) };
    (wanted > usable).then(|| Shortage {
        effect: format!("{effect}: it needs {wanted} clusters{within}"),
        flags: format!("--clusters {usable}"),
    })
}

#[cfg(test)]
mod tests {
    use client::machines::Machine;
    use proto::backup::v1::BackupStatus;
    use proto::buckets::v1::Bucket;

    use super::*;
    use crate::fixture::installation;

    #[test]
    fn silent_cluster_and_lost_machine_come_before_the_confirmation() {
        let mut report = installation();
        assert_eq!(recovery_step(&report), None);
        report.backup = Some(BackupStatus { unconfirmed: vec!["alpha".to_owned()], ..Default::default() }.into());
        assert!(recovery_step(&report).unwrap().starts_with("review and confirm"));

        report.machines.push(Machine { name: "lost".to_owned(), ..Machine::default() });
        let member = &mut report.clusters[0].nodes[0].member;
        member.host = "lost".to_owned();
        member.replication = Replication::SetAside;
        assert!(recovery_step(&report).unwrap().contains("decommission --host lost --force"));

        report.clusters[0].report_age = None;
        assert!(recovery_step(&report).unwrap().ends_with("`dbfs cluster retire alpha`"));
    }

    #[test]
    fn shortage_counts_only_the_clusters_in_the_place() {
        let mut report = installation();
        let mut other = report.clusters[0].clone();
        other.name = "beta".to_owned();
        other.site = "lyon".to_owned();
        report.clusters.push(other);
        let remedy = |place: &[&str], clusters| {
            let mut bucket = BucketDetails::from(Bucket::default());
            bucket.place = Some(place.iter().copied().map(str::to_owned).collect());
            bucket.clusters = clusters;
            find_shortage(&report, &bucket).map(|shortage| shortage.flags).unwrap_or_default()
        };
        assert_eq!(remedy(&[], 2), "");
        assert_eq!(remedy(&[], 3), "--clusters 2");
        assert_eq!(remedy(&["alpha", "lyon"], 2), "");
        assert_eq!(remedy(&["lyon", "paris"], 2), "--clusters 1");
        assert_eq!(remedy(&["paris"], 1), "--place any");
        assert_eq!(remedy(&["paris"], 3), "--place any --clusters 2");
    }
}

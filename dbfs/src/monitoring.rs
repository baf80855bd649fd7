//! `dbfs monitoring`: what Prometheus needs to know of an installation, and the page with all metrics.

use std::fmt::Write;
use std::path::PathBuf;

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;
use serde_json::json;
use server::metrics::{Description, Section, section};
use service::raft_metrics::RaftMetrics;

use crate::local::layout::{Plan, installation_dir};

const HEADER: &str = "\
# Metrics

`GET /metrics` of each process, at the address in `metrics.listen`, answers with these. [monitoring.md](monitoring.md) says how
to collect and to watch them. This page is written by `dbfs monitoring metrics`.

Every series has the labels `cluster` (the cluster's name, or `supernodes`) and `node`. Where a leader tells of others, they say
whom it tells of. Label values are few: names of calls, disks, nodes and clusters, never of paths; of users the 20 who store most.
";

/// Prints what Prometheus needs to watch an installation.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Command {
    /// Prints the configuration with which Prometheus watches the local installation
    Prometheus {
        /// The installation's directory. Default: $XDG_DATA_HOME/dbfs/local
        #[arg(long, value_name = "DIR")]
        data: Option<PathBuf>,
        /// The directory with the rules, `monitoring/rules` in the sources of DBFS. Default: no rules
        #[arg(long, value_name = "DIR")]
        rules: Option<PathBuf>,
    },
    /// Prints the page with every metric, its type, its labels and what it means
    Metrics,
}

pub(crate) fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (key, text) = match args.command {
        Command::Prometheus { data, rules } => {
            let home = installation_dir(context, data)?;
            let Some(plan) = home.plan()? else {
                let message = format!("there is no installation in {}", home.path().display());
                return Err(Failure::of(ErrorCode::NotRunning, message).hint("name its directory with --data"));
            };
            let rules = match rules {
                Some(rules) => {
                    Some(rules.canonicalize().map_err(|error| Failure::local("cannot read", &rules, &error))?)
                }
                None => None,
            };
            ("config", configuration(&plan, rules.as_ref().map(|rules| rules.display().to_string())))
        }
        Command::Metrics => ("page", page()),
    };
    if context.console.is_json() {
        return context.console.document(&json!({ key: text }));
    }
    context.console.raw(text.as_bytes())
}

/// The configuration of Prometheus for the processes of `plan`.
fn configuration(plan: &Plan, rules: Option<String>) -> String {
    let processes = plan.processes();
    let targets: Vec<&str> = processes.iter().map(|(process, _, _)| process.metrics.as_str()).collect();
    let rules = rules.map_or_else(String::new, |rules| format!("rule_files: [{}]\n", json!(format!("{rules}/*.yml"))));
    format!(
        "global: {{scrape_interval: 15s, evaluation_interval: 15s}}\n{rules}scrape_configs:\n  - job_name: dbfs\n    \
         static_configs:\n      - targets: [{}]\n",
        targets.iter().map(|target| format!("'{target}'")).collect::<Vec<_>>().join(", ")
    )
}

/// The text of `docs/metrics.md`.
fn page() -> String {
    let mut sections = server::metrics::sections();
    sections.push(section::<RaftMetrics>());
    sections.extend(supernode::metrics::sections());
    sections.extend(chunkserver::metrics::sections());
    let mut text = HEADER.to_owned();
    for Section { title, rows } in sections {
        // Writing to a string cannot fail.
        let _ = write!(text, "\n## {}\n\n| metric | type | labels | meaning |\n|---|---|---|---|\n", title.trim());
        for Description { name, labels, kind, help } in rows {
            let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
            let _ = writeln!(text, "| `{name}` | {kind} | {} | {} |", labels.join(", "), help.trim());
        }
    }
    text + "\nAs every program that Prometheus watches, each process also has `process_cpu_seconds_total`, \
            `process_resident_memory_bytes`,\n`process_open_fds`, `process_max_fds` and others that begin with `process_`.\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_says_what_the_code_measures() {
        dbfs_tests::check_page("metrics.md", &page());
    }

    #[test]
    fn names_follow_the_rules_and_are_used_once() {
        let page = page();
        let mut names: Vec<&str> =
            page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()).collect();
        let count = names.len();
        assert!(count > 80 && names.iter().all(|name| name.starts_with("dbfs_")));
        for line in page.lines().filter(|line| line.starts_with("| `")) {
            assert_eq!(line.contains("| counter |"), line.contains("_total` |"), "{line}");
        }
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count, "two metrics have one name");
    }
}

//! A real Prometheus scrapes a real installation with the rules and dashboards of `monitoring/`. Every expression
//! returns data, and real faults fire alerts. The Python scripts check the dashboards with simulated series, and
//! `schema/` checks their JSON.

mod overview;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use dbfs_tests::{
    Installation, Prometheus, Ran, S3Server, Shape, Unavailable, own_ports, promtool, skip, skip_unavailable, until,
    write_generated,
};
use serde_json::Value;

use crate::full_disk::SmallDisk;
use crate::gateway::web::Web;
use crate::mount::kernel::{Mounted, can_mount};
use crate::placement::set_capacity;
use crate::repair::{damage, holders};
use crate::webhooks::receiver::{Answer, Receiver};

/// Fragments of expressions that may return no data here, each with the reason.
const EMPTY: &[(&str, &str)] = &[
    ("offset", "the history is too short"),
    (":deriv", "the history is too short"),
    ("ALERTS", "a panel shows either the firing alerts or 0"),
    ("dbfs_site_", "the cluster has no site"),
    ("unless cluster:dbfs_cluster_redundant", "with `bool`, the comparison excludes every cluster"),
    ("dbfs_critical_domain_voters", "there is only one cluster"),
    ("dbfs_csi_", "no CSI driver runs"),
    ("dbfs_mount_cache_hit_bytes_total", "the mount has no disk cache"),
    ("outcome!=\"ok\"", "no loop fails while everything runs"),
    ("dbfs_shared_cache_lookups_total", "no client has a shared cache"),
    ("dbfs_data_failures_total", "no put and no get fails while everything runs"),
];

fn monitoring_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("monitoring")
}

fn files(folder: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(monitoring_dir().join(folder)).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

#[test]
fn rules_are_right_and_each_alert_has_its_page() {
    if !Prometheus::is_installed() {
        return;
    }
    for rules in files("rules") {
        promtool(&["check", "rules", rules.to_str().unwrap()], "").ok();
        let text = std::fs::read_to_string(&rules).unwrap();
        for labels in [" by (", " on (", " on("].into_iter().flat_map(|clause| text.split(clause).skip(1)) {
            assert!(labels.starts_with("namespace"), "a rule drops the label `namespace`: ({labels}");
        }
    }
    promtool(&["check", "config", monitoring_dir().join("prometheus.yml").to_str().unwrap()], "").ok();
    for tests in files("tests") {
        promtool(&["test", "rules", tests.to_str().unwrap()], "").ok();
    }
    let alerts = std::fs::read_to_string(monitoring_dir().join("rules/alerts.yml")).unwrap();
    let tested = std::fs::read_to_string(monitoring_dir().join("tests/alerts.yml")).unwrap();
    let names = alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    let names: BTreeSet<String> = names.map(str::to_owned).collect();
    let page = std::fs::read_to_string(monitoring_dir().join("../docs/operate/alerts.md")).unwrap();
    let runbooks = page.lines().filter_map(|line| line.strip_prefix("## "));
    let runbooks: BTreeSet<String> = runbooks.map(str::to_owned).collect();
    assert_eq!(names, runbooks, "docs/operate/alerts.md must have exactly one section per alert");
    for name in names {
        let url = format!("dbfs_docs }}}}docs/operate/alerts.md#{}\"", name.to_lowercase());
        assert!(alerts.contains(&url), "{name} must link to its runbook");
        assert!(tested.contains(&format!("alertname: {name}\n        exp_alerts")), "{name} must have a test");
    }
}

#[test]
fn all_panels_survive_restarts_elections_and_outages() {
    run_script("test_panels.py");
}

#[test]
fn overview_shows_known_states() {
    run_script("test_overview.py");
}

fn run_script(name: &str) {
    if !Prometheus::is_installed() {
        return;
    }
    let script = monitoring_dir().join("../tests/real/monitoring").join(name);
    match Command::new("python3").arg("-B").arg(script).output() {
        Ok(output) => assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr)),
        Err(error) => skip(&format!("the tests of the dashboards need python3: {error}")),
    }
}

#[test]
fn prometheus_scrapes_all_metrics_and_faults_fire_alerts() {
    if !Prometheus::is_installed() {
        return;
    }
    let mut installation =
        Installation::start_with_gateways(Shape::ONE_CLUSTER, 1, &[("DBFS__CHUNKSERVER__TIER__PERIOD", "1s")]);
    let mount_metrics = can_mount().then(|| format!("127.0.0.1:{}", own_ports(1)));
    let mount = mount_metrics.as_ref().map(|address| Mounted::new(&installation, "mnt", &["--metrics", address]));
    let prometheus = start_prometheus(&installation, mount_metrics.as_deref());
    installation.generate(3 << 20, 1);
    run_typical_commands(&installation, &installation.source());
    let _receiver = fail_and_repair_webhook(&installation, &prometheus);
    overview::check_without_backup(&prometheus);
    let mut s3 = S3Server::start();
    if let Some(s3) = &s3 {
        installation.run(["tier", "add", "cold"].map(str::to_owned).into_iter().chain(s3.flags())).ok();
        installation.run(["bucket", "set", "bob", "--tier", "cold"]).ok();
    }

    for process in ["supernode-1", "alpha-1", "gateway-1"] {
        promtool(&["check", "metrics"], &installation.metrics(process)).ok();
    }
    overview::check_healthy(&installation, &prometheus);
    let all = expressions(&prometheus);
    assert!(all.len() > 100, "{}", all.len());
    let may_be_empty = |expression: &str| EMPTY.iter().any(|(part, _)| expression.contains(part));
    let mut missing = all;
    missing.retain(|expression| s3.is_some() || !expression.contains("dbfs_tier_"));
    missing.retain(|expression| mount.is_some() || !expression.contains("dbfs_mount_"));
    let back = installation.scratch().join("again");
    until("every expression to return data", || {
        // A rate needs activity after the first scrape.
        installation.run(["download", "/admin/f", back.to_str().unwrap()]).ok();
        Web::new(&installation.gateway_url(0)).get("/").expect(200);
        Web::new(&installation.s3_url(0)).get("/").expect(403);
        let before = missing.len();
        missing.retain(|expression| prometheus.query(expression).is_empty() && !may_be_empty(expression));
        if missing.len() < before {
            eprintln!("these return no data yet: {missing:#?}");
        }
        missing.is_empty()
    });
    until("the snapshot to be counted", || !prometheus.query("dbfs_snapshots == 1").is_empty());

    check_variables(&prometheus, mount.is_some());
    skip_unavailable(
        Unavailable::Grafana,
        "Grafana does not draw the dashboards here; to see them, follow docs/operate/monitoring.md#dashboards",
    );

    // Four faults: a stopped S3 server, a nearly full disk, a damaged copy, and a killed node.
    let holders = holders(&installation, "/admin/f").unwrap().remove(0);
    let names = ["alpha-1", "alpha-2", "alpha-3"];
    let other = names.into_iter().find(|name| !holders.contains(&(*name).to_owned())).unwrap();
    let is_firing = |name: &str, node: &str| prometheus.firing().contains(&(name.to_owned(), node.to_owned()));
    let fires = |name: &str, node: &str| {
        until(&format!("{name} of {node}"), || is_firing(name, node));
    };
    let (damaged, killed) = (holders[0].as_str(), holders[1].as_str());
    let expected = [("DbfsDiskNearFull", other), ("DbfsCorruptionFound", damaged), ("DbfsMemberDown", killed)];
    assert!(!expected.into_iter().any(|(name, node)| is_firing(name, node)), "{:?}", prometheus.firing());
    if let Some(s3) = &mut s3 {
        let is_failing = || prometheus.firing().iter().any(|(name, _)| name == "DbfsTierFailing");
        until("the tier to work", || !is_failing());
        s3.kill();
        until("DbfsTierFailing", is_failing);
        s3.restart();
    }

    let small = SmallDisk::mount_for_node(&mut installation, other);
    match &small {
        Some(disk) => {
            File::create(disk.path().join("another program")).unwrap().write_all(&vec![1; 236 << 20]).unwrap()
        }
        None => set_capacity(&mut installation, other, "280MiB"),
    }
    fires("DbfsDiskNearFull", other);
    let mut page = vec![0; 4096];
    File::open(installation.source()).unwrap().read_exact(&mut page).unwrap();
    damage(&installation, damaged, &page);
    installation.run(["scrub", "start"]).ok();
    fires("DbfsCorruptionFound", damaged);
    until("all nodes to be back", || {
        let nodes = installation.nodes()?;
        nodes.iter().all(|node| node["state"] == "live" && node["replication"] == "up_to_date").then_some(())
    });
    installation.process(killed).kill();
    fires("DbfsMemberDown", killed);
    overview::check_failures(&mut installation, &prometheus, damaged);
}

/// Checks that an alert fires for a receiver that refuses an event. Returns the receiver, which works again.
fn fail_and_repair_webhook(installation: &Installation, prometheus: &Prometheus) -> Receiver {
    let receiver = Receiver::start();
    receiver.set_answer(Answer::Refuse);
    receiver.subscribe(installation, "bob");
    installation.run(["cp", "/bob/f", "/bob/copy"]).ok();
    until("DbfsWebhookFailing", || prometheus.firing().iter().any(|(name, _)| name == "DbfsWebhookFailing"));
    receiver.set_answer(Answer::Accept);
    receiver
}

/// Evaluates `label_values(SERIES, LABEL)` for each dashboard variable as Grafana does, substituting a chosen value for
/// each earlier variable.
fn check_variables(prometheus: &Prometheus, has_mount: bool) {
    let mut checked = 0;
    for file in files("dashboards").into_iter().filter(|file| has_mount || !file.ends_with("mounts.json")) {
        let dashboard: Value = serde_json::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
        let variables = dashboard["templating"]["list"].as_array().unwrap();
        let mut chosen: Vec<(String, String)> = Vec::new();
        for variable in variables.iter().filter(|variable| variable["type"] == "query") {
            let query = variable["query"].as_str().unwrap().to_owned();
            let query = chosen.iter().fold(query, |query, (name, value)| query.replace(name, value));
            let arguments = query.strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')')).unwrap();
            let (series, label) = arguments.rsplit_once(", ").unwrap();
            let first = || Some(prometheus.query(series).first()?["metric"][label].as_str()?.to_owned());
            // No series has a namespace here, so that variable is empty.
            let value = if label == "namespace" { String::new() } else { until(&query, first) };
            chosen.push((format!("${}", variable["name"].as_str().unwrap()), value));
        }
        checked += chosen.len();
    }
    assert!(checked > 0);
}

/// Starts a Prometheus for `installation`. The `for` clauses are removed, so that alerts fire at once.
fn start_prometheus(installation: &Installation, mount_metrics: Option<&str>) -> Prometheus {
    let rules = installation.scratch().join("rules");
    std::fs::create_dir(&rules).unwrap();
    for file in files("rules") {
        let text = std::fs::read_to_string(&file).unwrap();
        let at_once: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with("for: ")).collect();
        std::fs::write(rules.join(file.file_name().unwrap()), at_once.join("\n")).unwrap();
    }
    let data = installation.data();
    let arguments = ["monitoring", "prometheus", "--data", data.to_str().unwrap(), "--rules", rules.to_str().unwrap()];
    let printed = installation.run(arguments).ok().out;
    assert!(printed.contains("15s"), "{printed}");
    let config = installation.scratch().join("prometheus.yml");
    let mounts = format!("  - job_name: mounts\n    static_configs: [{{targets: {:?}}}]\n", mount_metrics.as_slice());
    let printed = printed.replace("scrape_configs:\n", &format!("scrape_configs:\n{mounts}"));
    // Many collectors name their own cluster in this label. The last job is that of the servers.
    let printed = format!("{printed}    relabel_configs: [{{target_label: cluster, replacement: collector}}]\n");
    std::fs::write(&config, printed.replace("15s", "1s")).unwrap();
    promtool(&["check", "config", config.to_str().unwrap()], "").ok();
    Prometheus::start(&config)
}

/// Runs typical user commands, so that the counters are not zero.
fn run_typical_commands(installation: &Installation, source: &str) {
    let back = installation.scratch().join("back");
    let mut adding = installation.command();
    adding.args(["user", "add", "--quota", "1GiB", "bob"]).env("DBFS_NEW_PASSWORD", "good enough for anybody");
    Ran::of(&mut adding).ok();
    for _ in 0..2 {
        installation.run(["upload", source, "/admin/f"]).ok();
        installation.run(["download", "/admin/f", back.to_str().unwrap()]).ok();
    }
    installation.run(["upload", source, "/bob/f"]).ok();
    installation.run(["list", "/admin"]).ok();
    installation.run(["snapshot", "create", "bob"]).ok();
    let coded = installation.scratch().join("coded");
    write_generated(&coded, 1 << 20, 2);
    installation.run(["bucket", "create", "coded", "--erasure", "2+1", "--erasure-after", "0s"]).ok();
    installation.run(["upload", coded.to_str().unwrap(), "/coded/f"]).ok();
    installation.run(["kv", "create", "cache", "--shards", "1", "--quota", "1MiB"]).ok();
    installation.run(["kv", "put", "cache", "greeting", "hello"]).ok();
    Web::new(&installation.gateway_url(0)).get("/public/admin/f").expect(404);
}

/// Returns every expression of the rules and dashboards. An alert expression returns no data on a healthy installation,
/// so this function adds the `bool` modifier to its comparisons.
fn expressions(prometheus: &Prometheus) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for file in files("dashboards") {
        let dashboard: Value = serde_json::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let variables = list(&dashboard["templating"]["list"]);
        let annotations = list(&dashboard["annotations"]["list"]);
        let targets = list(&dashboard["panels"]).into_iter().flat_map(|panel| list(&panel["targets"]));
        for query in annotations.into_iter().chain(targets) {
            let expression = query["expr"].as_str().unwrap();
            // A final filter hides the values of a healthy or idle installation.
            let expression = expression.trim_end_matches(" > 0").trim_end_matches(" < 0").to_owned();
            all.insert(variables.iter().fold(expression, |expression, variable| {
                let value = variable["allValue"].as_str().unwrap_or_default();
                expression.replace(&format!("${}", variable["name"].as_str().unwrap()), value)
            }));
        }
    }
    for file in files("rules") {
        let text = std::fs::read_to_string(file).unwrap();
        let words = text.split(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter));
        all.extend(words.filter(|word| word.contains("dbfs_") && *word != "dbfs_docs").map(str::to_owned));
    }
    let unfiltered = |rule: String| {
        ["==", "<=", "<", ">"]
            .iter()
            .fold(rule, |rule, sign| rule.replace(&format!(" {sign} "), &format!(" {sign} bool ")))
    };
    all.extend(
        until("the rules to be loaded", || Some(prometheus.rules()).filter(|rules| !rules.is_empty()))
            .into_iter()
            .map(unfiltered),
    );
    all
}

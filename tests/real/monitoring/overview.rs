//! The values of the overview's panels on real servers. `test_overview.py` covers more states with simulated series.

use std::collections::BTreeMap;

use dbfs_tests::{Installation, Prometheus, until};
use serde_json::Value;

use super::monitoring_dir;

const BACKUP: &str = "Age of the latest backup";

/// The text that a panel shows for each of its legends.
fn read_panel(prometheus: &Prometheus, title: &str) -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(monitoring_dir().join("dashboards/overview.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let panel = dashboard["panels"].as_array().unwrap().iter().find(|panel| panel["title"] == title).unwrap();
    let mappings = panel["fieldConfig"]["defaults"]["mappings"].as_array().cloned().unwrap_or_default();
    let mut shown = BTreeMap::new();
    for target in panel["targets"].as_array().unwrap() {
        for series in prometheus.query(&target["expr"].as_str().unwrap().replace("$namespace", "")) {
            let mut legend = target["legendFormat"].as_str().unwrap().to_owned();
            for (label, value) in series["metric"].as_object().unwrap() {
                legend = legend.replace(&["{{", label.as_str(), "}}"].concat(), value.as_str().unwrap());
            }
            let value = series["value"][1].as_str().unwrap();
            let text = mappings.iter().find_map(|mapping| mapping["options"][value]["text"].as_str());
            shown.insert(legend, text.unwrap_or(value).to_owned());
        }
    }
    shown
}

fn wait_for_text(prometheus: &Prometheus, title: &str, legend: &str, text: &str) {
    until(&format!("{title} to show {text} for {legend}"), || {
        read_panel(prometheus, title).get(legend).is_some_and(|shown| shown == text)
    });
}

fn wait_for_positive(prometheus: &Prometheus, title: &str, legend: &str) -> f64 {
    until(&format!("{title} to show a positive number for {legend}"), || {
        read_panel(prometheus, title).get(legend)?.parse::<f64>().ok().filter(|number| *number > 0.0)
    })
}

/// Checks a new installation. It must have no tier yet, because adding one starts a backup.
pub(super) fn check_without_backup(prometheus: &Prometheus) {
    wait_for_text(prometheus, BACKUP, "backup", "Never");
}

/// Checks a healthy installation after a backup.
pub(super) fn check_healthy(installation: &Installation, prometheus: &Prometheus) {
    installation.run(["backup", "create", installation.scratch().join("backups").to_str().unwrap()]).ok();
    wait_for_text(prometheus, "Lost or unreadable data", "lost versions", "0");
    wait_for_text(prometheus, "Under-replicated chunks", "alpha", "0");
    wait_for_text(prometheus, "Days until full", "alpha", "Unknown");
    for group in ["supernodes", "alpha"] {
        wait_for_text(prometheus, "Raft groups", group, "Up");
        wait_for_text(prometheus, "Unresponsive servers", group, "0");
    }
    assert!(wait_for_positive(prometheus, "Certificate expiry", "earliest") > 30.0);
    assert!(wait_for_positive(prometheus, "Space used", "alpha") < 1.0);
    wait_for_positive(prometheus, BACKUP, "backup");
    for fact in [
        "dbfs_cluster_silent == 0",
        "round((dbfs_cluster_used_bytes + dbfs_cluster_free_bytes) / dbfs_cluster_reserve_bytes) == 10",
    ] {
        until(fact, || !prometheus.query(fact).is_empty());
    }
}

/// Checks a cluster in which one of three nodes is down, and again after killing `second`.
pub(super) fn check_failures(installation: &mut Installation, prometheus: &Prometheus, second: &str) {
    wait_for_text(prometheus, "Unresponsive servers", "alpha", "1");
    wait_for_text(prometheus, "Firing alerts", "DbfsMemberDown", "1");
    installation.process(second).kill();
    wait_for_text(prometheus, "Raft groups", "alpha", "No leader");
    wait_for_text(prometheus, "Under-replicated chunks", "alpha", "Unknown");
    wait_for_text(prometheus, "Lost or unreadable data", "lost versions", "Unknown");
    until("the cluster to be silent", || !prometheus.query("dbfs_cluster_silent == 1").is_empty());
}

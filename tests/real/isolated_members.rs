//! The reports blame the member that is cut off, even if that member is asked (P16).

use std::collections::BTreeSet;
use std::time::Duration;

use dbfs_tests::{Effect, Installation, Relay, Rule, Shape, until};
use serde_json::Value;

/// The ends of the broken control links within groups.
fn links_within_groups(status: &Value) -> BTreeSet<[String; 2]> {
    let links = status["broken_links"].as_array().unwrap().iter();
    let within = links.filter(|link| link["port"] == "control" && link["from_kind"] == link["to_kind"]);
    within.map(|link| ["from", "to"].map(|end| link[end].as_str().unwrap().to_owned())).collect()
}

#[test]
fn status_at_an_isolated_supernode_blames_the_isolated_members() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    let relay = Relay::between(&mut installation);
    installation.wait_until_healthy();
    // Both leaders lose their groups. The deposed leader of the cluster still reaches the supernodes.
    let isolated = ["names", "alpha"].map(|group| installation.leader_of(group));
    let mut cuts = BTreeSet::new();
    for (member, prefix) in isolated.iter().zip(["supernode", "alpha"]) {
        for other in (1..=3).map(|number| format!("{prefix}-{number}")).filter(|other| other != member) {
            cuts.extend([[member.clone(), other.clone()], [other, member.clone()]]);
        }
    }
    let rules = cuts.iter().cloned().map(|[from, to]| Rule { from: Some(from), to: Some(to), effect: Effect::Cut });
    relay.set(&installation, rules.collect());
    for member in &isolated {
        until("the quorum probe to fail", || installation.probe(member, "/quorumz") == 503);
    }

    // With a token, the status is the first call after the greeting, so it goes to the given address.
    let profiles = std::fs::read(installation.scratch().join("config/dbfs/profiles.json")).unwrap();
    let profiles: Value = serde_json::from_slice(&profiles).unwrap();
    let token = profiles["profiles"]["local"]["token"].as_str().unwrap();
    let address = installation.process(&isolated[0]).control.clone();
    let ask = |arguments: &[&str]| {
        let mut command = installation.command();
        command.env("DBFS_TOKEN", token).args(arguments).args(["--json", "--endpoints", &address]);
        serde_json::from_slice::<Value>(&command.output().unwrap().stdout).ok()
    };
    let status = until("the status of the majority", || {
        ask(&["status"]).filter(|status| status["health"] == "degraded" && links_within_groups(status) == cuts)
    });
    let blame = format!("supernode {} runs, but cannot be reached at {address} from", isolated[0]);
    let problems = status["problems"].to_string();
    assert!(problems.contains(&blame), "{problems}");
    assert!(problems.contains(&format!("node {} of cluster alpha runs, but", isolated[1])), "{problems}");
    until("the doctor's finding", || ask(&["doctor"]).filter(|findings| findings.to_string().contains(&blame)));
    until("the new leader", || ask(&["leader", "names"]).filter(|group| group["leader"] != isolated[0]));

    for member in &isolated {
        installation.process(member).kill();
    }
    installation.wait_for_status("stopped servers to have no broken links", |status| {
        status["health"] == "degraded" && status["broken_links"][0].is_null()
    });
}

#[test]
fn broken_link_from_a_cluster_to_a_supernode_is_reported_until_it_is_repaired() {
    let mut installation = Installation::start(Shape { supernodes: 3, clusters: 1, nodes: 1 });
    let relay = Relay::between(&mut installation);
    installation.leader_of("alpha");
    let target = installation.leader_of("names");
    let address = installation.process(&target).control.clone();
    let cut = Rule { from: Some("alpha-1".to_owned()), to: Some(target.clone()), effect: Effect::Cut };
    relay.set(&installation, vec![cut]);
    let text = format!("node alpha-1 of cluster alpha cannot connect to {target} at {address}");
    installation.wait_for_status("the broken link", |status| status["problems"].to_string().contains(&text));
    let count = || installation.metric_with(&installation.leader_of("names"), "dbfs_broken_links", "control");
    until("the metric", || count() > 0.0);
    relay.set(&installation, Vec::new());
    until("the link to work", || count() == 0.0);
}

#[test]
#[allow(clippy::disallowed_methods, reason = "time that passes is the fault here")]
fn client_of_a_supernode_that_is_isolated_for_longer_than_the_dedupe_window_can_write() {
    const SILENCE_MILLIS: u64 = 15_000;
    let short_window = [("DBFS__SUPERNODE__TIMINGS__DEDUPE_WINDOW", "10s")];
    let mut installation = Installation::start_with(Shape { supernodes: 3, clusters: 1, nodes: 1 }, &short_window);
    let relay = Relay::between(&mut installation);
    installation.leader_of("names");
    let links = [[1, 3], [2, 3], [3, 1], [3, 2]].map(|ends| ends.map(|number| Some(format!("supernode-{number}"))));
    relay.set(&installation, links.map(|[from, to]| Rule { from, to, effect: Effect::Cut }).into());
    std::thread::sleep(Duration::from_millis(SILENCE_MILLIS));
    until("the window to pass", || {
        let status = installation.status()?;
        let isolated = status["names"]["members"].as_array()?.iter().find(|member| member["name"] == "supernode-3")?;
        isolated["silent_millis"].as_u64().filter(|millis| *millis > SILENCE_MILLIS)
    });
    let address = installation.process("supernode-3").control.clone();
    until("a write", || installation.try_run(["mkdir", "/admin/late", "--endpoints", &address]));
}

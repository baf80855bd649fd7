//! The site without the majority of the supernodes takes over with four commands, on one machine. The other site
//! keeps running behind a broken link, and returns afterwards.

use dbfs_tests::within;
use serde_json::Value;

use super::machine::{Files, Machine, PATIENCE, enter_network, shell};

fn join(first: &Machine, name: &str, number: u8, flags: &str) -> Machine {
    let mut machine = Machine::new(name, number, 1);
    first.invite(&machine, flags);
    machine.start(&format!("--name {name} --join 10.0.0.1 --token-file token --disk d1"));
    machine
}

/// The supernodes that vote on the machines whose names begin with `prefix`.
fn count_voters(status: &Value, prefix: &str) -> usize {
    let members = status["names"]["members"].as_array().into_iter().flatten();
    members.filter(|member| member["voter"] == true && member["host"].as_str().unwrap().starts_with(prefix)).count()
}

fn connect(machines: &[Machine], bridge: &str) {
    for machine in machines {
        shell(&format!("ip link set dev {} master {bridge}", machine.name));
    }
}

/// The first machine on which the status advises to recover.
fn wait_for_advice(survivors: &[Machine]) -> &Machine {
    within(PATIENCE, "the advice to recover", || {
        let status = survivors[0].run("status --json").out;
        survivors.iter().find(|machine| status.contains(&format!("`dbfs node recover` on machine {}", machine.name)))
    })
}

#[test]
fn surviving_site_takes_over_with_four_commands() {
    if !enter_network(12) {
        return;
    }
    let mut first = Machine::new("alpha1", 1, 1);
    first.start("--name alpha1 --site paris --disk d1");
    let second = join(&first, "alpha2", 2, "");
    let beta = [3, 4].map(|n| join(&first, &format!("beta{n}"), n, "--cluster beta --site lyon --yes"));
    first.retry("bucket create vault --clusters 2 --cluster-ack sync");
    first.retry("bucket create logs --clusters 2");
    let mut files = Files::default();
    files.store(&first, "vault");
    files.store(&first, "logs");
    first.retry("replication status --wait");
    first.wait_for_status("voters in both sites that have the whole log", |status| {
        let members = status["names"]["members"].as_array();
        let has_caught_up = members.is_some_and(|all| all.iter().all(|member| member["lag_entries"] == 0));
        has_caught_up && count_voters(status, "") == 3 && (1..=2).contains(&count_voters(status, "alpha"))
    });
    beta[0].refuse("node recover --yes", "nothing to recover");

    let mut lost = [first, second];
    let mut survivors = beta;
    let mut cluster = "alpha";
    if count_voters(&survivors[0].run("status --json").json(), "beta") == 2 {
        std::mem::swap(&mut lost, &mut survivors);
        cluster = "beta";
    }
    shell("ip link add name island up type bridge");
    files.store(&lost[0], "vault");
    connect(&lost, "island");
    lost[0].retry("mkdir /logs/stale");

    let machine = wait_for_advice(&survivors);
    let recovered = machine.run("node recover --yes --json").ok();
    assert_eq!(recovered.json()["group"], "supernodes", "the surviving cluster is not rebuilt");
    assert!(recovered.err.contains(&format!("`dbfs cluster retire {cluster}`")), "{}", recovered.err);
    let retired = machine.run(&format!("cluster retire {cluster} --yes")).ok();
    assert!(retired.err.contains("bucket vault refuses uploads"), "{}", retired.err);
    assert!(retired.err.contains("`dbfs backup confirm`"), "{}", retired.err);
    let confirmed = machine.run("backup confirm --yes").ok();
    assert!(confirmed.err.contains("`dbfs bucket set logs vault --clusters 1`"), "{}", confirmed.err);
    let lowered = machine.run("bucket set logs vault --clusters 1").ok();
    assert_eq!(lowered.err.matches("until you raise --clusters").count(), 1, "{}", lowered.err);

    machine.wait_for_status("a healthy installation of two machines", |status| {
        status["health"] == "healthy" && status["machines"].as_array().is_some_and(|machines| machines.len() == 2)
    });
    files.store(machine, "vault");

    connect(&lost, "switch");
    for former in &lost {
        let search = "grep -rq 'was rebuilt from another member' share/dbfs/server/logs";
        within(PATIENCE, "a former supernode to stop", || former.shell(search).code == 0);
    }
    files.store(machine, "vault");
    survivors.iter().for_each(|survivor| files.verify(survivor));
    assert!(!machine.retry("ls /logs").out.contains("stale"));
    assert_eq!(count_voters(&machine.run("status --json").json(), cluster), 0);
}

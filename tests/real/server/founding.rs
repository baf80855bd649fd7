//! An invitation founds a further cluster, and machines gain and lose roles.

use dbfs_tests::within;
use serde_json::Value;

use super::machine::{Machine, PATIENCE, enter_network};

const JOIN: &str = "--join 10.0.0.1 --token-file token";

fn count_voters(status: &Value) -> usize {
    let members = status["names"]["members"].as_array();
    members.into_iter().flatten().filter(|member| member["voter"] == true).count()
}

#[test]
fn cluster_is_founded_by_the_next_machine_once_its_founder_is_removed() {
    if !enter_network(8) {
        return;
    }
    let mut first = Machine::new("m1", 1, 1);
    let absent = Machine::new("m2", 2, 1);
    let mut third = Machine::new("m3", 3, 2);
    first.start("--name m1 --disk d1 --site paris");
    first.refuse("invite --cluster beta --site lyon", "--yes");
    first.invite(&absent, "--cluster beta --site lyon --roles chunkserver --yes");
    first.refuse("invite --cluster beta --site paris", "has site lyon");
    first.invite(&third, "--cluster beta --roles chunkserver");
    absent.run(&format!("server --prepare --name m2 {JOIN} --disk d1")).ok();
    third.run(&format!("server --prepare --name m3 {JOIN} --disk d1 --disk d2")).ok();

    first.retry("node decommission --host m2 --force --yes");
    third.start("");
    first.wait_for_status("both sites", |status| {
        let [alpha, beta] = [0, 1].map(|at| &status["clusters"][at]);
        alpha["site"] == "paris" && beta["site"] == "lyon" && beta["nodes"].as_array().is_some_and(|it| it.len() >= 2)
    });
}

#[test]
fn machines_gain_a_role_from_a_token_or_a_command_and_lose_it() {
    if !enter_network(8) {
        return;
    }
    let mut first = Machine::new("m1", 1, 1);
    let mut second = Machine::new("m2", 2, 0);
    let mut third = Machine::new("m3", 3, 0);
    first.start("--name m1 --disk d1");
    for machine in [&mut second, &mut third] {
        first.invite(machine, "--roles gateway");
        machine.start(&format!("--name {} {JOIN}", machine.name));
    }
    first.wait_for_problem("dbfs node set --host m2 --roles supernode,gateway");
    first.run("node set --host m2 --roles supernode,gateway").ok();
    third.stop();
    first.invite(&third, "--roles supernode");
    third.start(JOIN);
    first.wait_for_status("three voters", |status| count_voters(status) == 3);

    first.refuse("node set --host m2 --roles gateway --yes", "another machine first");
    first.run("node set --host m2 --roles supernode --yes").ok();
    within(PATIENCE, "the gateway to leave", || !second.home.join("share/dbfs/server/m2-gateway").exists());
    second.retry("server --check");
    first.wait_for_status("health", |status| status["health"] == "healthy");
}

#[test]
fn machine_without_a_master_key_starts_no_supernode_in_an_encrypted_installation() {
    if !enter_network(5) {
        return;
    }
    let key = ("DBFS__ENCRYPTION__KEY_FILE", "/run/m1/master.key");
    let mut first = Machine::new("m1", 1, 1);
    let mut second = Machine::new("m2", 2, 0);
    first.run("encryption create-key master.key").ok();
    first.environment.push(key);
    first.start("--name m1 --disk d1");
    first.invite(&second, "--roles gateway");
    second.environment.push(key);
    second.run(&format!("server --prepare --name m2 {JOIN}")).ok();
    second.environment.pop();
    second.start("");

    first.run("node set --host m2 --roles supernode,gateway").ok();
    first.wait_for_problem("has no master key");
    let count_supernodes = |status: &Value| status["names"]["members"].as_array().map(Vec::len);
    first.wait_for_status("one supernode", |status| count_supernodes(status) == Some(1));
    second.stop();
    second.environment.push(key);
    second.start("");
    first.wait_for_status("two supernodes", |status| count_supernodes(status) == Some(2));
}

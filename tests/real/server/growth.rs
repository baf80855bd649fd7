//! An installation grows from one machine to three, and then does not depend on the first.

use dbfs_tests::within;

use super::machine::{Files, Machine, PATIENCE, enter_network};

#[test]
fn installation_outlives_its_first_machine() {
    grow_and_replace(2, "disk");
}

#[test]
#[ignore = "soak"]
fn installation_with_one_disk_per_machine_outlives_its_first_machine() {
    grow_and_replace(1, "nothing");
}

#[test]
#[ignore = "soak"]
fn machine_that_is_left_alone_runs_extra_voters_again() {
    if !enter_network(10) {
        return;
    }
    let mut first = Machine::new("m1", 1, 2);
    let mut second = Machine::new("m2", 2, 1);
    first.start("--name m1 --disk d1 --disk d2");
    first.invite(&second, "");
    second.start("--name m2 --join 10.0.0.1 --token-file token --disk d1");
    within(PATIENCE, "the arbiter to leave", || first.output().contains("m1-arbiter is no longer needed"));
    let mut files = Files::default();
    files.store(&first, "admin");
    first.retry("node drain --host m2 --wait");
    first.retry("node decommission --host m2 --yes");
    within(PATIENCE, "the retired machine to notice", || second.output().contains("no longer knows this machine"));
    second.destroy();
    first.wait_until_healthy("disk");
    files.verify(&first);
}

fn grow_and_replace(disks: u32, may_fail_at_first: &str) {
    if !enter_network(15) {
        return;
    }
    let flags = (1..=disks).map(|disk| format!("--disk d{disk}")).collect::<Vec<_>>().join(" ");
    let join = |inviter: &Machine, through: u8, name: &str, number: u8| {
        let mut machine = Machine::new(name, number, disks);
        inviter.invite(&machine, "");
        machine.start(&format!("--name {name} --join 10.0.0.{through} --token-file token {flags}"));
        machine
    };
    let mut first = Machine::new("m1", 1, disks);
    first.start(&format!("--name m1 {flags}"));
    assert!(first.output().contains("https://10.0.0.1:7080") && first.output().contains("admin.password"));
    first.wait_until_healthy(may_fail_at_first);
    let mut files = Files::default();
    files.store(&first, "admin");

    let second = join(&first, 1, "m2", 2);
    files.store(&second, "admin");
    let third = join(&first, 1, "m3", 3);
    third.wait_until_healthy("machine");
    let extra = ["d2/dbfs-disk/m1-supernode-2", "d2/dbfs-disk/machine.key", "share/dbfs/server/m1-arbiter"];
    within(PATIENCE, "the extra voters to leave", || extra.iter().all(|path| !first.home.join(path).exists()));
    third.wait_until_healthy("machine");

    first.destroy();
    files.verify(&third);
    files.store(&second, "admin");
    third.wait_for_status("the loss", |status| {
        status["problems"].to_string().contains("machine m1 does not answer") && status["may_fail"] != "machine"
    });

    let replacement = join(&second, 3, "m4", 1);
    replacement.retry("node decommission --host m1 --force --yes");
    replacement.wait_until_healthy("machine");
    let targets = || third.shell("cat share/dbfs/server/targets.json").out;
    within(PATIENCE, "the targets to follow", || targets().contains("\"m4\"") && !targets().contains("\"m1\""));
    second.destroy();
    files.verify(&replacement);
}

//! Every machine has a backup, and the recovery commands need no configuration file.

use dbfs_tests::within;

use super::machine::{Files, Machine, PATIENCE, enter_network};

const BACKUPS: &str = "share/dbfs/server/backups";

#[test]
fn last_machine_recovers_the_installation_and_restores_its_own_backup() {
    if !enter_network(9) {
        return;
    }
    let mut first = Machine::new("m1", 1, 1);
    first.start("--name m1 --disk d1");
    first.wait_for_status("the first backup", |status| status["backup"]["age_millis"].is_number());
    first.shell("echo small > source").ok();
    first.retry("upload source /admin/early");
    let mut second = first.add("m2", 2);
    within(PATIENCE, "a backup on the second machine", || second.shell(&format!("ls {BACKUPS}/*/*.json")).code == 0);
    let mut files = Files::default();
    files.store(&second, "admin");
    second.wait_for_status("all members", |status| status["health"] == "healthy");
    second.refuse("node recover --yes", "a majority runs in alpha and supernodes");
    second.stop();
    first.destroy();

    assert_eq!(second.run("node recover --yes --json").ok().out.lines().count(), 2);
    second.start("");
    files.verify(&second);

    second.stop();
    second.run(&format!("backup restore {BACKUPS} --force --yes")).ok();
    second.start("");
    assert_eq!(second.retry("cat /admin/early").out, "small\n");
}

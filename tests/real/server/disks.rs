//! One machine survives the loss of any one disk, and never takes an empty mount point for a new disk.

use dbfs_tests::within;

use super::machine::{Files, Machine, PATIENCE, enter_network};

#[test]
fn each_disk_of_a_machine_is_destroyed_in_turn() {
    if !enter_network(7) {
        return;
    }
    let mut machine = Machine::new("m", 1, 2);
    let flags = "--disk d1 --disk d2";
    machine.start(flags);
    let mut files = Files::default();
    files.store(&machine, "admin");

    // The first disk is gone after a power cut, and the second disappears while it is in use.
    machine.wait_until_healthy("disk");
    machine.cut_power();
    machine.shell("umount d1").ok();
    machine.start(flags);
    assert!(machine.output().contains("/run/m/d1 is not mounted"), "{}", machine.output());
    serve_without_then_replace(&machine, "d1", &mut files);
    machine.shell("umount --lazy d2").ok();
    serve_without_then_replace(&machine, "d2", &mut files);

    machine.cut_power();
    machine.shell("rm -r share config").ok();
    machine.start("--disk d2");
    files.verify(&machine);
    machine.wait_until_healthy("disk");
}

fn serve_without_then_replace(machine: &Machine, disk: &str, files: &mut Files) {
    let problem = format!("/run/m/{disk} is not mounted");
    machine.wait_for_status(&problem, |status| status["problems"].to_string().contains(&problem));
    files.verify(machine);
    files.store(machine, "admin");
    assert_eq!(machine.run(&format!("node disk add {disk}")).code, 6);
    machine.run(&format!("node disk replace -n {disk}")).ok();
    assert_eq!(machine.shell(&format!("ls -A {disk}")).ok().out, "", "the mount point stays empty");

    machine.mount_new_disk(disk);
    machine.run(&format!("node disk replace {disk}")).ok();
    machine.wait_until_healthy("disk");
}

#[test]
fn node_waits_for_its_metadata_disk_and_for_a_reset_after_its_loss() {
    if !enter_network(8) {
        return;
    }
    let mut first = Machine::new("m1", 1, 1);
    first.start("--name m1 --disk d1");
    let mut second = Machine::new("m2", 2, 2);
    first.invite(&second, "--roles chunkserver,gateway");
    second.start("--name m2 --join 10.0.0.1 --token-file token --metadata-disk d1 --disk d2");
    let state = "d1/dbfs-disk/m2-disk-2/label-*/group/identity";
    second.shell(&format!("test -e {state}; test ! -e d2/dbfs-disk/m2-disk-2/data")).ok();
    let _third = first.add("m3", 3);
    first.wait_for_status("all members", |status| status["health"] == "healthy");
    let mut files = Files::default();
    files.store(&first, "admin");

    second.shell("umount --lazy d1").ok();
    first.wait_for_problem("/run/m2/d1 is not mounted");
    assert_eq!(second.shell("ls -A d1").ok().out, "", "the mount point stays empty");
    second.mount_new_disk("d1");
    second.run("node disk replace d1").ok();
    second.wait_for_output("dbfs node reset --keep-chunks");
    assert_ne!(second.shell(&format!("test -e {state}")).code, 0, "the node has not joined as a new member");

    second.stop();
    second.retry("node reset --keep-chunks --config share/dbfs/server/m2-disk-2/config.yaml");
    second.start("");
    first.wait_for_status("the reset node", |status| status["health"] == "healthy");
    files.verify(&first);
}

#[test]
#[ignore = "soak"]
fn coded_files_survive_the_loss_of_each_of_four_disks() {
    if !enter_network(8) {
        return;
    }
    let mut machine = Machine::new("m", 1, 4);
    machine.start("--disk d1 --disk d2 --disk d3 --disk d4");
    machine.run("bucket create coded --erasure 2+1 --erasure-after 0s").ok();
    let mut files = Files::default();
    files.store(&machine, "coded");
    within(PATIENCE, "the conversion", || machine.run("erasure status").out.contains("6 MiB in 6 chunks, stored as"));
    machine.run("erasure status --wait").ok();
    for disk in ["d1", "d2", "d3", "d4"] {
        machine.shell(&format!("umount --lazy {disk}")).ok();
        serve_without_then_replace(&machine, disk, &mut files);
    }
}

#[test]
#[ignore = "soak"]
fn disks_are_added_moved_and_removed() {
    if !enter_network(9) {
        return;
    }
    let mut machine = Machine::new("m", 1, 3);
    machine.start("--disk d1");
    let mut files = Files::default();
    files.store(&machine, "admin");
    machine.run("node disk add d2").ok();
    machine.wait_until_healthy("disk");
    assert_ne!(machine.run("node disk remove d1").code, 0, "one disk cannot hold two replicas");
    machine.run("node disk add d3").ok();
    machine.wait_until_healthy("disk");
    machine.run("node disk remove d1").ok();

    machine.stop();
    machine.shell("umount d1; mount --move d2 d1; mount --move d3 d2; mount --move d1 d3").ok();
    machine.start("--disk d1");
    machine.wait_until_healthy("disk");
    files.verify(&machine);
    assert_eq!(machine.shell("ls -A d1").ok().out, "");
}

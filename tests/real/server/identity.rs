//! A missing record founds nothing over existing data, and a copy of a record does not become its machine.

use super::machine::{Files, Machine, enter_network};

#[test]
fn first_start_that_is_interrupted_after_the_machine_has_joined_is_completed() {
    if !enter_network(4) {
        return;
    }
    let mut machine = Machine::new("m", 1, 1);
    machine.start("--name first --disk d1");
    machine.stop();
    machine.shell(r#"sed -i 's/"is_founding": false/"is_founding": true/' share/dbfs/server/server.json"#).ok();
    machine.start("");
    assert!(machine.output().contains("creating an installation"), "{}", machine.output());
    machine.wait_until_healthy("nothing");
}

#[test]
fn reinstalled_machine_is_led_back_to_its_disks() {
    if !enter_network(4) {
        return;
    }
    let mut machine = Machine::new("m", 1, 1);
    machine.shell("echo 'supernode: {public_read: false}' > own.yaml").ok();
    machine.start("--name old --disk d1 --config own.yaml");
    let mut files = Files::default();
    files.store(&machine, "admin");
    machine.stop();

    machine.shell("rm -r share config own.yaml; mkdir aside; mount --move d1 aside").ok();
    machine.run("server --prepare --name new --disk d1").ok();
    machine.shell("mount --move aside d1").ok();
    let error = machine.refuse("server --prepare", "/run/m/d1 is a disk of the machine old");
    assert!(error.contains("move its data directory aside") && !error.contains("delete"), "{error}");

    machine.shell("mv share new-share; chown -R 1234 d1/dbfs-disk").ok();
    machine.refuse("server --prepare --disk d1", "user with id 1234");
    machine.shell("chown -R 0 d1/dbfs-disk").ok();
    machine.start("--disk d1");
    files.verify(&machine);
    machine.wait_for_problem("own.yaml is missing");
    machine.shell("grep 'public_read: false' share/dbfs/server/old-supernode-1/config.yaml").ok();
}

#[test]
fn copy_of_a_running_machine_is_refused() {
    if !enter_network(8) {
        return;
    }
    let mut first = Machine::new("m1", 1, 1);
    first.start("--name m1 --disk d1");
    let mut second = first.add("m2", 2);
    let mut third = Machine::new("m3", 3, 1);
    let copy = "cp -a ../m2/d1/dbfs-disk/label-* ../m2/d1/dbfs-disk/server.json d1/dbfs-disk";
    // The machine's own disk is elsewhere, as it would be on another computer.
    third.shell(&format!("mkdir d1/dbfs-disk; {copy}; sed -i s,/run/m2/,/elsewhere/, d1/dbfs-disk/server.json")).ok();
    first.invite(&third, "");
    let join = "server --prepare --join 10.0.0.1 --token-file token --disk d1";
    third.refuse(join, "is that of m2, which runs at 10.0.0.2");
    third.shell("cp -a ../m2/d1/dbfs-disk/machine.key d1/dbfs-disk").ok();
    third.refuse("server --prepare --disk d1", "E_MACHINE_RUNNING");
    let open = first.run("invite --list --json").ok().json();
    first.run(&format!("invite --withdraw {}", open["id"].as_str().unwrap())).ok();
    assert_eq!(first.run("invite --list --json").ok().out, "");
    third.refuse("server --prepare --data other --join 10.0.0.1 --token-file token", "was withdrawn");

    // A machine that has stopped may move.
    second.stop();
    third.shell("rm -r d1/dbfs-disk; mv ../m2/d1/dbfs-disk d1").ok();
    third.start("--disk d1");
    first.wait_for_status("the move", |status| {
        status["health"] == "healthy" && status["machines"][1]["address"] == "10.0.0.3"
    });
}

#[test]
#[ignore = "soak"]
fn removed_disk_does_not_become_its_machine() {
    if !enter_network(9) {
        return;
    }
    let mut first = Machine::new("m1", 1, 3);
    first.start("--name m1 --disk d1 --disk d2 --disk d3");
    // The removal is refused until the member that takes over the vote has caught up.
    first.retry("node disk remove d1");
    let mut second = Machine::new("m2", 2, 0);
    second.shell("mkdir d1; mount --move ../m1/d1 d1").ok();
    first.invite(&second, "");
    let join = "--name m2 --join 10.0.0.1 --token-file token --disk d1";
    second.refuse(&format!("server {join}"), "delete /run/m2/d1/dbfs-disk");
    second.shell("rm -r d1/dbfs-disk").ok();
    second.start(join);
    first.wait_until_healthy("disk");
}

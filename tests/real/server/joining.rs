//! A join that fails names the cause and changes nothing.

use super::machine::{Files, Machine, enter_network};

const JOIN: &str = "--join 10.0.0.1 --token-file token --disk d1";

#[track_caller]
fn check_refused(machine: &Machine, flags: &str, cause: &str) {
    machine.refuse(&format!("server --prepare {flags}"), cause);
    assert_eq!(machine.shell("find . -mindepth 1 ! -name token ! -name d1").ok().out, "", "{cause}");
}

#[test]
fn refused_join_names_its_cause_and_keeps_the_token() {
    if !enter_network(5) {
        return;
    }
    let mut first = Machine::new("m1", 1, 0);
    let mut second = Machine::new("m2", 2, 1);
    let third = Machine::new("m3", 3, 1);
    first.start("");
    let mut files = Files::default();
    files.store(&first, "admin");
    assert!(first.run("server").err.contains("E_DATA_DIR_IN_USE"));
    first.invite(&third, "--expires 1s");

    check_refused(&second, "--join 10.0.0.1 --disk d1", "needs a token");
    second.shell("echo nonsense > token").ok();
    check_refused(&second, JOIN, "token is wrong");
    first.invite(&second, "--roles chunkserver");
    check_refused(&second, "--join 10.0.0.3 --token-file token", "10.0.0.3:7001: the port is closed");
    check_refused(&second, &format!("{JOIN} --disk d1/"), "given twice");
    for (machine, port) in [(&first, "7102"), (&second, "7101")] {
        machine.shell(&format!("iptables -A INPUT -i lan0 -p tcp --dport {port} -j DROP")).ok();
        check_refused(&second, JOIN, port);
        machine.shell("iptables -F").ok();
    }
    // The closed ports took several seconds to time out.
    check_refused(&third, JOIN, "expired");

    second.start(JOIN);
    third.shell("cp ../m2/token .").ok();
    check_refused(&third, JOIN, "used");
    assert_eq!(second.shell("ls d1/dbfs-disk | grep 'supernode\\|machine.key'").out, "");
    assert_ne!(second.run("invite").code, 0, "a machine without a supernode is no administrator");
    first.wait_for_status("two hosts", |status| status["clusters"][0]["durability"]["hosts"] == 2);

    // The same command works again. After the loss of the data directory, it needs a new token.
    second.stop();
    second.run(&format!("server --prepare {JOIN}")).ok();
    second.shell("rm -r share").ok();
    assert!(second.run(&format!("server {JOIN}")).err.contains("lost its key"));
    first.invite(&second, "--roles chunkserver");
    second.start(JOIN);
    first.wait_until_healthy("nothing");
    assert_eq!(first.run("status --json").json()["clusters"][0]["nodes"].as_array().unwrap().len(), 2);
    files.verify(&first);
}

//! A machine keeps the address that its clients know, and explains a wrong port.

use dbfs_tests::{Foreground, within};

use super::machine::{Machine, PATIENCE, enter_network};

const CURL: &str = "curl -sS --noproxy '*' -m 5";

#[test]
fn machine_returns_to_its_address_and_explains_wrong_ports() {
    if !enter_network(3) {
        return;
    }
    let mut machine = Machine::new("m", 1, 0);
    machine.shell("ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0").ok();
    machine.shell("echo 'gateway: {listen: 127.0.0.1:7080}' > own.yaml").ok();
    machine.start("--name m --config own.yaml");
    assert!(machine.shell(&format!("{CURL} http://127.0.0.1:7080/")).ok().out.contains("https://"));
    assert_ne!(machine.shell(&format!("{CURL} http://10.0.0.1:7080/")).code, 0, "the console is on loopback");
    if machine.shell("ip -6 address show dev lo").out.contains("::1") {
        machine.shell(&format!("{CURL} -f http://[::1]:7081/readyz")).ok();
    }
    let fingerprint = machine.run("cert fingerprint").ok().out;
    assert_eq!(fingerprint, machine.run("cert fingerprint share/dbfs/server/ca.pem").ok().out);
    machine.environment.push(("DBFS_PASSWORD", "never sent"));
    for trust in ["--ca share/dbfs/server/ca.pem", ""] {
        let error = machine.refuse(&format!("login 10.0.0.1:7090 --profile other --user admin {trust}"), "7001");
        assert!(!error.contains("impostor"), "{error}");
    }
    machine.environment.pop();

    machine.shell("ip link add second up type bridge; ip address add 192.168.0.1/24 dev second").ok();
    machine.shell("ip address flush dev lan0").ok();
    machine.wait_for_output("the address has changed to 192.168.0.1");
    machine.shell("ip address add 10.0.0.1/24 dev lan0").ok();
    machine.wait_for_output("the address has changed to 10.0.0.1");
    machine.wait_for_status("the return", |status| status["machines"][0]["address"] == "10.0.0.1");
}

#[test]
fn client_and_its_profile_outlive_the_machine_that_they_started_with() {
    if !enter_network(11) {
        return;
    }
    let mut first = Machine::new("m1", 1, 1);
    first.start("--name m1 --disk d1");
    first.run("bucket set admin --changes on").ok();
    let user = Machine::new("user", 9, 0);
    let password = std::fs::File::open(first.home.join("share/dbfs/server/admin.password")).unwrap();
    let login = "login 10.0.0.1:7001 --user admin --ca ../m1/share/dbfs/server/ca.pem --password-stdin";
    assert!(user.command(login).stdin(password).status().unwrap().success());
    let events = std::fs::File::create(user.home.join("events")).unwrap();
    let _watch = Foreground(user.command("watch /admin").stdout(events).spawn().unwrap());

    let second = first.add("m2", 2);
    let third = first.add("m3", 3);
    third.wait_until_healthy("machine");
    within(PATIENCE, "the profile to learn", || user.shell("grep 10.0.0.3:7001 config/dbfs/profiles.json").code == 0);
    first.destroy();
    second.shell("echo content > source").ok();
    second.retry("upload source /admin/after");
    within(PATIENCE, "the change", || user.shell("grep /admin/after events").code == 0);
}

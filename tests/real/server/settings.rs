//! A setting reaches every machine, a wrong one stops at the first, and Prometheus finds all of them.

use dbfs_tests::within;
use serde_json::Value;

use super::machine::{Files, Machine, PATIENCE, enter_network};

const TRASH: &str = "supernode.timings.trash_keep";

/// The configuration with which the machine's supernode was last started.
fn supernode_config(machine: &Machine) -> String {
    machine.shell(&format!("cat share/dbfs/server/{}-supernode-1/config.yaml", machine.name)).ok().out
}

#[test]
fn settings_reach_every_machine_and_a_wrong_one_stops_at_the_first() {
    if !enter_network(11) {
        return;
    }
    let mut first = Machine::new("m1", 1, 1);
    first.shell("echo '# nothing yet' > own.yaml; echo sesame > secret").ok();
    first.start("--name m1 --disk d1 --config own.yaml");
    let mut files = Files::default();
    files.store(&first, "admin");
    first.refuse(&format!("config set {TRASH} 90parsecs"), "parsecs");
    first.refuse("config set trash_keep 90d", TRASH);
    first.refuse("config set encryption.key_file /etc/key", "its own");
    first.refuse("config set metrics.token sesame", "--value-file");
    first.run(&format!("config set {TRASH} 90d")).ok();
    first.run("config set metrics.token --value-file secret --wait").ok();

    let second = first.add("m2", 2);
    let mut third = first.add("m3", 3);
    third.wait_until_healthy("machine");
    third.run("config set gateway.allowed_hosts files.example --wait").ok();
    for machine in [&first, &second, &third] {
        assert!(supernode_config(machine).contains("trash_keep: 90d"));
        let request = "curl -sS --noproxy '*' --cacert share/dbfs/server/ca.pem \
                       --resolve files.example:7080:127.0.0.1 https://files.example:7080/";
        within(PATIENCE, "the shared name in the certificate", || machine.shell(request).code == 0);
    }
    let shown = second.run(&format!("config get {TRASH} --json")).ok().json();
    assert_eq!([&shown["value"], &shown["source"]], ["90d", "installation"]);
    for command in ["config get", "config get --json", "audit"] {
        let text = second.run(command).ok().out;
        assert!(text.contains("metrics.token") && !text.contains("sesame"), "{text}");
    }
    check_discovery(&second);

    // Only a server that starts finds out that the kernel lacks this algorithm.
    third.refuse("config set network.congestion_control nonsense --wait", "machine m1");
    third.wait_for_problem("'nonsense' is not available");
    files.verify(&third);
    assert!([&second, &third].iter().all(|machine| !supernode_config(machine).contains("nonsense")));
    third.retry("config unset network.congestion_control --wait");
    third.wait_until_healthy("machine");

    first.shell("echo 'supernode: {timings: {trash_kep: 7d}}' > own.yaml").ok();
    first.reload();
    third.wait_for_problem("trash_kep");
    first.shell("sed -i s/kep/keep/ own.yaml").ok();
    first.reload();
    third.wait_for_problem(&format!("overrides the installation's {TRASH}"));
    third.wait_for_problem(&format!("{TRASH} depends on which supernode leads: 7d on m1-supernode-1; 90d on m2"));

    // A machine starts with the settings before it has heard from the others.
    first.destroy();
    second.destroy();
    third.stop();
    third.shell("rm -r share").ok();
    let _server = dbfs_tests::Foreground(third.command("server --disk d1").spawn().unwrap());
    within(PATIENCE, "a start", || third.shell("grep 90d share/dbfs/server/m3-supernode-1/config.yaml").code == 0);
    third.shell("grep 'hide_stores: true' share/dbfs/server/m3-supernode-1/config.yaml").ok();
}

fn check_discovery(machine: &Machine) {
    let config = machine.run("monitoring prometheus --token-file secret").ok().out;
    assert!(config.contains("http://10.0.0.1:7081/targets") && config.contains("type: Bearer"), "{config}");
    let get =
        |url: &str| machine.shell(&format!("curl -fsS --noproxy '*' -H 'Authorization: Bearer sesame' {url}")).ok();
    let groups: Vec<Value> = serde_json::from_str(&get("10.0.0.1:7081/targets").out).unwrap();
    assert_eq!(groups.len(), 3);
    for group in &groups {
        let targets = group["targets"].as_array().unwrap();
        assert_eq!(targets.len(), 3, "{group}");
        let gateway = get(&format!("{}/metrics", targets[0].as_str().unwrap())).out;
        assert!(gateway.contains("dbfs_public_certificate_expiry_timestamp_seconds{"), "{group}");
    }
}

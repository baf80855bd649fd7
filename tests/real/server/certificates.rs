//! Certificates follow the machine's address, and are renewed before and after they expire.

use common::time::Clock;
use common::tls::{certificate_in, expiry_of};
use dbfs_tests::{until, within};

use super::machine::{Files, Machine, PATIENCE, enter_network};

/// Waits until the console, S3 and the Redis port present certificates that are valid for `host`.
#[track_caller]
fn wait_until_verified(machine: &Machine, host: &str) {
    for port in [7080, 7090, 7103] {
        let request = format!("curl -v --noproxy '*' -m 5 --cacert share/dbfs/server/ca.pem https://{host}:{port}/");
        // curl sends its request only after the verification.
        until(&request, || match machine.shell(&request).err {
            trace if trace.contains("> GET /") => Ok(()),
            trace => Err(trace),
        });
    }
}

#[test]
fn certificates_follow_the_address_and_are_renewed() {
    if !enter_network(3) {
        return;
    }
    let mut machine = Machine::new("m", 1, 0);
    machine.start("--name m");
    machine.retry("kv create store --replicas 1");
    let mut files = Files::default();
    files.store(&machine, "admin");
    wait_until_verified(&machine, "10.0.0.1");

    machine.shell("ip address flush dev lan0; ip address add 10.0.1.9/24 dev lan0").ok();
    wait_until_verified(&machine, "10.0.1.9");
    files.verify(&machine);

    machine.stop();
    assert!(machine.run("server --prepare --address 10.0.2.2").err.contains("does not reach itself"));
    machine.environment.push(("DBFS__SUPERNODE__TIMINGS__CERTIFICATE_LIFETIME", "15s"));
    machine.start("");
    let identity = machine.home.join("share/dbfs/server/dbfs-disk/m-disk-1/identity");
    let expiry = || expiry_of(&certificate_in(&identity).unwrap()).unwrap();
    let first = expiry();
    until("a renewal", || expiry() > first);

    machine.stop();
    until("the certificate to expire", || Clock::real().wall().as_millis() > expiry().as_millis() + 1000);
    machine.environment.pop();
    machine.start("");
    wait_until_verified(&machine, "10.0.1.9");
    files.verify(&machine);
}

#[test]
#[ignore = "soak"]
fn machines_follow_a_replacement_of_the_ca() {
    if !enter_network(6) {
        return;
    }
    let mut first = Machine::new("m1", 1, 0);
    let mut second = Machine::new("m2", 2, 0);
    first.start("--name m1");
    first.retry("kv create store --replicas 1");
    first.invite(&second, "");
    second.start("--name m2 --join 10.0.0.1 --token-file token");
    let mut files = Files::default();
    second.run("cert download --ca-dir ca").ok();
    for step in ["start", "renew", "finish"] {
        second.run(&format!("cert rotate {step} --ca-dir ca")).ok();
        files.store(&first, "admin");
    }
    let compare = format!("cmp share/dbfs/server/ca.pem {}/ca/ca.pem", second.home.display());
    until("both machines to trust only the new CA", || [&first, &second].iter().all(|it| it.shell(&compare).code == 0));
    wait_until_verified(&first, "10.0.0.1");
    second.stop();
    second.start("");
    files.verify(&second);
}

#[test]
fn gateway_of_a_retired_machine_is_refused_until_it_joins_again() {
    if !enter_network(6) {
        return;
    }
    let mut first = Machine::new("m1", 1, 1);
    first.start("--name m1 --disk d1");
    let mut second = Machine::new("m2", 2, 0);
    let join = "--name m2 --join 10.0.0.1 --token-file token";
    first.invite(&second, "--roles gateway");
    second.start(join);
    let url = first.retry("share /admin --gateway https://10.0.0.2:7080").out;
    let serves = || first.shell(&format!("curl -skf '{}?info=true'", url.trim())).code == 0;
    within(PATIENCE, "the gateway to serve", serves);
    first.retry("node decommission --host m2 --yes");
    assert!(!serves());

    second.stop();
    first.invite(&second, "--roles gateway");
    second.start(join);
    within(PATIENCE, "the gateway to serve again", serves);
}

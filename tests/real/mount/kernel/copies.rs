//! A copy or a restore never widens or resets access (P9). `copies.py` builds the trees and has the checks.

use std::ops::Range;

use dbfs_tests::{Installation, Ran};

use super::owners::{ACLS, SHAPE, UNCACHED};
use super::{Mounted, run, shell, start_with};

const COPIES: &str = include_str!("copies.py");

/// A failure reports all the routes that break the rule.
fn check_every_route(seeds: Range<u64>) {
    let Some(mut installation) = start_with("curl", SHAPE, 1, &[]) else { return };
    std::fs::write(installation.scratch().join("acls.py"), ACLS).unwrap();
    std::fs::write(installation.scratch().join("copies.py"), COPIES).unwrap();
    installation.run(["bucket", "create", "other"]).ok();
    let key = installation.run(["--json", "key", "create"]).ok().json();
    let login = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap()).join(":");
    let url = format!("{}/dav", installation.gateway_url(0));
    let check = |installation: &Installation, part: &str, mount: &str| -> Vec<String> {
        let outputs = seeds.clone().map(|seed| {
            let mut script = shell(installation, &format!("python3 copies.py {seed} {part} {mount}"));
            script.env("DAV_URL", &url).env("DAV_LOGIN", &login).output().unwrap()
        });
        outputs.filter(|output| !output.status.success()).map(|output| Ran::from(output).err).collect()
    };

    let mount = Mounted::new(&installation, "m", &UNCACHED);
    let mut failures = ["copies", "uploads", "downloads", "trash"].map(|part| check(&installation, part, "m")).concat();
    installation.run(["bucket", "set", "admin", "--versioning", "on"]).ok();
    failures.extend(check(&installation, "history", "m"));
    mount.unmount(&installation);
    assert!(failures.is_empty(), "{}", failures.join("\n"));

    installation.kill_all();
    let old = installation.data();
    run(&installation, &format!("umask 022; dbfs salvage {} --to rescued", old.display()));
    let target = Installation::start(SHAPE);
    target.run(["salvage", old.to_str().unwrap(), "--to", "/"]).ok();
    let _mount = Mounted::new(&target, "m", &UNCACHED);
    let failures = check(&installation, "salvage", target.scratch().join("m").to_str().unwrap());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn no_user_gains_or_loses_a_right_through_a_copy_or_a_restore() {
    check_every_route(0..1);
}

#[test]
#[ignore = "soak"]
fn no_user_gains_or_loses_a_right_through_a_copy_or_a_restore_for_many_seeds() {
    check_every_route(1..9);
}

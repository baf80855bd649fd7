//! Tests salvage into a running installation.

use dbfs_tests::{Installation, Ran, until};
use serde_json::{Value, json};

use super::stopped::{Files, StoppedInstallation, expected_file, files_in, pre_release_files};
use super::store::SHAPE;
use crate::sharing::actor::Actor;
use crate::tier::fixture::MOVED;
use crate::upgrade::PASSWORD;

fn salvage(target: &Installation, source: &StoppedInstallation, options: &[&str]) -> Ran {
    target.run([&["salvage", source.path("data").to_str().unwrap(), "--to", "local:/"], options].concat())
}

/// Logs in as a user of a fixture, and runs a command.
fn run_as(target: &Installation, user: &str, arguments: &[&str]) -> Ran {
    let run = |arguments: &[&str]| {
        let mut command = target.command();
        command.env("XDG_CONFIG_HOME", target.scratch().join(user)).env("DBFS_PASSWORD", PASSWORD);
        Ran::of(command.args(arguments))
    };
    let (status, ca) = (target.status().unwrap(), target.data().join("ca/ca.pem"));
    let address = status["names"]["leader_control"].as_str().unwrap();
    let login = run(&["login", address, "--user", user, "--ca", ca.to_str().unwrap()]);
    if login.code == 0 { run(arguments) } else { login }
}

fn fields(ran: Ran, names: &[&str]) -> Value {
    let out = ran.ok().out;
    let values = serde_json::Deserializer::from_str(&out).into_iter::<Value>().map(Result::unwrap);
    values.map(|value| names.iter().map(|name| value[name].clone()).collect::<Value>()).collect()
}

fn download(target: &Installation) -> Files {
    let copy = tempfile::tempdir().unwrap();
    target.run(["download", "-r", "/admin", "/ann", &format!("{}/", copy.path().display())]).ok();
    files_in(copy.path())
}

#[test]
fn starting_on_pre_release_data_names_salvage() {
    let stopped = StoppedInstallation::pre_release();
    std::fs::write(stopped.path("new.yaml"), "supernode: {data_dir: data/supernode-3/data}").unwrap();
    for command in [
        "up --detach --data data",
        "supernode --config data/supernode-1/config.yaml",
        "supernode --config new.yaml",
        "chunkserver --config data/alpha-1/config.yaml",
    ] {
        let ran = stopped.run(command);
        assert!(ran.code == 2 && ran.err.contains("dbfs salvage"), "{command}: {}", ran.err);
    }
}

#[test]
fn no_file_is_copied_until_its_bucket_has_a_place_in_the_target() {
    let mut source = Installation::start(SHAPE);
    source.run(["cluster", "set", "alpha", "--site", "lyon"]).ok();
    source.run(["bucket", "create", "lab", "--place", "lyon"]).ok();
    let file = source.scratch().join("file");
    std::fs::write(&file, "placed").unwrap();
    source.run(["upload", file.to_str().unwrap(), "/lab/file"]).ok();
    source.kill_all();

    let target = Installation::start(SHAPE);
    let salvage = || target.run(["salvage", source.data().to_str().unwrap(), "--to", "local:/"]);
    for refused in [salvage(), salvage()] {
        assert!(refused.code != 0 && refused.err.contains("lab (lyon)"), "{refused:?}");
        assert!(refused.err.contains("dbfs bucket create lab --owner admin --place"), "{refused:?}");
    }
    assert_eq!(target.run(["stat", "/lab/file"]).code, 3);
    target.run(["bucket", "create", "lab", "--owner", "admin", "--place", "any"]).ok();
    salvage().ok();
    target.run(["stat", "/lab/file"]).ok();
}

#[test]
fn buckets_and_files_of_groups_and_heirs_keep_their_owners() {
    let mut source = Installation::start(SHAPE);
    let admin = Actor::admin(&source);
    std::fs::write(source.scratch().join("file"), "shared").unwrap();
    admin.add_user(&source, "bob");
    admin.ok("user remove bob --give-to admin --yes");
    let bob = admin.add_user(&source, "bob");
    admin.ok("group create lab");
    admin.ok("group add lab bob");
    admin.ok("bucket create project --owner group:lab");
    bob.ok("upload file /project/file");
    admin.ok("upload file /project/own");
    let cho = admin.add_user(&source, "cho");
    cho.ok("upload file /cho/file");
    admin.ok("user remove cho --give-to bob --yes");
    source.kill_all();

    let target = Installation::start(SHAPE);
    for _ in 0..2 {
        target.run(["salvage", source.data().to_str().unwrap(), "--to", "local:/"]).ok();
    }
    let owners =
        json!([["admin", "admin"], ["bob", "admin"], ["bob-2", "bob"], ["cho", "bob"], ["project", "group:lab"]]);
    assert_eq!(fields(target.run(["bucket", "list", "--json"]), &["name", "owner"]), owners);
    assert_eq!(fields(target.run(["user", "list", "--json"]), &["name"]), json!([["admin"], ["bob"]]));
    assert_eq!(fields(target.run(["group", "list", "--json"]), &["name", "members"]), json!([["lab", ["bob"]]]));
    assert_eq!(Actor::admin(&target).ok("cat /project/file"), "shared");
    let owner = |path: &str| target.run(["stat", path, "--json"]).json()["owner"].clone();
    assert_eq!(["/project/file", "/project/own", "/cho/file"].map(owner), ["bob", "admin", "bob"]);
}

#[test]
fn pre_release_data_is_migrated_despite_a_crash() {
    let (source, target) = (StoppedInstallation::pre_release(), Installation::start(SHAPE));
    salvage(&target, &source, &["-n"]).ok();
    assert_eq!(target.run(["list", "/admin"]).ok().out, "");
    assert_eq!(fields(target.run(["user", "list", "--json"]), &["name"]), json!([["admin"]]));

    let mut crashing = target.command();
    crashing.env("DBFS_FAIL_POINTS", "salvage.moved=2").env("TMPDIR", target.scratch());
    assert_eq!(crashing.args(["salvage", "--to", "/"]).arg(source.path("data")).output().unwrap().status.code(), None);
    source.damage("large", [4_900_000; 2]);
    assert_eq!(salvage(&target, &source, &[]).code, 9);
    assert_eq!(target.run(["stat", "/admin/large"]).code, 3);
    source.damage("large", [4_900_000; 2]);
    salvage(&target, &source, &[]).ok();

    let mut expected = pre_release_files();
    assert_eq!(download(&target), expected);
    assert_eq!(fields(target.run(["list", "/ann", "--json"]), &["path"]), json!([["/ann/report"]]));
    assert_eq!(target.run(["stat", "/admin/after/packed", "--json"]).json()["metadata"], json!({"colour": "blue"}));
    target.run(["stat", "/admin/hollow"]).ok();
    let account = |user| fields(run_as(&target, user, &["user", "list", "--json"]), &["name", "role", "quota_bytes"]);
    assert_eq!(account("ann"), json!([["ann", "user", 1 << 20]]));
    assert_eq!(account("root")[3], json!(["root", "admin", null]));
    assert_eq!(run_as(&target, "bob", &["whoami"]).code, 4);
    assert_eq!(run_as(&target, "ann", &["salvage", source.path("data").to_str().unwrap(), "--to", "/"]).code, 4);

    let trash = fields(target.run(["trash", "list", "/ann", "--json"]), &["path", "size"]);
    assert_eq!(trash, json!([["/ann/old/sub", null], ["/ann/report", 300]]));
    target.run(["trash", "restore", "/ann/old/sub"]).ok();
    target.run(["trash", "empty", "--yes", "/ann"]).ok();
    // The original paths of both trash items are now occupied. Another salvage must not overwrite what is there.
    salvage(&target, &source, &[]).ok();
    expected.extend([expected_file("ann/old/sub/deleted", "deleted", 200)]);
    assert_eq!(download(&target), expected);
}

#[test]
fn groups_grants_and_restrictions_are_carried_over() {
    let (source, target) = (StoppedInstallation::from_fixture("2e651d6.tar.gz"), Installation::start(SHAPE));
    target.run(["bucket", "create", "ann"]).ok();
    assert_eq!(salvage(&target, &source, &["--no-tiers"]).code, 6, "the bucket has another owner");
    target.run(["bucket", "delete", "--yes", "ann"]).ok();
    check_namesakes(&target, &source);
    check_own_files(&target, &source);
    for _ in 0..2 {
        // The fixture's S3 server no longer exists, so its moved file is reported as not salvaged.
        let ran = salvage(&target, &source, &["--no-tiers"]);
        assert!(ran.code == 9 && ran.err.contains("access keys"), "{ran:?}");
        assert!(ran.out.matches("not salvaged: ").count() == 2 && ran.out.contains(MOVED), "{ran:?}");
        assert!(ran.out.contains("not salvaged: key-value store table"), "{ran:?}");
    }
    let (mut expected, _) = source.salvage(9);
    expected.retain(|path, _| path.starts_with("admin/"));
    assert_eq!(download(&target), expected);
    let buckets = fields(target.run(["bucket", "list", "--json"]), &["name", "max_file_bytes", "allowed_extensions"]);
    assert!(buckets.as_array().unwrap().contains(&json!(["reader", 1024, ["pdf"]])), "{buckets}");
    run_as(&target, "reader", &["stat", "/admin/kept/100"]).ok();
    assert_eq!(run_as(&target, "reader", &["stat", "/admin/small/0"]).code, 3);
}

/// A user or a group of the target gets nothing of the source merely by its name.
fn check_namesakes(target: &Installation, source: &StoppedInstallation) {
    let admin = Actor::admin(target);
    let refuses = |names: &str| {
        for options in [&["--no-tiers", "-n"][..], &["--no-tiers"]] {
            salvage(target, source, options).fails(6, &format!("--merge {names},"));
        }
        assert_eq!(admin.ok("list /admin"), "");
        assert_eq!(salvage(target, source, &["--no-tiers", "-n", "--merge", names]).code, 9);
    };
    admin.add_user(target, "reader");
    refuses("reader");
    admin.ok("bucket delete --yes reader");
    admin.ok("user remove --yes reader");
    for line in ["group add readers admin", "grant add /admin/own --group readers --rights read"] {
        admin.ok("group create readers");
        admin.ok(line);
        refuses("group:readers");
        admin.ok("group delete --yes readers");
    }
}

/// The source's grants open no file that the target already has.
fn check_own_files(target: &Installation, source: &StoppedInstallation) {
    let admin = Actor::admin(target);
    std::fs::write(target.scratch().join("own"), "private").unwrap();
    admin.ok("upload own /admin/own");
    salvage(target, source, &["--no-tiers"]).fails(6, "--merge /admin,");
    assert_eq!(admin.column("name", "user list"), ["admin"]);
    assert_eq!(salvage(target, source, &["--no-tiers", "-n", "--merge", "/admin"]).code, 9);
    admin.ok("delete --permanent --yes /admin/own");
    until("the bucket to be empty", || salvage(target, source, &["--no-tiers", "-n"]).code == 9);
}

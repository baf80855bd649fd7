//! Commands warn about deleted and replaced content that is not kept, and only about such content (P14).

use std::fs::File;

use dbfs_tests::{Ran, write_generated};

use crate::tenant::Tenant;

const WARNING: &str = "removed permanently, because";

fn local_file(tenant: &Tenant, name: &str, bytes: u64) {
    let path = tenant.scratch().join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    write_generated(&path, bytes, bytes);
}

/// Runs a command line in the scratch directory. The file `input` there is its stdin.
fn run(tenant: &Tenant, line: &str) -> Ran {
    let mut command = tenant.command();
    command.args(line.split(' ')).current_dir(tenant.scratch());
    Ran::of(command.stdin(File::open(tenant.scratch().join("input")).unwrap()))
}

#[track_caller]
fn check(tenant: &Tenant, line: &str, warning: Option<&str>) {
    let ran = run(tenant, line).ok();
    assert_eq!(ran.err.matches(WARNING).count(), usize::from(warning.is_some()), "{line}: {}", ran.err);
    assert!(ran.err.contains(warning.unwrap_or_default()), "{line}: {}", ran.err);
}

#[test]
fn every_command_that_destroys_content_says_so_if_the_trash_is_off() {
    let tenant = Tenant::new("no-trash");
    for (name, bytes) in [("input", 1), ("tree/a", 2), ("tree/b", 3), ("other/a", 4)] {
        local_file(&tenant, name, bytes);
    }
    check(&tenant, "upload -r tree /no-trash/", None);
    check(&tenant, "upload input /no-trash/tree/a", None);
    check(&tenant, "bucket set no-trash --trash off", None);
    check(&tenant, "upload input /no-trash/new", None);
    check(&tenant, "cp /no-trash/new /no-trash/copy", None);
    check(&tenant, "mv --replace /no-trash/copy /no-trash/moved", None);
    for line in [
        "upload tree/a /no-trash/new",
        "upload - /no-trash/new",
        "update tree/b /no-trash/new",
        "cp /no-trash/new /no-trash/moved",
        "mv --replace /no-trash/moved /no-trash/new",
    ] {
        check(&tenant, &format!("{line} -n"), Some("would be removed permanently, because the bucket's trash is off"));
        check(&tenant, line, Some("was removed permanently, because the bucket's trash is off"));
    }
    check(&tenant, "upload -r tree /no-trash/", Some("replaced files in /no-trash are removed"));
    check(&tenant, "sync --up --delete other /no-trash/tree", Some("replaced and deleted files in /no-trash are"));
    check(&tenant, "sync --up --delete other /no-trash/tree", None);
    check(&tenant, "delete --json /no-trash/new", Some(r#"{"warning":"deleted files in /no-trash are removed"#));
    let question = run(&tenant, "delete -r /no-trash/tree").err;
    assert!(question.contains(WARNING) && question.contains("with all its content permanently"), "{question}");

    check(&tenant, "bucket set no-trash --versioning on", None);
    check(&tenant, "upload input /no-trash/tree/a", None);
    let version = run(&tenant, "stat --json /no-trash/tree/a").ok().json()["version"].clone();
    check(&tenant, &format!("versions delete /no-trash/tree/a {version}"), Some("was removed"));
    check(&tenant, "bucket set no-trash --keep-versions 0", None);
    check(&tenant, "delete /no-trash/tree/a", Some("keeps no earlier versions"));
}

#[test]
fn replacement_under_a_quota_warns_exactly_if_it_purges_the_file() {
    let tenant = Tenant::new("tight");
    tenant.installation().run(["bucket", "set", "tight", "--quota", "1000"]).ok();
    for (line, bytes, is_kept) in [
        ("upload input /tight/a", 400, true),
        ("upload input /tight/a", 600, true),
        ("upload input /tight/a", 401, false),
        ("upload - /tight/a", 599, true),
        ("upload - /tight/a", 402, false),
        ("update input /tight/a", 598, true),
        ("update input /tight/a", 403, false),
    ] {
        local_file(&tenant, "input", bytes);
        check(&tenant, line, (!is_kept).then_some("was removed permanently, because the quota has no room"));
        let trash = run(&tenant, "trash list /tight").ok().out;
        assert_eq!(trash.contains("/tight/a"), is_kept && bytes != 400, "{line} of {bytes}: {trash}");
    }
    local_file(&tenant, "input", 1001);
    let refused = run(&tenant, "upload input /tight/a");
    assert!(refused.code == 7 && !refused.err.contains(WARNING), "{}", refused.err);

    // Each file fits beside the old content, but both together do not.
    local_file(&tenant, "tree/a", 300);
    local_file(&tenant, "tree/b", 297);
    check(&tenant, "upload -n -r tree /tight", None);
    local_file(&tenant, "tree/b", 298);
    check(&tenant, "upload -n -r tree /tight", Some("replaced files in /tight may be removed"));
    check(&tenant, "sync -n --up tree /tight", Some("replaced files in /tight may be removed"));
}

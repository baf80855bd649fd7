//! Snapshots, as users of the command see them.

use dbfs_tests::until;
use serde_json::json;

use crate::sharing::actor::Actor;
use crate::tenant::Tenant;

#[test]
fn commands_read_restore_and_respect_snapshots() {
    let tenant = Tenant::new("snapper");
    let installation = tenant.installation();
    let user = Actor::admin(installation).log_in(installation, "snapper", crate::rights::calls::PASSWORD);
    let local = tenant.scratch().to_str().unwrap();
    std::fs::create_dir_all(format!("{local}/tree/d")).unwrap();
    for (name, size) in [("a", 3), ("d/b", 300_000), ("d/c", 5)] {
        std::fs::write(format!("{local}/tree/{name}"), "x".repeat(size)).unwrap();
    }
    user.ok("bucket create snap");
    user.ok(&format!("sync {local}/tree /snap --up"));
    assert_eq!(user.rows("snapshot create /snap/ s")[0]["files"], 3);
    assert!(user.ok("delete --permanent --yes /snap/d/b").contains("/snap@s still has it"));
    user.ok("delete /snap/a");
    assert_eq!(user.rows("delete --permanent --yes /snap/a")[0]["snapshot"], "s");
    user.ok("mv /snap/d/c /snap/c");

    reading_commands_work(&user, local);
    writing_commands_change_nothing(&user, local);
    restore_matches_its_dry_run(&user, local);
    bucket_is_deleted_with_its_snapshots_unless_one_is_locked(&user);
}

fn reading_commands_work(user: &Actor, local: &str) {
    assert_eq!(user.ok("cat /snap@s/a"), "xxx");
    assert_eq!(user.column("path", "list /snap@s"), ["/snap@s/a", "/snap@s/d"]);
    assert_eq!(user.column("path", "stat /snap@s/*/*"), ["/snap@s/d/b", "/snap@s/d/c"]);
    assert_eq!(user.column("path", "search /snap@s b"), ["/snap@s/d/b"]);
    assert_eq!(user.ok("du -s /snap@s"), "300008\t3\t/snap@s\n");
    assert_eq!(user.rows("versions list /snap@s/a").len(), 1);
    assert_eq!(user.rows("versions list /snap@s").len(), 3);
    user.ok("placement /snap@s/d/b");
    user.ok("locate /snap@s/d/b");
    user.ok(&format!("download -r /snap@s {local}/"));
    user.ok(&format!("sync /snap@s {local}/synced --down --delete"));
    user.ok("cp -r /snap@s /snapper/copy");
    for (directory, remote) in [("snap@s", "/snap@s"), ("synced", "/snap@s"), ("tree", "/snapper/copy")] {
        user.ok(&format!("check {local}/{directory} {remote}"));
    }
    user.ok("cp /snap@s/d/b /snap/shared");
    let attempt = |path: &str| user.rows(&format!("placement {path}"))[0]["chunks"][0]["attempt"].clone();
    assert_eq!(attempt("/snap/shared").as_str().unwrap(), attempt("/snap@s/d/b"));
}

fn writing_commands_change_nothing(user: &Actor, local: &str) {
    let state = || [user.ok("list -r /snap"), user.ok("list -r /snapper")];
    let before = state();
    for line in [
        "mv /snap@s/a /snap/moved",
        "mv /snap@s/a /snapper/moved",
        "mv /snap/c /snap@s/moved",
        "cp /snap/c /snap@s/copied",
        "mkdir -n /snap@s/new",
        "delete /snap@s/a",
        "versions restore /snap@s/a",
        "trash empty /snap@s",
        "share /snap@s/a",
        "snapshot restore /snap@s/a --to /snap@s/new",
        &format!("upload {local}/tree/a /snap@s/new"),
        &format!("update {local}/tree/a /snap@s/a"),
        &format!("sync {local}/tree /snap@s --up"),
    ] {
        assert!(user.exits(4, line).err.contains("E_READ_ONLY"), "{line}");
    }
    assert_eq!(state(), before);
}

fn restore_matches_its_dry_run(user: &Actor, local: &str) {
    assert_eq!(user.ok("snapshot diff snap/d s"), "deleted  /snap/d/b\nmoved    /snap/d/c -> /snap/c\n");
    assert_eq!(user.ok("snapshot restore -n /snap@s/d"), "added    /snap/d/b\nadded    /snap/d/c\n");
    let restored = user.rows("snapshot restore /snap@s/d/").remove(0);
    assert_eq!((&restored["restored_files"], &restored["deleted_files"]), (&json!(2), &json!(0)));
    assert!(user.exits(0, "snapshot restore /snap@s/a").err.contains("dbfs delete -r /snap/a"));
    user.exits(6, "snapshot restore -n /snap@s/a --to /snap/c");
    // More files than the first step handles.
    std::fs::create_dir(format!("{local}/many")).unwrap();
    (0..300).for_each(|name| std::fs::write(format!("{local}/many/{name}"), "").unwrap());
    user.ok(&format!("upload -r {local}/many /snap/many"));
    assert_eq!(user.rows("snapshot restore snap@s")[0]["deleted_files"], 302);
    user.ok(&format!("check {local}/tree /snap"));
    assert!(user.exits(0, "trash empty --yes /snap").err.contains("snapshots"));
}

fn bucket_is_deleted_with_its_snapshots_unless_one_is_locked(user: &Actor) {
    user.ok("bucket set snap --snapshots daily=2");
    until("a scheduled snapshot", || user.rows("snapshot list").iter().any(|it| it["period"] == "daily"));
    user.create_key("").script.exits(4, "snapshot delete --yes snap s");
    assert!(user.exits(2, "bucket delete --force snap").err.contains("s, before-restore-"));
    user.ok("bucket delete --force --yes snap");
    user.exits(3, "snapshot list snap");

    user.ok("snapshot create snapper kept --lock-until 1h");
    user.exits(6, "snapshot lock snapper kept --until 1m -n");
    user.exits(6, "bucket delete --force --yes snapper");
    assert_eq!(user.ok("cat /snapper/copy/a"), "xxx");
}

//! An unreadable row of the supernodes' tables is reported, and never widens access.

use std::os::unix::fs::MetadataExt;

use super::stopped::StoppedInstallation;
use super::store::Store;

fn write_source() -> StoppedInstallation {
    let source = Store::start();
    let admin = &source.admin;
    admin.add_user(&source.installation, "ann");
    std::fs::write(source.installation.scratch().join("file"), "content").unwrap();
    for line in [
        "group create staff",
        "bucket create docs",
        "upload file /docs/dir/file",
        "upload file /docs/secret",
        "snapshot create docs first",
        "delete --permanent --yes /docs/secret",
        "grant add /docs/.dbfs-snapshots --group staff --rights read",
    ] {
        admin.ok(line);
    }
    source.stop_cleanly()
}

#[test]
fn unreadable_rows_are_reported_and_skip_no_check() {
    let source = write_source();
    check_directory(&source);
    check_installation(&source);
}

fn check_directory(source: &StoppedInstallation) {
    for table in ["aliases", "file_names", "kv_stores"] {
        let (files, _) = source.with_damaged_tables(&format!("tbl_name = '{table}'")).salvage(9);
        assert!(files.contains_key("docs/dir/file"), "{table}: {files:?}");
    }
    let damaged = source.with_damaged_tables("name = 'directories'");
    assert_eq!(damaged.run("salvage data --to out").code, 9);
    assert_eq!(damaged.path("out/docs/dir").metadata().unwrap().mode() & 0o777, 0o700);
}

fn check_installation(source: &StoppedInstallation) {
    let target = Store::start();
    let admin = &target.admin;
    let salvage = |code: i32, tables: &str, options: &str| {
        let damaged = source.with_damaged_tables(&format!("tbl_name IN ({tables})"));
        target.salvage(code, &damaged, options)
    };
    std::fs::write(target.installation.scratch().join("own"), "private").unwrap();
    admin.ok("bucket create docs");
    admin.ok("upload own /docs/own");
    assert!(salvage(6, "'grants'", "").err.contains("--merge /docs,"));

    let ran = salvage(9, "'grants', 'former_entries', 'bucket_settings'", "--merge /docs");
    assert!(ran.out.contains("the attributes of deleted directories are unreadable"), "{ran:?}");
    assert_eq!(admin.ok("cat /docs/dir/file"), "content");
    admin.exits(3, "stat /docs/.dbfs-snapshots/first/secret");
    admin.exits(3, "stat /admin/lost+found");
    assert!(admin.rows("bucket list").iter().all(|bucket| bucket["links"] == false));

    admin.ok("group add staff admin");
    assert!(salvage(6, "'user_groups'", "").err.contains("--merge group:staff,"));
    admin.add_user(&target.installation, "bob");
    assert!(salvage(6, "'users'", "--merge group:staff").err.contains("--merge ann,bob,/ann,/bob,"));
}

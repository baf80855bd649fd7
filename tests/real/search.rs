//! Tests `dbfs search`, `list --sort` and `du` on listings that span several pages.

use dbfs_tests::{Installation, Shape, until};
use serde_json::json;

use crate::sharing::actor::Actor;

#[test]
fn files_are_filtered_and_summed_across_pages() {
    let installation = Installation::start_with(Shape::SMALLEST, &[("DBFS__SUPERNODE__LIMITS__PAGE_ENTRIES_MAX", "2")]);
    let admin = Actor::admin(&installation);
    // `a-b` and `a.txt` sort between `a` and the content of `a`.
    for (path, bytes, flags) in [
        ("a-b/one.txt", 1, ""),
        ("a.txt", 20, "--meta state="),
        ("a/deep/Ärger.TXT", 300, "--meta state=draft --meta formula=a=b"),
        ("a/two.txt", 4000, "--meta state=final --meta posix.uid=54321"),
        ("ab/ärger.txt", 5000, "--meta state=draft"),
    ] {
        std::fs::write(installation.scratch().join("source"), vec![b'x'; bytes]).unwrap();
        admin.ok(format!("upload source /admin/{path} {flags}").trim_end());
    }
    admin.ok("mkdir /admin/empty");
    filters_combine(&admin);
    listings_are_sorted(&admin);
    directories_are_summed(&admin);
    sums_cover_only_listable_files(&admin, &admin.add_user(&installation, "bob"));
}

fn filters_combine(admin: &Actor) {
    let (upper, lower) = ("/admin/a/deep/Ärger.TXT", "/admin/ab/ärger.txt");
    until("all files to be older than 1 ms", || admin.rows("search * --older 1ms").len() == 5);
    for (arguments, expected) in [
        ("ärger", vec![lower]),
        ("-i ärger", vec![upper, lower]),
        ("-i ärger --limit 1", vec![upper]),
        ("-i ärger --size +1K", vec![lower]),
        ("-i /admin A/*/*.txt", vec![upper]),
        ("-i --no-glob *.txt", vec![]),
        ("-i A\u{308}RGER", vec![upper, lower]),
        ("-id DEE", vec!["/admin/a/deep/"]),
        ("--regex ^ä.*txt$", vec![lower]),
        ("--regex -i --no-glob ^ä.*txt$", vec![upper, lower]),
        ("--regex /admin ^ab/", vec![lower]),
        ("--regex ^admin/ab/", vec![lower]),
        ("* --meta formula", vec![upper]),
        ("* --meta state=", vec!["/admin/a.txt"]),
        ("* --meta state=draft --limit 2", vec![upper, lower]),
        ("* --meta state=draft --meta formula=a=b", vec![upper]),
        ("*.txt --meta state=draft --newer 1d --older 1ms", vec![lower]),
        ("* --older 1d", vec![]),
        ("/admin/a --older 1ms", vec![upper, "/admin/a/two.txt"]),
        ("/admin/a --meta state=draft", vec![upper]),
        ("/ab/ --older 1ms", vec![lower]),
        ("/admin/ab --owner admin", vec![lower]),
        ("/admin --owner admin/54321", vec!["/admin/a/two.txt"]),
        ("/admin --owner (removed)", vec![]),
    ] {
        assert_eq!(admin.ok(&format!("search {arguments}")).lines().collect::<Vec<_>>(), expected, "{arguments}");
    }
    let by_words = admin.command("search -w").arg("txt rger").output().unwrap();
    assert_eq!(String::from_utf8(by_words.stdout).unwrap().trim_end(), lower);
    assert!(admin.exits(0, "search DEEP").err.contains("try -i"));
    assert!(admin.exits(3, "search /admin --owner nobody").err.contains("E_USER_NOT_FOUND"));
    for arguments in [
        "/admin --owner admin/no-such-user",
        "--regex (",
        "-i [a",
        "* --meta =a",
        "* --older soon",
        "* --newer 1d --older 7d",
    ] {
        admin.exits(2, &format!("search {arguments}"));
    }
}

fn listings_are_sorted(admin: &Actor) {
    assert_eq!(admin.ok("list /admin --sort natural"), "a/\na-b/\nab/\nempty/\na.txt\n");
    assert_eq!(admin.ok("list /admin --reverse"), "empty/\nab/\na.txt\na-b/\na/\n");
    assert_eq!(admin.ok("list -r /admin/a --sort size --reverse"), "/admin/a/deep/Ärger.TXT\n/admin/a/two.txt\n");
    assert_eq!(admin.ok("list -r /admin/a --sort modified"), "/admin/a/two.txt\n/admin/a/deep/Ärger.TXT\n");
    admin.exits(2, "list -r /admin --sort natural");
}

fn directories_are_summed(admin: &Actor) {
    let children = "1\t1\t/admin/a-b\n4300\t2\t/admin/a\n5000\t1\t/admin/ab\n0\t0\t/admin/empty\n9321\t5\t/admin\n";
    assert_eq!(admin.ok("du /admin"), children);
    assert_eq!(admin.ok("du"), children);
    assert_eq!(admin.ok("du -a /admin"), children.replace("4300\t", "20\t1\t/admin/a.txt\n4300\t"));
    assert_eq!(admin.ok("du /"), "9321\t5\t/admin\n9321\t5\t/\n");
    assert!(admin.ok("du -d 2 /admin").contains("300\t1\t/admin/a/deep\n4300\t2\t/admin/a\n"));
    assert_eq!(admin.ok("du -a /admin/a"), "300\t1\t/admin/a/deep\n4000\t1\t/admin/a/two.txt\n4300\t2\t/admin/a\n");
    assert_eq!(admin.ok("du -s /admin/a /admin/*.txt"), "4300\t2\t/admin/a\n20\t1\t/admin/a.txt\n");
    assert_eq!(admin.rows("du -s /admin"), [json!({"path": "/admin", "bytes": 9321, "files": 5})]);
    assert_eq!(admin.exits(3, "du /admin /admin/missing").out, "");
    admin.exits(2, "du -s -d 2 /admin");
    assert_eq!(admin.ok("du /admin --by user"), "9321\t5\tadmin\t/admin\n4000\t1\tadmin/54321\t/admin\n");
    let by_age = admin.ok("du /admin/a.txt --by age");
    assert!(by_age.starts_with("20\t1\t0-7 days\t/admin/a.txt\n0\t0\t7-30 days\t"), "{by_age}");
    assert!(by_age.ends_with("1-3 years\t/admin/a.txt\n0\t0\tover 3 years\t/admin/a.txt\n"), "{by_age}");
}

fn sums_cover_only_listable_files(admin: &Actor, bob: &Actor) {
    assert_eq!(bob.ok("du /"), "0\t0\t/bob\n0\t0\t/\n");
    admin.ok("grant add /admin/a/deep --user bob --rights list");
    assert_eq!(bob.ok("du /admin"), "300\t1\t/admin/a\n300\t1\t/admin\n");
    assert_eq!(bob.ok("du -d 2 /"), "300\t1\t/admin/a\n300\t1\t/admin\n0\t0\t/bob\n300\t1\t/\n");
    bob.exits(3, "du /admin/ab");
    assert_eq!(bob.ok("du / --by user"), "300\t1\tadmin\t/\n");
    bob.exits(3, "du /admin/ab --by age");
}

//! The entries that `sync --delete` must keep (P6).

use std::process::Stdio;

use dbfs_tests::{DiskFault, until};

use super::Scenario;
use crate::sharing::actor::Running;

/// Creates the equal trees `s`, `d` and `@/t`.
fn create_trees(case: &Scenario<'_>) {
    case.shell("mkdir -p s/dir/sub; echo 1 | tee s/file s/dir/sub/x s/extra; cp -a s d");
    case.ok("sync s @/t --up");
}

pub(super) fn type_changes_need_delete(case: &Scenario<'_>) {
    case.ok(&format!("bucket set {} --versioning on", case.bucket));
    create_trees(case);
    case.shell("cd s; mv dir swap; mv file dir; mv swap file");
    for arguments in ["s @/t --up", "@/t d --down"] {
        assert!(case.exits(6, &format!("sync {arguments}")).err.contains("--delete"));
        assert_eq!(case.sync(&format!("{arguments} --delete")).len(), 8);
    }
    case.shell("diff -r s d");
}

pub(super) fn empty_source_deletes_nothing(case: &Scenario<'_>) {
    create_trees(case);
    case.shell("mkdir -p empty/mount");
    case.ok("sync empty @/empty --up --delete");
    for arguments in ["empty @/t --up", "empty/mount @/t --up --yes", "@/empty d --down", "s/dir @/t --up --exclude x"]
    {
        assert!(case.exits(6, &format!("sync {arguments} --delete")).err.contains("E_EMPTY_SOURCE"));
    }
    case.exits(3, "sync absent @/t --up --delete");
    case.exits(3, "sync @/absent d --down --delete");
    assert_eq!(case.ok("check d @/t"), "3 files equal, 0 differences\n");
}

pub(super) fn unreadable_source_deletes_nothing(case: &Scenario<'_>) {
    create_trees(case);
    case.shell("rm s/extra s/file; mkdir s/file; touch s/new; chmod 0 s/dir");
    case.exits(9, "sync s @/t --up --delete");
    case.exits(9, "check s @/t");
    case.shell("chmod 755 s/dir");
    case.ok("check d @/t --exclude new");
}

pub(super) fn failed_listing_deletes_nothing(case: &Scenario<'_>) {
    create_trees(case);
    let reader = Scenario { actor: case.actor.create_key("--rights read").script, ..case.clone() };
    reader.exits(4, "sync @/t d --down --delete");
    case.shell("diff -r s d");
}

pub(super) fn failed_transfer_deletes_nothing(case: &Scenario<'_>) {
    create_trees(case);
    case.shell("mv s/file s/renamed; chmod 0 s/renamed; touch s/new");
    case.exits(9, "sync s @/t --up --delete");
    case.ok("stat @/t/file");
}

pub(super) fn skipped_entries_are_kept(case: &Scenario<'_>) {
    create_trees(case);
    case.shell("rm -r s/dir s/extra; ln -s file s/dir");
    assert!(case.sync("s @/t --up --delete --exclude extra --exclude dir/").is_empty());
    case.shell("rm s/dir");
    assert!(case.sync("s @/t --up --delete --include file").is_empty());
    assert_eq!(case.sync("s @/t --up --delete --exclude x"), ["delete extra s/extra"]);
    case.shell("touch s/dir");
    case.exits(6, "sync s @/t --up --delete --exclude sub");
    case.shell("mkdir -p d/a d/b d/c/cache; ln -s ../file d/a/link; mkfifo d/b/pipe; touch d/c/cache/f");
    assert_eq!(case.sync("@/t d --down --delete --exclude cache"), ["delete extra d/extra"]);
}

pub(super) fn source_that_became_a_link_is_a_conflict(case: &Scenario<'_>) {
    create_trees(case);
    case.shell("cd s; rm -r dir file; ln -s extra dir; mkfifo file; ln -s extra new");
    assert_eq!(case.rows(1, "check s @/t", &["difference", "path"]), ["type @/t/dir", "type @/t/file"]);
    assert!(case.exits(6, "sync s @/t --up --delete").err.contains("--preserve"));
    case.ok("check d @/t");
    case.shell("cd s; rm file; ln -s extra file");
    case.ok("sync s @/t --up --delete --preserve");
    case.ok("check s @/t");
    assert!(case.exits(6, "sync @/t d --down --delete").err.contains("--preserve"));
    case.shell("test -f d/dir/sub/x; test ! -L d/file; rm -r d/dir d/file");
    case.ok("sync @/t d --down --delete");
}

pub(super) fn excluded_entries_are_kept_in_every_spelling(case: &Scenario<'_>) {
    create_trees(case);
    case.shell(r"mkdir -p d/.git/refs; touch d/.git/HEAD; printf '\357\273\277# git\r\n\r\n./.git\r\n' > patterns");
    let absolute = case.directory.join("d/.git").display().to_string();
    for pattern in ["./.git", ".git/**", "d/.git", "./d//.git/", "d/../d/.git", "@/t/.git", &absolute] {
        assert!(case.rows(0, &format!("sync @/t d --down --delete --exclude {pattern}"), &["local"]).is_empty());
    }
    case.exits(2, "sync @/t d --down --delete --exclude ../.git");
    case.exits(3, "sync @/t d --down --delete --exclude-from absent");
    case.ok("check d @/t --exclude-from patterns");
    case.ok("upload -r d @/u --exclude-from patterns");
    case.ok("download -r @/u copy --exclude copy/extra");
    case.shell("test ! -e copy/.git; test ! -e copy/extra; test -f copy/file");
    case.shell("mkdir -p d/old/.git d/d; touch d/old/.git/HEAD d/old/f");
    let steps = case.sync("@/t d --down --delete --exclude d/.git --exclude /d --exclude old/.git");
    assert_eq!(steps, ["delete extra d/old/f"]);
    assert_eq!(case.sync("@/t d --down --delete --exclude .git/**"), ["delete extra d/d"]);
    case.shell("test -f d/.git/HEAD; test -f d/old/.git/HEAD");
}

pub(super) fn files_hidden_by_a_key_are_kept(case: &Scenario<'_>) {
    create_trees(case);
    let key = case.actor.create_key(&format!("--rights read,list --path /{}/t/dir", case.bucket));
    let reader = Scenario { actor: key.script, ..case.clone() };
    assert!(reader.exits(4, "sync @/t d --down --delete").err.contains("--delete needs the right list"));
    assert!(reader.sync("@/t d --down").is_empty());
    assert!(reader.sync("@/t/dir d/dir --down --delete").is_empty());
    case.shell("diff -r s d");
}

pub(super) fn remote_file_changed_after_the_scan_is_kept(case: &Scenario<'_>) {
    create_trees(case);
    case.shell("mkdir s/new; mv s/extra s/new/");
    case.faults.begin(DiskFault::Hang, &case.directory.join("s/new"));
    let mut sync =
        Running(case.command("sync s @/t --up --delete").stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    until("the first change", || case.command("stat @/t/new").output().unwrap().status.success());
    case.ok("upload s/file @/t/extra");
    case.faults.end();
    assert_eq!(sync.0.wait().unwrap().code(), Some(9));
    case.ok("stat @/t/extra");
}

pub(super) fn local_file_changed_after_the_scan_is_kept(case: &Scenario<'_>) {
    create_trees(case);
    case.ok("mv @/t/extra @/t/new/");
    case.faults.begin(DiskFault::Hang, &case.directory.join("d/new"));
    let mut sync = Running(
        case.command("sync @/t d --down --delete").stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap(),
    );
    until("the first change", || case.directory.join("d/new").exists());
    case.shell("echo 2 >> d/extra");
    case.faults.end();
    assert_eq!(sync.0.wait().unwrap().code(), Some(9));
    case.shell("test -f d/extra");
}

pub(super) fn patterns_ignore_the_unicode_form(case: &Scenario<'_>) {
    let forms = ["B\u{fc}ro", "Bu\u{308}ro"];
    for (number, [typed, name]) in [forms, [forms[1], forms[0]]].into_iter().enumerate() {
        case.shell(&format!("mkdir -p s{number} d{number}/{name}; echo 1 | tee s{number}/f d{number}/{name}/g"));
        case.ok(&format!("upload -r s{number} @/s{number}"));
        case.ok(&format!("upload -r d{number} @/d{number}"));
        let down = case.sync(&format!("@/s{number} d{number} --down --delete --exclude {typed}/"));
        assert_eq!(down, [format!("download missing d{number}/f")]);
        let up = case.sync(&format!("s{number} @/d{number} --up --delete --exclude {typed}/"));
        assert_eq!(up, [format!("upload missing s{number}/f")]);
        case.ok(&format!("download -r @/d{number} included{number} --include {typed}/"));
        case.ok(&format!("download @/d{number}/{typed}/* below{number}/"));
        case.ok(&format!("download -r @/d{number}/{typed}* matched{number}/"));
        case.shell(&format!("cat included{number}/{name}/g below{number}/g matched{number}/{name}/g"));
        let by_root = format!("sync @/s{number} d{number}/{name} --down --delete --exclude d{number}/{typed}/g");
        case.ok(&by_root);
        case.shell(&format!("cat d{number}/{name}/g"));
    }
}

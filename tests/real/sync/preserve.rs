//! Symbolic links, permission bits and times (P9).

use super::Scenario;

fn describe(case: &Scenario<'_>, tree: &str) -> String {
    case.shell(&format!("find {tree} -printf '%P %y %m %T@ %l\\n' | sort"))
}

pub(super) fn links_and_modes_survive_a_round_trip(case: &Scenario<'_>) {
    case.shell("mkdir -p s/ro s/tmp; cd s; echo 1 | tee f g ro/f; ln -s f link; ln -s ro dir; ln -s absent ro/broken");
    case.shell("cd s; chmod 600 f; chmod 444 ro/f; chmod 555 ro; chmod 1777 tmp; chmod 750 .");
    case.ok("upload -r --preserve s @");
    case.ok("check s @ --preserve");
    for _ in 0..2 {
        case.ok("download -r --preserve @ one");
        assert_eq!(describe(case, "one"), describe(case, "s"));
    }
    case.sync("@ two --down --preserve");
    assert_eq!(describe(case, "two"), describe(case, "s"));
    assert!(case.exits(0, "download -r @ plain").err.contains("left out 3 symbolic links"));
    case.shell(
        "cd s; chmod 755 ro; mv ro/f ro/g; chmod 500 ro; chmod 640 f; ln -sf g link; rm dir; mv g dir; ln -s f g",
    );
    let differences = case.rows(1, "check s @ --preserve", &["difference"]);
    assert_eq!(differences, ["content", "local-only", "mode", "mode", "remote-only", "type", "type"]);
    case.sync("s @ --up --preserve --delete");
    case.sync("@ two --down --preserve --delete");
    assert_eq!(describe(case, "two"), describe(case, "s"));
    case.shell("chmod -R u+w .");
}

pub(super) fn named_link_is_never_skipped(case: &Scenario<'_>) {
    case.shell("mkdir s d; echo 1 | tee s/f d/link; ln -s f s/link");
    case.ok("upload -r --preserve s @/t");
    for line in ["download @/t/link d/link", "download @/t/f @/t/link d/", "download -r @/t/f* @/t/link d/"] {
        assert!(case.exits(2, line).err.contains("--preserve"), "{line}");
    }
    case.ok("download --preserve @/t/f @/t/link d/");
    case.shell("test -L d/link");
}

pub(super) fn every_summary_counts_the_skipped_links(case: &Scenario<'_>) {
    case.shell("mkdir s d; echo 1 > s/f; ln -s f s/link");
    case.ok("upload -r --preserve s @/t");
    for line in [
        "upload -r s @/t",
        "download -r @/t d",
        "download @/t/* d/",
        "sync s @/t --up",
        "sync @/t d --down",
        "check s @/t",
        "check d @/t",
    ] {
        let text = case.exits(0, line).err;
        assert!(text.contains("left out 1 symbolic link") && text.contains("--preserve"), "{line}: {text}");
        assert!(case.ok(&format!("{line} --json")).contains(r#""symbolic_links":1"#), "{line}");
    }
}

pub(super) fn times_of_directories_and_links_follow_the_source(case: &Scenario<'_>) {
    case.shell("mkdir -p s/dir s/empty; echo 1 | tee s/dir/f s/dir/g; ln -s f s/dir/link");
    let old = "touch -hd '1969-01-01 00:00:00.5' s s/dir s/empty s/dir/link";
    let changes = ["true", old, "echo 22 > s/dir/f", &format!("rm s/dir/g; {old}")];
    for change in changes {
        case.shell(change);
        case.sync("s @/t --up --preserve --delete");
        case.sync("@/t d --down --preserve --delete");
        assert_eq!(describe(case, "d"), describe(case, "s"), "{change}");
    }
    case.shell("touch -h s/empty s/dir/link");
    case.ok("check s @/t --preserve");
    assert_eq!(case.rows(1, "check s @/t --preserve --quick", &["difference"]), ["time", "time"]);
    assert_eq!(case.sync("s @/t --up --preserve"), ["touch time s/empty", "upload time s/dir/link"]);
}

pub(super) fn stored_special_files_are_skipped_until_they_get_content(case: &Scenario<'_>) {
    case.shell("touch empty; echo 1 > one");
    case.ok("upload --meta posix.type=fifo empty @/fifo");
    assert!(case.exits(0, "download -r @ d").err.contains("left out 1 special file"));
    assert!(case.exits(0, "sync @ d --down --preserve").err.contains("left out 1 special file"));
    assert_eq!(case.shell("ls d").trim(), "");
    case.ok("update one @/fifo");
    case.ok("download -r @ d");
    assert_eq!(case.shell("cat d/fifo").trim(), "1");
}

pub(super) fn setuid_and_invalid_links_are_not_restored(case: &Scenario<'_>) {
    case.shell("touch empty; seq 5000 > long");
    case.ok("upload --meta posix.mode=6755 empty @/f");
    case.ok("download --preserve @/f one");
    case.ok("sync --preserve @/f two --down");
    assert_eq!(case.shell("stat -c %a one two"), "755\n755\n");
    case.ok("upload --meta posix.type=symlink empty long @/");
    assert_eq!(case.exits(9, "download -r --preserve @ d").err.matches("not a valid symbolic link").count(), 2);
}

pub(super) fn links_do_not_lead_out_of_the_destination(case: &Scenario<'_>) {
    case.shell("mkdir -p outside links/t s/dir/sub; echo old > outside/f; echo new | tee s/dir/f s/file s/broken s/ok");
    case.shell(
        "chmod -R 700 s; cd links/t; ln -s ../../outside dir; ln -s dir gone; ln -s dir/f file; ln -s dir/new broken",
    );
    case.ok("upload -r --preserve links @/");
    case.ok("upload -r --preserve s @/t");
    let outside = || case.shell("find outside -printf '%P %m %T@ %C@\\n'; cat outside/f");
    let before = outside();
    case.ok("download -r --preserve @/links downloaded");
    for (code, line) in [
        (9, "download -r @/t d/t --exclude file"),
        (9, "download -r @/t d/ --exclude dir"),
        (9, "download -r @/t/* d/t/ --exclude f"),
        (6, "download -r @/t/dir d/t/"),
        (6, "download -r @/t/file d/t/"),
        (9, "download -r --preserve @/t d/t"),
        (0, "download --preserve @/t/file d/t/"),
        (2, "download --preserve @/links/t/dir d/new"),
        (2, "download @/links/t/file d/t/"),
        (9, "sync @/t d/t --down --delete"),
        (6, "sync @/t/dir d/t/ --down --delete"),
        (9, "sync @/t d/t --down --preserve"),
        (0, "sync @/t d/t --down --preserve --delete"),
    ] {
        case.shell("rm -rf d; cp -a downloaded d");
        case.exits(code, line);
        assert_eq!(outside(), before, "{line}");
    }
    assert_eq!(describe(case, "d/t"), describe(case, "s"));
}

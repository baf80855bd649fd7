//! The files that a sync transfers, and the differences that a check reports.

use dbfs_tests::{DiskFault, write_generated};
use proto::objects::PART_BYTES_MIN;
use rustix::fs::inotify;

use super::Scenario;
use crate::cp::{change, upload_parts};

pub(super) fn second_run_changes_nothing(case: &Scenario<'_>) {
    case.shell(
        "mkdir -p src/a src/a-/empty; cd src; for f in a.b a/b a0 'a b' '[a]*' ./-n é 'x\\y'; do echo 1 > \"$f\"; done",
    );
    case.shell("touch -d 1960-01-01 src/old; chmod +x src/a0");
    assert_eq!(case.sync("src @/ --up --delete").len(), 13);
    assert_eq!(case.sync("@/src new/copy --down --delete --yes").len(), 13);
    case.shell("diff -r src new/copy; test -x new/copy/a0");
    assert!(case.sync("new/copy @/src --up --delete").is_empty());
    assert_eq!(case.ok("check src @/src"), "9 files equal, 0 differences\n");
    case.shell("rm -r src/a src/a-");
    assert!(case.sync("src @/src --up").is_empty());
    assert_eq!(case.sync("src @/src --up --delete").len(), 4);
    assert_eq!(case.sync("@/src new/copy --down --delete").len(), 4);
    case.shell("diff -r src new/copy");
}

pub(super) fn changes_are_found_by_size_time_or_content(case: &Scenario<'_>) {
    case.shell("mkdir s; cd s; echo 1 | tee size time content mode gone; touch -d 2020-01-01 *; cp -a . ../d");
    case.ok("upload -r s @/t");
    case.shell("cd s; echo 22 > size; echo 2 > content; touch -r time *; touch time new; chmod +x mode; rm gone");
    let differences = case.rows(1, "check s @/t", &["difference", "path"]);
    assert_eq!(differences, ["content @/t/content", "local-only @/t/new", "remote-only @/t/gone", "size @/t/size"]);
    let differences = case.rows(1, "check s @/t --quick", &["difference"]);
    assert_eq!(differences, ["content", "local-only", "remote-only", "size", "time"]);
    assert_eq!(
        case.sync("s @/t --up"),
        [
            "upload content s/content",
            "upload missing s/new",
            "upload mode s/mode",
            "upload size s/size",
            "upload time s/time"
        ]
    );
    assert!(case.sync("s @/t --up --checksum").is_empty());
    assert_eq!(
        case.sync("@/t d --down --checksum"),
        ["chmod mode d/mode", "download content d/content", "download missing d/new", "download size d/size"]
    );
}

pub(super) fn other_content_with_equal_size_and_time_is_found(case: &Scenario<'_>) {
    case.shell("mkdir s early; echo 1 > s/f; echo 2 > early/f; touch -d @1 s/f early/f");
    case.sync("s @/t --up");
    case.sync("@/t d --down");
    // The last build is older than the upload that it replaces.
    for build in ["echo 3 > s/f; touch -d @1 s/f", "rm -r s; mv early s"] {
        case.shell(build);
        assert_eq!(case.sync("s @/t --up"), ["upload content s/f"], "{build}");
        assert_eq!(case.sync("@/t d --down"), ["download content d/f"], "{build}");
    }
    case.shell("echo 4 > d/f; touch -d @1 d/f");
    assert_eq!(case.sync("d @/t --up"), ["upload content d/f"]);
    assert_eq!(case.sync("s @/t --up"), ["upload content s/f"]);
    case.shell("echo 5 > d/f; touch -d @1 d/f");
    assert_eq!(case.sync("@/t d --down"), ["download content d/f"]);
    case.shell("cmp s/f d/f");
}

pub(super) fn unchanged_files_are_not_read(case: &Scenario<'_>) {
    let reads = |tree: &str, line: &str| {
        let events = inotify::init(inotify::CreateFlags::NONBLOCK | inotify::CreateFlags::CLOEXEC).unwrap();
        inotify::add_watch(&events, case.directory.join(tree).join("sub/f"), inotify::WatchFlags::OPEN).unwrap();
        case.ok(line);
        rustix::io::read(&events, &mut [0_u8; 256]).is_ok()
    };
    case.shell("mkdir -p a/sub; echo 1 | tee a/sub/f a/sub.x; touch -d @1 a/sub/f; cp -a a b");
    for (tree, first, second) in [
        ("a", "sync a @/a --up", "sync a @/a --up"),
        ("a", "sync a @/a --up --exclude sub", "check a @/a --quick"),
        ("b", "upload -r b @/b", "sync b @/b --up"),
        ("c", "sync @/a c --down", "sync @/a c --down"),
        ("d", "download -r --preserve @/a d", "sync @/a d --down"),
    ] {
        case.ok(first);
        assert!(!reads(tree, second), "{second} after {first}");
    }
    case.shell("touch -d @1 a/sub/f");
    assert!(reads("a", "sync a @/a --up") && !reads("a", "sync a @/a --up"));
}

pub(super) fn files_without_stored_times_are_compared_by_content(case: &Scenario<'_>) {
    case.shell("mkdir s; echo 1 > s/single");
    case.ok("upload s/single @/");
    assert!(case.sync("s @ --up").is_empty());
    write_generated(&case.directory.join("s/parts"), PART_BYTES_MIN + 1, 1);
    let content = std::fs::read(case.directory.join("s/parts")).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = crate::clients::connect(case.installation).await;
        let (first, last) = content.split_at(content.len() - 1);
        let complete = upload_parts(&client, &case.bucket, "parts", &[first, last]).await;
        change(&client, &case.bucket, "parts", complete).await;
    });
    case.ok("check s @");
    assert_eq!(case.sync("@ d --down").len(), 3);
    write_generated(&case.directory.join("s/parts"), PART_BYTES_MIN + 1, 2);
    case.shell("echo 2 > s/single; touch -d 2020-01-01 s/*");
    assert_eq!(case.rows(1, "check s @", &["difference"]), ["content", "content"]);
    assert_eq!(case.sync("s @ --up"), ["upload content s/single", "upload time s/parts"]);
}

pub(super) fn single_files_and_bad_arguments(case: &Scenario<'_>) {
    case.shell("mkdir d; echo 1 | tee f d/other; mkfifo pipe");
    assert_eq!(case.sync("f @/t/ --up --delete"), ["upload missing f"]);
    assert_eq!(case.sync("@/t/f d/ --down --delete"), ["download missing d/f"]);
    case.ok("check d/other @/t/f");
    for (code, line) in [
        (2, "sync d @/t"),
        (2, "sync d @/t --up --down"),
        (2, "sync d @/t --down"),
        (2, "sync d @/t --up --no-fsync"),
        (2, "sync d / --up"),
        (2, "sync pipe @/p --up"),
        (2, "sync @/t/f - --down"),
        (2, "upload --preserve - @/p"),
        (2, "download --preserve @/t/f -"),
        (3, "sync d /absent/t --up"),
        (3, "check d @/absent"),
        (6, "sync f @/t --up --delete"),
        (6, "sync d @/t/f --up --delete"),
        (6, "sync @/t f --down --delete"),
        (6, "sync @/t/f d --down --delete"),
    ] {
        case.exits(code, line);
    }
    case.shell(r#"touch "$(printf 'd/bad\377')" "$(printf 'd/bad\nline')""#);
    assert!(case.exits(9, "sync d @/t --up").err.contains("2 of 3 were not synced"));
    case.ok("check d @/t --exclude bad*");
}

pub(super) fn only_no_fsync_skips_the_flush(case: &Scenario<'_>) {
    case.shell("mkdir -p d/t; echo 1 > f");
    case.ok("upload f @/");
    case.faults.begin(DiskFault::Sync, &case.directory.join("d"));
    for line in ["download @/f d/t/one", "sync @/f d/t/two --down"] {
        case.exits(1, line);
        case.ok(&format!("{line} --no-fsync"));
    }
    case.faults.end();
    case.shell("cmp f d/t/one; cmp f d/t/two");
}

//! How commands interpret sources and targets, what they check before any transfer, and how they report partial
//! success.

use std::path::Path;
use std::sync::Arc;

use common::error::Kind;
use proto::error::RpcError;

use crate::fake::world::Fault;
use crate::user::User;

impl User {
    /// During the next `call`, moves the local `directory` to `moved`, and puts a link to `outside` in its place.
    fn swap_for_link_during(&self, call: &'static str, directory: &str) {
        let directory = self.local(directory);
        let moved = self.local("moved");
        let outside = self.local("outside");
        let swap = move || {
            client::durable::rename_with(Path::new(&directory), Path::new(&moved), false).unwrap();
            std::os::unix::fs::symlink(&outside, &directory).unwrap();
        };
        self.fake.world.inject(call, Fault::Before(Arc::new(swap)));
    }

    async fn delete_each(&self, paths: &[&str]) {
        for path in paths {
            self.dbfs(&["delete", path]).await.succeeds();
        }
    }
}

#[tokio::test]
async fn a_path_that_exists_is_never_a_pattern() {
    let user = User::with_remote_files(&["/me/a[1].txt", "/me/a1.txt", "/me/*", "/me/d[x]/f", "/me/dx/f"]).await;
    for (path, shown) in [
        ("/me/a[1].txt", "/me/a[1].txt"),
        ("/me/*", "/me/*"),
        ("/me/d[x]/*", "/me/d[x]/f"),
        ("/me/a\\[1].tx?", "/me/a[1].txt"),
    ] {
        let said = user.dbfs(&["stat", path]).await.succeeds();
        let paths: Vec<&str> = said.lines().filter(|line| line.starts_with('/')).collect();
        assert_eq!(paths, [shown], "{path}");
    }
    // Neither command asks for confirmation, because each argument is the literal name of an existing file.
    user.dbfs(&["delete", "/me/*"]).await.succeeds();
    user.dbfs(&["delete", "/me/a[1].txt"]).await.succeeds();
    assert_eq!(user.remote_files(), ["/me/a1.txt", "/me/d[x]/f", "/me/dx/f"]);
    // The file is gone, so its name now counts as a pattern, which requires confirmation. A missing path without a
    // wildcard is an error, and so is a pattern without matches.
    user.dbfs(&["delete", "/me/a[1].txt"]).await.fails(2, "E_USAGE");
    for missing in ["/me/b[1].txt", "/me/a\\1", "/me/a\\*", "/me/a1.tx[", "/me/nothing"] {
        user.dbfs(&["delete", "--yes", missing]).await.fails(3, "E_NOT_FOUND");
    }
    assert_eq!(user.remote_files().len(), 3);
}

#[tokio::test]
async fn patterns_are_reported_and_no_glob_disables_them() {
    const NOTE: &str = "was treated as a pattern";
    let user = User::with_remote_files(&["/me/a[1]", "/me/a1", "/me/b1"]).await;
    let deleted = user.dbfs(&["delete", "--no-glob", "/me/a[1]", "/me/b1"]).await;
    assert!(deleted.result.is_ok() && !deleted.err.contains(NOTE), "{deleted:?}");
    let to = user.local("to/");
    let variable = |value: &str| user.environment_with(&[("DBFS_NO_GLOB", value)]);
    for command in [
        &["delete", "-n", "/me/a[1]"][..],
        &["mv", "-n", "/me/a[1]", "/me/new/"],
        &["download", "-n", "/me/a[1]", &to],
        &["cat", "/me/a[1]"],
        &["stat", "/me/a[1]"],
        &["list", "-q", "/me/a[1]"],
        &["trash", "restore", "-n", "/me/b[1]"],
    ] {
        user.dbfs(&[command, &["--no-glob"]].concat()).await.fails(3, "E_NOT_FOUND");
        user.dbfs_in(variable("1"), command).await.fails(3, "E_NOT_FOUND");
        let ended = user.dbfs_in(variable("0"), command).await;
        assert!(ended.result.is_ok() && ended.err.contains(NOTE), "{command:?}: {ended:?}");
    }
    assert_eq!(user.dbfs(&["trash", "empty", "-n", "/me/b[1]"]).await.succeeds(), "/me/b1\n");
    assert_eq!(user.dbfs(&["trash", "empty", "-n", "--no-glob", "/me/b[1]"]).await.succeeds(), "");
    user.dbfs(&["--yes", "--no-glob", "delete", "/me/a[1]"]).await.fails(3, "E_NOT_FOUND");
    assert_eq!(user.remote_files(), ["/me/a1"]);
}

#[tokio::test]
async fn emptying_the_trash_warns_once_of_a_held_item_and_lists_once_per_argument() {
    let user = User::with_remote_files(&["/me/a"]).await;
    user.dbfs(&["delete", "/me/a"]).await.succeeds();
    let world = &user.fake.world;
    world.state().trash_hold = "successor".to_owned();
    let id = world.state().trash[0].0.to_string();
    for selection in [&["/me/a"][..], &[&id], &[&id, "/me"]] {
        // Without `-n`, the command stops at its question.
        for options in [&["-n"][..], &[]] {
            let before = world.count("list trash");
            let ended = user.dbfs(&[&["trash", "empty"], options, selection].concat()).await;
            assert_eq!(ended.err.matches("/me/a is held in the trash").count(), 1, "{selection:?}: {ended:?}");
            assert_eq!(world.count("list trash") - before, selection.len(), "{selection:?} {options:?}");
        }
    }
}

#[tokio::test]
async fn a_pattern_means_the_same_to_every_command() {
    let user = User::with_remote_files(&["/me/top.rs", "/me/src/a.rs", "/me/src/deep/b.rs", "/me/src/c.txt"]).await;
    let all = ["/me/src/a.rs", "/me/src/deep/b.rs", "/me/top.rs"];
    let listed = user.dbfs(&["list", "/me/**/*.rs"]).await.succeeds();
    assert_eq!(listed.lines().collect::<Vec<_>>(), all);
    let plan = user.dbfs(&["download", "-n", "/me/**/*.rs", &user.local("to/")]).await.succeeds();
    assert_eq!(plan.lines().count(), 3, "{plan}");
    let deleting = user.dbfs(&["delete", "-n", "/me/**/*.rs"]).await.succeeds();
    assert_eq!(deleting.lines().collect::<Vec<_>>(), all);
    assert_eq!(user.dbfs(&["list", "/me/*/*.rs"]).await.succeeds(), "/me/src/a.rs\n");
    let included = ["download", "-r", "-n", "--include", "**/*.rs", "--exclude", "deep", "/me", &user.local("x")];
    assert_eq!(user.dbfs(&included).await.succeeds().lines().count(), 2);
    user.dbfs(&["download", "-r", "--include", "[a", "/me", &user.local("x")]).await.fails(2, "E_PATTERN");
    // The command shows the matches, but cannot ask for confirmation without a terminal.
    user.dbfs(&["delete", "/me/src/**"]).await.fails(2, "E_USAGE");
    let asked = user.dbfs(&["delete", "-r", "/me/src/**"]).await;
    asked.fails(2, "E_USAGE");
    assert!(asked.err.contains("  /me/src/deep/\n") && asked.err.contains("  /me/src/a.rs\n"), "{asked:?}");
    user.dbfs(&["delete", "-r", "--yes", "/me/src/**"]).await.succeeds();
    assert_eq!(user.remote_files(), ["/me/top.rs"]);
}

#[tokio::test]
async fn the_same_command_twice_makes_the_same_tree() {
    let user = User::new().await;
    user.write("d/f", b"1");
    user.write("d/e/g", b"2");
    let d = user.local("d");
    for _ in 0..2 {
        user.dbfs(&["upload", "-r", &d, "/me/x"]).await.succeeds();
        user.dbfs(&["upload", "-r", &d, "/me/y/"]).await.succeeds();
        assert_eq!(user.remote_files(), ["/me/x/e/g", "/me/x/f", "/me/y/d/e/g", "/me/y/d/f"]);
    }
    let names = |below: &str| {
        let walk = walkdir::WalkDir::new(user.local(below)).sort_by_file_name();
        let files = walk.into_iter().map(Result::unwrap).filter(|entry| entry.file_type().is_file());
        files
            .map(|entry| entry.path().strip_prefix(user.local(below)).unwrap().display().to_string())
            .collect::<Vec<_>>()
    };
    for _ in 0..2 {
        user.dbfs(&["download", "-r", "/me/x", &user.local("as")]).await.succeeds();
        user.dbfs(&["download", "-r", "/me/x", &user.local("into/")]).await.succeeds();
        assert_eq!(names("as"), ["e/g", "f"]);
        assert_eq!(names("into"), ["x/e/g", "x/f"]);
    }
    // A file cannot replace an existing directory. The command refuses before it sends anything.
    let f = user.local("d/f");
    user.dbfs(&["upload", &f, "/me/x"]).await.fails(6, "E_IS_A_DIRECTORY");
    user.dbfs(&["upload", &f, "/me/x/f/"]).await.fails(6, "E_NOT_A_DIRECTORY");
    user.dbfs(&["upload", "-r", &d, "/me/x/f"]).await.fails(6, "E_NOT_A_DIRECTORY");
    user.dbfs(&["download", "/me/x/f", &user.local("as")]).await.fails(6, "E_IS_A_DIRECTORY");
    user.dbfs(&["download", "/me/x/f", &user.local("as/f/")]).await.fails(6, "E_NOT_A_DIRECTORY");
    user.dbfs(&["mv", "/me/x/f", "/me/y"]).await.fails(6, "E_EXISTS");
    user.dbfs(&["mv", "/me/x/f", "/me/y/"]).await.succeeds();
    user.dbfs(&["update", &f, "/me/y/"]).await.succeeds();
    // Several sources cannot be stored under one target name.
    let g = user.local("d/e/g");
    user.dbfs(&["upload", &f, &g, "/me/z"]).await.fails(2, "E_USAGE");
    user.dbfs(&["upload", &f, &g, "/me/z/"]).await.succeeds();
    user.dbfs(&["download", "/me/z/*", &user.local("z")]).await.fails(2, "E_USAGE");
    user.dbfs(&["mv", "/me/z/f", "/me/z/g", "/me/y"]).await.fails(2, "E_USAGE");
    assert!(!Path::new(&user.local("z")).exists());
}

#[tokio::test]
async fn two_sources_with_one_target_are_refused() {
    let user = User::with_remote_files(&["/me/1/a", "/me/2/a", "/me/3/b"]).await;
    let (one, two) = (user.write("1/a", b"1"), user.write("2/a", b"2"));
    let opened = user.fake.world.count("open upload");
    for ended in [
        user.dbfs(&["upload", &one, &two, "/me/x/"]).await,
        user.dbfs(&["upload", "-r", &user.local("1"), &user.local("2/../1/"), "/me/x/"]).await,
    ] {
        ended.fails(2, "E_USAGE");
        assert!(ended.result.unwrap_err().message.contains(&user.local("1")));
    }
    for arguments in [
        &["download", "/me/1/a", "/me/2/a", "to/"][..],
        &["download", "/me/3/b", "/me/*/a", "to/"],
        &["mv", "/me/1/a", "/me/3/b", "/me/2/a", "/me/x/"],
    ] {
        let ended = user.dbfs(arguments).await;
        ended.fails(2, "E_USAGE");
        let message = ended.result.unwrap_err().message;
        assert!(message.contains("/me/1/a") && message.contains("/me/2/a"), "{message}");
    }
    assert_eq!(user.fake.world.count("open upload"), opened);
    assert_eq!(user.fake.world.count("rename") + user.fake.world.count("resolve"), 0);
}

/// If links make two downloads write to the same local file, one of the two downloaded files would be lost.
#[tokio::test]
async fn links_that_lead_to_one_file_are_refused() {
    use std::os::unix::fs::symlink;
    let user = User::with_remote_files(&["/me/t/a", "/me/t/b", "/me/t/d/new/x", "/me/t/e/new/x"]).await;
    user.write("to/b", b"old");
    std::fs::create_dir_all(user.local("to/e")).unwrap();
    let download = async || user.dbfs(&["download", "-r", "/me/t", &user.local("to")]).await;
    for (link, leads_to, names) in [("a", "b", ["a", "b"]), ("d", "e", ["d/new/x", "e/new/x"])] {
        let link = user.local(&format!("to/{link}"));
        symlink(leads_to, &link).unwrap();
        let ended = download().await;
        ended.fails(2, "E_USAGE");
        let message = ended.result.unwrap_err().message;
        assert!(names.iter().all(|name| message.contains(name)), "{message}");
        std::fs::remove_file(link).unwrap();
    }
    assert_eq!(std::fs::read(user.local("to/b")).unwrap(), b"old");
    // A link is allowed if no other download writes to its target.
    symlink("elsewhere", user.local("to/a")).unwrap();
    download().await.succeeds();
    assert!(Path::new(&user.local("to/elsewhere")).exists());
}

#[tokio::test]
async fn link_that_appears_during_a_download_is_not_followed() {
    let user = User::with_remote_files(&["/me/t/d/f"]).await;
    let outside = user.write("outside/f", b"private");
    user.swap_for_link_during("resolve", "to/d");
    user.dbfs(&["download", "-r", "/me/t", &user.local("to")]).await.succeeds();
    assert_eq!(std::fs::read(outside).unwrap(), b"private");
    assert_eq!(std::fs::read(user.local("moved/f")).unwrap(), b"12345");
}

#[tokio::test]
async fn file_that_is_moved_during_the_listing_stays_in_the_mirror() {
    let user = User::new().await;
    for path in ["/me/t/b", "/me/t/c", "/me/t/d", "/me/t/z"] {
        user.upload(path, path.as_bytes()).await;
    }
    user.fake.world.state().rights = Some(proto::rights::Rights::ALL);
    let mirror = user.local("mirror");
    let command = ["sync", "/me/t", mirror.as_str(), "--down", "--delete"];
    user.dbfs(&command).await.succeeds();
    let world = Arc::clone(&user.fake.world);
    let move_to_first_page = move || {
        let mut state = world.state();
        let moved = state.files.remove("/me/t/z").unwrap();
        state.files.insert("/me/t/a".to_owned(), moved);
    };
    // A page has two entries.
    user.fake.world.inject("list", Fault::Before(Arc::new(|| {})));
    user.fake.world.inject("list", Fault::Before(Arc::new(move_to_first_page)));
    user.dbfs(&command).await.succeeds();
    assert_eq!(std::fs::read(user.local("mirror/a")).unwrap(), b"/me/t/z");
    assert!(!Path::new(&user.local("mirror/z")).exists());
}

#[tokio::test]
async fn link_that_appears_after_the_scan_uploads_nothing_from_outside() {
    let user = User::new().await;
    user.write("tree/d/f", b"public");
    user.write("outside/f", b"private");
    user.dbfs(&["mkdir", "/me/t"]).await.succeeds();
    user.swap_for_link_during("make directory", "tree/d");
    let ended = user.dbfs(&["sync", &user.local("tree"), "/me/t", "--up"]).await;
    assert!(ended.result.is_err() && format!("{ended:?}").contains("tree/d is a symbolic link"), "{ended:?}");
    assert!(user.remote_files().is_empty());
}

#[tokio::test]
async fn everything_is_checked_before_anything_is_done() {
    let user = User::with_remote_files(&["/me/a", "/me/b", "/me/d/b", "/me/f"]).await;
    let before = user.remote_files();
    for (arguments, exit, code) in [
        (&["mv", "/me/a", "/me/b", "/me/d/"][..], 6, "E_EXISTS"),
        (&["mv", "/me/a", "/me/missing", "/me/x/"], 3, "E_NOT_FOUND"),
        (&["mv", "/me/a", "/me/d", "/me/d/"], 2, "E_INTO_ITSELF"),
        (&["mv", "/me/d", "/me/d/b", "/me/x/"], 2, "E_USAGE"),
        (&["mv", "/me/a", "/you/x"], 3, "E_NOT_FOUND"),
        (&["cp", "/me/a", "/me/missing", "/me/x/"], 3, "E_NOT_FOUND"),
        (&["cp", "/me/a", "/me/d", "/me/x/"], 2, "E_USAGE"),
        (&["cp", "/me/a", "/me/"], 2, "E_INTO_ITSELF"),
        (&["cp", "-r", "/me/d", "/me/d/e"], 2, "E_INTO_ITSELF"),
        (&["cp", "/me/b", "/me/d/b", "/me/x/"], 2, "E_USAGE"),
        (&["cp", "/me/a", "/me/d"], 6, "E_IS_A_DIRECTORY"),
        (&["cp", "/me/a", "/me/f/"], 6, "E_NOT_A_DIRECTORY"),
        (&["cp", "-r", "/me/d", "/me/f"], 6, "E_NOT_A_DIRECTORY"),
        (&["cp", "--version", "101", "/me/a", "/me/b", "/me/x/"], 2, "E_USAGE"),
        (&["versions", "restore", "/me/d/"], 2, "E_USAGE"),
        (&["versions", "delete", "/me/a"], 2, "E_USAGE"),
        (&["mkdir", "/me/new", "/me/f"], 6, "E_EXISTS"),
        (&["mkdir", "/me/new", "/me/f/x"], 6, "E_NOT_A_DIRECTORY"),
        (&["mkdir", "/me/new", "me/x"], 2, "E_PATH"),
        (&["delete", "/me/a", "/me/missing"], 3, "E_NOT_FOUND"),
        (&["mkdir", "/me/new", "/you/x"], 3, "E_NOT_FOUND"),
        (&["delete", "/me/a", "/me/d"], 2, "E_USAGE"),
        (&["delete", "-r", "--yes", "/me/a", "/me"], 2, "E_BUCKET"),
        (&["delete", "-r", "--yes", "/"], 2, "E_BUCKET"),
        (&["upload", "", "/me/x"], 2, "E_USAGE"),
        (&["cat", "/me/a", "/me/missing"], 3, "E_NOT_FOUND"),
        (&["cat", "/me/a", "/me/d"], 2, "E_NOT_A_FILE"),
        (&["update", "/dev/null", "/me/a"], 2, "E_USAGE"),
        (&["update", "/etc/hostname", "/me/missing"], 3, "E_NOT_FOUND"),
        (&["update", "/etc/hostname", "/me/d"], 6, "E_IS_A_DIRECTORY"),
        (&["download", "/me/a", "/me/missing", "x/"], 3, "E_NOT_FOUND"),
        (&["download", "--version", "101", "/me/a", "/me/b", "x/"], 2, "E_USAGE"),
        (&["upload", "--if-match", "101", "/etc/hostname", "/etc/passwd", "/me/x/"], 2, "E_USAGE"),
    ] {
        let ended = user.dbfs(arguments).await;
        ended.fails(exit, code);
        assert_eq!(ended.out, "", "{arguments:?}");
    }
    assert_eq!(user.remote_files(), before);
    for call in ["rename", "make directory", "delete", "resolve"] {
        assert_eq!(user.fake.world.count(call), 0, "{call}");
    }
}

/// To check many files, a command uses listings instead of one request per file.
#[tokio::test]
async fn bulk_commands_need_few_stat_requests() {
    const FILES: usize = 100;
    let user = User::with_remote_files(&["/me/seed"]).await;
    let put = |path: String| {
        let mut state = user.fake.world.state();
        let seed = state.files["/me/seed"].clone();
        state.files.insert(path, seed);
    };
    (0..FILES).for_each(|number| put(format!("/me/from/{number:03}")));
    put("/me/to/070".to_owned());
    let asked = || user.fake.world.count("stat");
    let before = asked();
    // One target is taken, so nothing moves.
    let ended = user.dbfs(&["mv", "/me/from/*", "/me/to/"]).await;
    ended.fails(6, "E_EXISTS");
    assert!(ended.result.unwrap_err().message.contains("/me/to/070"));
    assert_eq!(user.fake.world.count("rename"), 0);
    user.dbfs(&["mv", "/me/from/*", "/me/new/"]).await.succeeds();
    // An entry that matches several sources is listed only once, with the first source that it matches.
    let sources = ["/me/new/070", "/me/new/*", "/me/new/00?"];
    let planned = user.dbfs(&[&["delete", "-n"], &sources[..]].concat()).await.succeeds();
    let planned: Vec<&str> = planned.lines().collect();
    assert_eq!((planned.len(), planned[0], planned[1]), (FILES, sources[0], "/me/new/000"));
    let deleted = user.dbfs(&["delete", "--yes", "/me/new/*"]).await.succeeds();
    assert_eq!(deleted.lines().count(), FILES);
    assert!(asked() - before < 40, "{} questions", asked() - before);
    assert_eq!(user.remote_files(), ["/me/seed", "/me/to/070"]);
}

#[tokio::test]
async fn partial_failure_lists_done_and_failed_paths() {
    let user = User::with_remote_files(&["/me/a", "/me/b b", "/me/c"]).await;
    let refusal = || Fault::Refuse(RpcError::new(Kind::Denied, "E_DENIED", "not any more"));
    user.fake.world.inject("rename", refusal());
    let ended = user.dbfs(&["mv", "/me/b b", "/me/a", "/me/c", "/me/x/"]).await;
    ended.fails(9, "E_PARTIAL");
    assert!(ended.err.contains("not moved: /me/b b: not any more [E_DENIED]"), "{ended:?}");
    assert!(ended.err.contains("moved: /me/a, /me/c"), "{ended:?}");
    let failure = ended.result.unwrap_err();
    let sides = failure.sides.unwrap();
    assert_eq!((sides.done, sides.not_done), (vec!["/me/a".into(), "/me/c".into()], vec!["/me/b b".into()]));
    assert_eq!(failure.hint, "for the rest: dbfs mv '/me/b b' /me/x/");
    for (call, arguments, not_done) in [
        ("delete", &["delete", "/me/x/a", "/me/x/c"][..], "/me/x/a"),
        ("make directory", &["mkdir", "/me/m", "/me/n"], "/me/m"),
    ] {
        user.fake.world.inject(call, refusal());
        let ended = user.dbfs(&[&["--json"], arguments].concat()).await;
        ended.fails(9, "E_PARTIAL");
        let told: serde_json::Value = serde_json::from_str(ended.err.trim()).unwrap();
        assert_eq!((told["path"].as_str(), told["code"].as_str()), (Some(not_done), Some("E_DENIED")));
        assert_eq!(ended.result.unwrap_err().sides.unwrap().not_done, [not_done]);
    }
}

#[tokio::test]
async fn the_trash_is_listed_restored_and_emptied() {
    let user = User::with_remote_files(&["/me/a", "/me/logs/1", "/me/logs/2", "/me/b"]).await;
    user.delete_each(&["/me/a", "/me/logs/1", "/me/logs/2", "/me/b"]).await;
    let listed = user.dbfs(&["trash", "list", "--json"]).await.json_objects();
    let paths: Vec<_> = listed.iter().map(|item| item["path"].as_str().unwrap()).collect();
    assert_eq!(paths, ["/me/b", "/me/logs/2", "/me/logs/1", "/me/a"]);
    assert_eq!(user.dbfs(&["trash", "list", "/me/logs"]).await.succeeds().lines().count(), 2);
    user.dbfs(&["trash", "restore", "/me/logs/*"]).await.succeeds();
    let id = listed[3]["id"].as_u64().unwrap().to_string();
    user.dbfs(&["trash", "restore", &id, "--to", "/me/old/"]).await.succeeds();
    assert_eq!(user.remote_files(), ["/me/logs/1", "/me/logs/2", "/me/old/a"]);
    user.dbfs(&["trash", "restore", "/me/a"]).await.fails(3, "E_NOT_FOUND");
    user.dbfs(&["trash", "empty", "/me/b"]).await.fails(2, "E_USAGE");
    // A path that exists only in the trash can still be deleted permanently.
    user.dbfs(&["delete", "/me/b"]).await.fails(3, "E_NOT_FOUND");
    user.dbfs(&["delete", "--permanent", "/me/b"]).await.fails(2, "E_USAGE");
    user.dbfs(&["delete", "--permanent", "--yes", "/me/b"]).await.succeeds();
    assert_eq!(user.dbfs(&["trash", "list"]).await.succeeds(), "");
    user.dbfs(&["delete", "/me/old/a"]).await.succeeds();
    assert_eq!(user.dbfs(&["trash", "empty", "-n"]).await.succeeds(), "/me/old/a\n");
    user.dbfs(&["trash", "empty", "--yes"]).await.succeeds();
    assert!(user.fake.world.state().trash.is_empty());
}

#[tokio::test]
async fn the_trash_is_checked_before_anything_is_restored() {
    let user = User::with_remote_files(&["/me/a", "/me/b", "/me/c", "/me/d"]).await;
    for path in ["/me/a", "/me/b", "/me/a", "/me/c", "/me/d"] {
        user.upload(path, b"newer").await;
        user.dbfs(&["delete", path]).await.succeeds();
    }
    user.upload("/me/c", b"newer").await;
    let listed = user.dbfs(&["trash", "list", "--json", "/me/a"]).await.json_objects();
    let ids: Vec<String> = listed.iter().map(|item| item["id"].to_string()).collect();
    for (arguments, exit, code) in [
        (&["/me/b", "/me/missing"][..], 3, "E_NOT_FOUND"),
        (&["/me/b", "99999"], 3, "E_NOT_FOUND"),
        (&["/me/b", &ids[0], &ids[1]], 2, "E_USAGE"),
        (&["/me/b", &ids[1], "/me/a"], 2, "E_USAGE"),
        (&["/me/b", "/me/a", "--to", "/me/x/"], 2, "E_USAGE"),
        (&["/me/b", "-n", "--to", "/me/c/x"], 6, "E_NOT_A_DIRECTORY"),
    ] {
        user.dbfs(&[&["trash", "restore"], arguments].concat()).await.fails(exit, code);
    }
    assert_eq!((user.fake.world.count("restore"), user.remote_files()), (0, vec!["/me/c".to_owned()]));
    // The suggested command names only the files that failed, because the restored files are no longer in the trash.
    user.fake.world.refuse("restore", Kind::Denied, "E_DENIED");
    let ended = user.dbfs(&["trash", "restore", "lab:/me/b", "/me/d", &ids[0]]).await;
    ended.fails(9, "E_PARTIAL");
    let hint = ended.result.unwrap_err().hint;
    assert_eq!(hint, format!("for the rest: dbfs trash restore --profile lab {}", ids[0]));
}

/// A file that cannot be restored does not prevent the others from being restored.
#[tokio::test]
async fn pattern_restores_all_items_without_a_conflict() {
    let user = User::with_remote_files(&["/me/a", "/me/b", "/me/c"]).await;
    user.delete_each(&["/me/a", "/me/b", "/me/c"]).await;
    user.upload("/me/b", b"newer").await;
    let planned = user.dbfs(&["trash", "restore", "-n", "/me/*"]).await;
    planned.fails(9, "E_PARTIAL");
    assert_eq!((planned.out.as_str(), user.fake.world.count("restore")), ("/me/a\n/me/c\n", 0));
    let ended = user.dbfs(&["trash", "restore", "/me/*"]).await;
    ended.fails(9, "E_PARTIAL");
    assert_eq!(ended.out, "/me/a  restored\n/me/c  restored\n");
    assert!(ended.err.contains("not restored: /me/b exists already [E_EXISTS]"), "{ended:?}");
    assert_eq!(user.remote_files(), ["/me/a", "/me/b", "/me/c"]);
}

/// Items outside the requested path come first, so the first pages of the listing are empty.
#[tokio::test]
async fn patterns_match_nested_items_in_the_trash() {
    let user = User::with_remote_files(&["/me/a1", "/me/a[1]", "/me/b/1", "/me/b/2", "/me/c", "/me/d", "/me/e"]).await;
    user.delete_each(&["/me/a1", "/me/a[1]", "/me/b/1", "/me/b/2", "/me/c", "/me/d", "/me/e"]).await;
    user.dbfs(&["delete", "--permanent", "--yes", "/me/a[1]"]).await.succeeds();
    let left = |user: &User| {
        let state = user.fake.world.state();
        state.trash.iter().map(|(_, path, _)| path.clone()).collect::<Vec<_>>()
    };
    assert_eq!(left(&user), ["/me/a1", "/me/b/1", "/me/b/2", "/me/c", "/me/d", "/me/e"]);
    user.dbfs(&["trash", "empty", "/me/[b-c]*"]).await.fails(2, "E_USAGE");
    let asked = user.dbfs(&["trash", "empty", "/me/b/*"]).await;
    asked.fails(2, "E_USAGE");
    assert!(asked.result.unwrap_err().message.contains("/me/b/1, /me/b/2"));
    user.dbfs(&["trash", "empty", "--yes", "/me/b/*", "/me/[c-d]"]).await.succeeds();
    assert_eq!(left(&user), ["/me/a1", "/me/e"]);
    user.dbfs(&["trash", "empty", "--yes", "/me/z*"]).await.fails(3, "E_NOT_FOUND");
}

#[tokio::test]
async fn recursive_transfer_keeps_empty_directories_mtime_and_execute_bit() {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};
    let user = User::new().await;
    user.write("tree/run", b"#!/bin/sh");
    user.write("tree/deep/note", b"1");
    for empty in ["tree/empty", "tree/deep/empty/er", "nothing"] {
        std::fs::create_dir_all(user.local(empty)).unwrap();
    }
    std::os::unix::fs::symlink("run", user.local("tree/link")).unwrap();
    let _socket = std::os::unix::net::UnixListener::bind(user.local("tree/socket")).unwrap();
    std::fs::set_permissions(user.local("tree/run"), PermissionsExt::from_mode(0o755)).unwrap();
    let then = std::time::SystemTime::UNIX_EPOCH + std::time::Duration::new(1_234_567_890, 123_456_789);
    for name in ["tree/run", "tree/deep/note", "tree/empty"] {
        let file = std::fs::File::open(user.local(name)).unwrap();
        file.set_times(std::fs::FileTimes::new().set_modified(then)).unwrap();
    }
    let ended = user.dbfs(&["upload", "-r", &user.local("tree"), "/me/tree"]).await;
    assert!(ended.err.contains("left out 1 symbolic link and 1 special file"), "{ended:?}");
    user.dbfs(&["upload", "-r", &user.local("nothing"), "/me/nothing"]).await.succeeds();
    let told = user.dbfs(&["upload", "--json", "-r", &user.local("tree"), "/me/tree"]).await.json_objects();
    assert_eq!(told[2]["left_out"], serde_json::json!({ "symbolic_links": 1, "special_files": 1 }));
    user.dbfs(&["download", "-r", "/me/tree", "/me/nothing", &user.local("back/")]).await.succeeds();
    for (name, mode) in [("run", 0o111), ("deep/note", 0), ("empty", 0o111)] {
        let found = std::fs::metadata(user.local(&format!("back/tree/{name}"))).unwrap();
        assert_eq!((found.mtime(), found.mtime_nsec()), (1_234_567_890, 123_456_789), "{name}");
        assert_eq!(found.mode() & 0o111, mode, "{name}");
    }
    assert!(Path::new(&user.local("back/tree/deep/empty/er")).is_dir());
    assert!(Path::new(&user.local("back/nothing")).is_dir());
    // An update replaces the content and its modification time, and keeps all other metadata.
    let newer = user.write("newer", b"#!/bin/bash");
    let later = then + std::time::Duration::from_secs(1);
    let file = std::fs::File::open(&newer).unwrap();
    file.set_times(std::fs::FileTimes::new().set_modified(later)).unwrap();
    user.dbfs(&["update", &newer, "/me/tree/run"]).await.succeeds();
    let seen = user.dbfs(&["stat", "--json", "/me/tree/run"]).await.json();
    assert_eq!(
        seen["metadata"],
        serde_json::json!({ "dbfs.executable": "true", "dbfs.modified-nanos": "1234567891123456789" })
    );
    // Without -r the download restores only the content, not the file mode.
    user.dbfs(&["download", "/me/tree/run", &user.local("run")]).await.succeeds();
    assert_eq!(std::fs::metadata(user.local("run")).unwrap().mode() & 0o111, 0);
}

/// The command skips the files that hold resume state, because they change while it runs and contain idempotency keys.
#[tokio::test]
async fn a_home_directory_is_uploaded_without_the_state_files_of_uploads() {
    let user = User::with_remote_files(&[]).await;
    user.write("f", b"x");
    user.write(".local/state/dbfs/uploads/x.json", b"{}");
    user.dbfs(&["upload", "-r", &user.local(""), "/me/home"]).await.succeeds();
    let files = user.remote_files();
    assert!(files.contains(&"/me/home/f".to_owned()), "{files:?}");
    assert!(!files.iter().any(|path| path.contains("uploads")), "{files:?}");
    // A source that is named explicitly is uploaded, wherever it is.
    user.dbfs(&["upload", &user.local(".local/state/dbfs/uploads/x.json"), "/me/state"]).await.succeeds();
    assert!(user.remote_files().contains(&"/me/state".to_owned()));
}

//! End-to-end tests of the commands against the fake installation: output, exit code and stored data.

use std::path::Path;

use common::error::Kind;
use proto::error::RpcError;
use serde_json::Value;

use crate::content;
use crate::fake::Fake;
use crate::fake::data::GetFault;
use crate::fake::world::Fault;
use crate::user::User;

/// The token has expired, and the new token cannot be saved.
#[tokio::test]
async fn login_that_cannot_be_saved_applies_to_the_current_command() {
    let user = User::new().await;
    user.save_profile(None, Some("secret"));
    // A directory in place of the lock file prevents locking, even for root.
    let lock = user.store().path().with_file_name("profiles.lock");
    std::fs::remove_file(&lock).unwrap();
    std::fs::create_dir(&lock).unwrap();
    let ended = user.dbfs(&["whoami", "--json"]).await;
    assert!(ended.err.contains("applies only to this command"), "{ended:?}");
    assert_eq!(ended.json()["name"], "me");
    // If the profile has no password, the command reads it from the environment.
    std::fs::remove_dir(&lock).unwrap();
    user.save_profile(None, None);
    user.dbfs_in(user.environment_with(&[("DBFS_PASSWORD", "secret")]), &["whoami"]).await.succeeds();
}

/// The fake installation reports no cluster, so its status is `unavailable`.
#[tokio::test]
async fn status_fails_for_an_unavailable_installation_only_with_check() {
    let user = User::new().await;
    assert!(user.dbfs(&["status"]).await.succeeds().starts_with("unavailable"));
    let checked = user.dbfs(&["status", "--check"]).await;
    assert!(checked.out.starts_with("unavailable"), "{checked:?}");
    checked.fails(5, "E_PROBLEMS");
}

#[tokio::test]
async fn file_round_trips_through_upload_and_download() {
    let user = User::new().await;
    let bytes = content(5_000_000, 1);
    let source = user.write("film.mov", &bytes);
    let said = user.dbfs(&["upload", &source, "/me/film.mov"]).await.succeeds();
    let digest = blake3::hash(&bytes).to_string();
    assert!(said.contains("/me/film.mov") && said.contains(&digest), "{said}");
    let receipt = user.dbfs(&["upload", "--json", &source, "lab:/me/"]).await.json_objects();
    let [receipt] = receipt.as_slice() else { panic!("{receipt:?}") };
    assert_eq!((receipt["path"].as_str(), receipt["size"].as_u64()), (Some("/me/film.mov"), Some(5_000_000)));
    assert_eq!((receipt["chunks"].as_u64(), receipt["digest"].as_str()), (Some(3), Some(digest.as_str())));
    let to = user.local("back.mov");
    let said = user.dbfs(&["download", "/me/film.mov", &to]).await.succeeds();
    assert!(said.contains("digest verified"), "{said}");
    assert_eq!(std::fs::read(&to).unwrap(), bytes);
    user.dbfs(&["download", "--range", "10-19", "/me/film.mov", &to]).await.succeeds();
    assert_eq!(std::fs::read(&to).unwrap(), bytes[10..20]);
    let place = user.dbfs(&["placement", "--json", "/me/film.mov"]).await.json();
    assert_eq!(place["chunks"][2]["copies"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn upload_that_waits_says_why() {
    let user = User::new().await;
    let busy = RpcError::new(Kind::Busy, "E_BUSY", "the write allowance is used up");
    for _ in 0..3 {
        let refusal = busy.clone().retry_after(std::time::Duration::from_millis(1600));
        user.fake.world.inject("plan chunks", Fault::Refuse(refusal));
    }
    let source = user.write("film.mov", &content(100_000, 1));
    let ended = user.dbfs(&["upload", &source, "/me/film.mov"]).await;
    assert!(ended.err.contains("waiting to plan chunks: the write allowance is used up"), "{ended:?}");
    ended.succeeds();
}

#[tokio::test]
async fn download_and_cat_warn_about_a_damaged_copy() {
    let user = User::new().await;
    user.upload("/me/a", b"text\n").await;
    let to = user.local("b");
    for command in [&["download", "/me/a", &to][..], &["cat", "/me/a"]] {
        let mut is_told = false;
        for node in &user.fake.nodes {
            *node.get_fault.lock() = Some(GetFault::FlipByte);
            let ended = user.dbfs(command).await;
            is_told |= ended.err.contains("another copy was read instead");
            ended.succeeds();
            *node.get_fault.lock() = None;
        }
        assert!(is_told, "{command:?}");
    }
}

#[tokio::test]
async fn skip_damaged_reports_the_missing_ranges() {
    let user = User::new().await;
    user.upload("/me/a", &content(5 << 20, 1)).await;
    user.fake.lose_chunk("/me/a", 1);
    let to = user.local("b");
    user.dbfs(&["download", "/me/a", &to]).await.fails(5, "E_CHUNK_NOT_READABLE");
    let ended = user.dbfs(&["download", "--skip-damaged", "/me/a", &to]).await;
    assert!(ended.out.contains("b.damaged") && ended.out.contains("missing: 2097152-4194303"), "{ended:?}");
    ended.fails(8, "E_DAMAGED");
    let ended = user.dbfs(&["download", "--skip-damaged", "--json", "/me/a", &to]).await;
    let said: Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!(said["missing_ranges"], serde_json::json!([{ "first": 2_097_152, "last": 4_194_303 }]));
    assert!(!Path::new(&to).exists());
    user.dbfs(&["download", "--skip-damaged", "/me/a", "-"]).await.fails(2, "E_USAGE");
}

#[tokio::test]
async fn a_file_is_printed_as_often_as_it_is_named() {
    let user = User::new().await;
    user.upload("/me/a", b"text\n").await;
    user.dbfs(&["cat", "/me/a", "/me/a"]).await.succeeds();
    assert_eq!(user.fake.world.count("resolve"), 2);
}

#[tokio::test]
async fn tree_round_trips_through_upload_and_download() {
    let user = User::new().await;
    let mut expected = Vec::new();
    for at in 0..40 {
        let name = format!("src/d{}/f{at}.txt", at % 3);
        let bytes = content(at * 100, at as u64);
        user.write(&name, &bytes);
        expected.push((name, bytes));
    }
    user.write("src/target/junk.o", b"x");
    let source = user.local("src");
    user.dbfs(&["upload", &source, "/me/src"]).await.fails(2, "E_USAGE");
    let plan = user.dbfs(&["upload", "-r", "-n", "--exclude", "target", &source, "/me/src"]).await.succeeds();
    assert_eq!(plan.lines().count(), 40);
    assert_eq!(user.fake.world.count("open upload"), 0);
    let said = user.dbfs(&["upload", "-r", "--exclude", "target", &source, "/me/src"]).await.succeeds();
    assert!(said.starts_with("40 files"), "{said}");
    assert!(!user.fake.world.state().files.contains_key("/me/src/target/junk.o"));
    let to = user.local("back");
    let said = user.dbfs(&["download", "-r", "-j", "4", "/me/src", &to]).await.succeeds();
    assert!(said.starts_with("40 files") && said.contains("every byte verified"), "{said}");
    for (name, bytes) in &expected {
        let local = Path::new(&to).join(name.strip_prefix("src/").unwrap());
        assert_eq!(std::fs::read(local).unwrap(), *bytes, "{name}");
    }
    let said = user.dbfs(&["download", "-r", "--include", "*7.txt", "/me/src", &user.local("some/")]).await.succeeds();
    assert!(said.starts_with("4 files"), "{said}");
    assert!(Path::new(&user.local("some/src/d1/f7.txt")).exists());
}

#[tokio::test]
async fn failed_file_is_reported_and_the_others_are_uploaded() {
    let user = User::new().await;
    for at in 0..5 {
        user.write(&format!("in/f{at}"), &[at; 10]);
    }
    let refusal = RpcError::new(Kind::Full, "E_QUOTA", "the quota of me is used up");
    user.fake.world.inject("open upload", Fault::Refuse(refusal.clone()));
    let ended = user.dbfs(&["upload", "-r", &user.local("in"), "/me/in"]).await;
    ended.fails(9, "E_PARTIAL");
    assert!(ended.err.contains("quota of me") && ended.out.starts_with("4 files"), "{ended:?}");
    user.fake.world.inject("open upload", Fault::Refuse(refusal));
    let ended = user.dbfs(&["upload", &user.local("in/f1"), "/me/f1"]).await;
    ended.fails(7, "E_QUOTA");
    assert_eq!(ended.out, "");
    user.dbfs(&["upload", &user.local("missing"), "/me/f1"]).await.fails(3, "E_LOCAL_FILE");
}

#[tokio::test]
async fn upload_and_update_enforce_their_conditions() {
    let user = User::new().await;
    let (old, new) = (user.write("old", b"old"), user.write("new", b"newer"));
    user.dbfs(&["update", &old, "/me/f"]).await.fails(3, "E_NOT_FOUND");
    user.dbfs(&["upload", "--if-none-match", &old, "/me/f"]).await.succeeds();
    user.dbfs(&["upload", "--if-none-match", &new, "/me/f"]).await.fails(6, "E_CONFLICT");
    let stat = user.dbfs(&["stat", "--json", "/me/f"]).await.json();
    let version = stat["version"].as_u64().unwrap();
    user.dbfs(&["update", "--if-match", "7", &new, "/me/f"]).await.fails(6, "E_VERSION");
    let said = user.dbfs(&["update", "--if-match", &version.to_string(), &new, "/me/f"]).await.succeeds();
    assert!(said.contains("1 of 1 chunks, 5 B"), "{said}");
    let said = user.dbfs(&["update", &user.write("empty", b""), "/me/f"]).await.succeeds();
    assert!(!said.contains("0 of 0 chunks"), "{said}");
    user.dbfs(&["stat", "/me/missing"]).await.fails(3, "E_NOT_FOUND");
}

#[tokio::test]
async fn names_are_listed_searched_moved_and_deleted() {
    let user = User::with_remote_files(&["/me/a.txt", "/me/b.txt", "/me/c.log"]).await;
    assert_eq!(user.dbfs(&["list", "/me"]).await.succeeds(), "a.txt\nb.txt\nc.log\n");
    assert_eq!(user.dbfs(&["list"]).await.succeeds(), "/me/a.txt\n/me/b.txt\n/me/c.log\n");
    let long = user.dbfs(&["list", "-l", "/me"]).await.succeeds();
    assert!(long.contains("5 B  1970-01-01 00:00:01") && long.contains("me  a.txt"), "{long}");
    let entries = user.dbfs(&["list", "--json", "/me/*.txt"]).await.json_objects();
    let paths: Vec<_> = entries.iter().map(|entry| entry["path"].as_str().unwrap()).collect();
    assert_eq!(paths, ["/me/a.txt", "/me/b.txt"]);
    assert_eq!(user.dbfs(&["search", "-0", ".txt"]).await.succeeds(), "/me/a.txt\0/me/b.txt\0");
    assert_eq!(user.dbfs(&["search", "--limit", "1", "/me", ".txt"]).await.succeeds(), "/me/a.txt\n");
    assert_eq!(user.dbfs(&["mv", "/me/c.log", "/me/d.log"]).await.succeeds(), "/me/c.log -> /me/d.log\n");
    user.dbfs(&["mkdir", "/me/logs"]).await.succeeds();
    assert_eq!(user.dbfs(&["mv", "/me/d.log", "/me/logs/"]).await.succeeds(), "/me/d.log -> /me/logs/d.log\n");
    // The renames do not allow replacement, so they cannot overwrite a file that appears after the command's check.
    assert_eq!(user.fake.world.state().renames, [false, false]);
    user.dbfs(&["delete", "--if-match", "7", "/me/a.txt"]).await.fails(6, "E_CONFLICT");
    user.dbfs(&["delete", "/me/logs"]).await.fails(2, "E_USAGE");
    user.dbfs(&["delete", "/me/*.txt"]).await.fails(2, "E_USAGE");
    assert_eq!(user.dbfs(&["delete", "-n", "/me/*.txt"]).await.succeeds(), "/me/a.txt\n/me/b.txt\n");
    let said = user.dbfs(&["delete", "--yes", "/me/*.txt"]).await.succeeds();
    assert!(said.starts_with("/me/a.txt  deleted (1 file, 5 B)\n"), "{said}");
    user.dbfs(&["delete", "/me/a.txt"]).await.fails(3, "E_NOT_FOUND");
    user.dbfs(&["mv", "/me/x", "other:/me/y"]).await.fails(3, "E_NO_PROFILE");
}

#[tokio::test]
async fn supernodes_that_ignore_criteria_cause_no_wrong_result() {
    let user = User::new().await;
    user.upload("/me/a", b"text").await;
    for criterion in [["--owner", "me"], ["--older", "1d"], ["--modified-before", "1d"]] {
        let found = user.dbfs(&["search", "/me", "*", criterion[0], criterion[1]]).await.succeeds();
        assert_eq!(found, "/me/a\n", "{criterion:?}");
    }
    assert_eq!(user.dbfs(&["search", "--owner", "me"]).await.succeeds(), "/me/a\n");
    for criterion in [["--owner", "bob"], ["--owner", "me/7"], ["--older", "1970-01-01"], ["--modified-after", "1d"]] {
        let found = user.dbfs(&["search", "/me", "*", criterion[0], criterion[1]]).await.succeeds();
        assert_eq!(found, "", "{criterion:?}");
    }
    let summed = user.dbfs(&["du", "/me", "--by", "user"]).await;
    summed.fails(2, "E_FEATURE_LEVEL");
    assert_eq!(summed.out, "");
}

/// Unicode direction marks are escaped only on a terminal. A pipe receives the exact path.
#[tokio::test]
async fn piped_names_are_not_escaped() {
    const NAME: &str = "\u{202e}gpj.exe ";
    let user = User::new().await;
    let file = user.write(NAME, b"12345");
    let (at, moved) = (format!("/me/{NAME}"), format!("/me/d/{NAME}"));
    for (arguments, printed) in [
        (vec!["upload", "-n", &file, "/me/"], format!("{file} -> {at} (5 B)\n")),
        (vec!["upload", &file, "/me/"], format!("{at}  5 B")),
        (vec!["update", "-n", &file, "/me/"], format!("{file} -> {at} (")),
        (vec!["list", "/me"], format!("{NAME}\n")),
        (vec!["list", "-l"], format!("{at}\n")),
        (vec!["search", "gpj"], format!("{at}\n")),
        (vec!["search", "-0", "gpj"], format!("{at}\0")),
        (vec!["stat", &at], format!("{at}\n")),
        (vec!["placement", &at], format!("{at}  5 B")),
        (vec!["download", "-n", &at, "x"], format!("{at} -> x")),
        (vec!["mkdir", "-n", &moved], format!("{moved}\n")),
        (vec!["mkdir", "/me/d"], "/me/d/\n".to_owned()),
        (vec!["mv", &at, "/me/d/"], format!("{at} -> {moved}\n")),
        (vec!["delete", "-n", &moved], format!("{moved}\n")),
        (vec!["delete", &moved], format!("{moved}  deleted")),
        (vec!["trash", "list"], format!("  {moved}\n")),
        (vec!["trash", "restore", "-n", &moved], format!("{moved}\n")),
        (vec!["trash", "restore", &moved], format!("{moved}  restored\n")),
    ] {
        let said = user.dbfs(&arguments).await.succeeds();
        assert!(said.contains(&printed), "{arguments:?}: {said:?}");
    }
}

#[tokio::test]
async fn first_login_pins_the_verified_fingerprint() {
    let user = User::without_profile(Fake::start(1, 1).await);
    let settings = user.fake.settings();
    let address = settings.supernodes[0].clone();
    let fingerprint = common::tls::fingerprint(&settings.ca_pem).unwrap();
    let environment = |password: &str| user.environment_with(&[("DBFS_PASSWORD", password)]);
    let login = ["login", &address, "--user", "me", "--as", "lab"];
    // The command cannot ask for confirmation without a terminal.
    let asked = user.dbfs_in(environment("secret"), &login).await;
    asked.fails(2, "E_USAGE");
    assert!(asked.err.contains(&fingerprint), "{asked:?}");
    // `--yes` is not enough: an unverified server would receive the password.
    user.dbfs_in(environment("secret"), &[&login[..], &["--yes"]].concat()).await.fails(2, "E_USAGE");
    let wrong = [&login[..], &["--ca-fingerprint", "abcd"]].concat();
    user.dbfs_in(environment("secret"), &wrong).await.fails(4, "E_FINGERPRINT");
    let right = [&login[..], &["--ca-fingerprint", &fingerprint]].concat();
    user.dbfs_in(environment("guess"), &right).await.fails(4, "E_LOGIN");
    assert!(user.store().load().unwrap().profiles.is_empty());
    user.dbfs_in(environment("secret"), &right).await.succeeds();
    assert_eq!(user.dbfs(&["whoami", "--json"]).await.json()["name"], "me");
    // The CA certificate is pinned now, so the next login does not ask.
    user.dbfs_in(environment("secret"), &["login"]).await.succeeds();
    let other = ["login", "--ca-fingerprint", "abcd"];
    user.dbfs_in(environment("secret"), &other).await.fails(4, "E_FINGERPRINT");
    // Another installation has taken over the address.
    let foreign = Fake::start(1, 1).await;
    let address = foreign.settings().supernodes[0].clone();
    user.dbfs(&["whoami", "--endpoints", &address]).await.fails(4, "E_UNTRUSTED");
    user.dbfs(&["logout"]).await.succeeds();
    assert_eq!(user.fake.world.count("logout"), 1, "the logout reaches the servers");
    user.dbfs(&["whoami"]).await.fails(4, "E_NOT_LOGGED_IN");
    user.dbfs(&["logout"]).await.succeeds();
    // If the server does not confirm the logout, the token is deleted locally but may remain valid on the server.
    user.save_profile(Some("sesame"), None);
    user.fake.world.inject("logout", Fault::Refuse(RpcError::new(Kind::Conflict, "E_TEST", "not now")));
    user.dbfs(&["logout"]).await.fails(9, "E_TEST");
    user.dbfs(&["whoami"]).await.fails(4, "E_NOT_LOGGED_IN");
}

#[tokio::test]
async fn a_new_password_keeps_the_profile_that_set_it_logged_in() {
    let user = User::without_profile(Fake::start(1, 1).await);
    user.save_profile(Some("sesame"), Some("old"));
    let new = user.environment_with(&[("DBFS_NEW_PASSWORD", "secret")]);
    user.dbfs_in(new, &["user", "passwd"]).await.succeeds();
    assert_eq!(user.fake.world.count("login"), 1);
    assert_eq!(user.store().load().unwrap().profiles["lab"].password.as_deref(), Some("secret"));
}

#[tokio::test]
async fn only_a_local_profile_logs_in_again_by_itself() {
    let user = User::without_profile(Fake::start(1, 1).await);
    user.save_profile(Some("old"), None);
    user.dbfs(&["whoami"]).await.fails(4, "E_NOT_LOGGED_IN");
    user.save_profile(Some("old"), Some("secret"));
    user.dbfs(&["whoami"]).await.succeeds();
    assert_eq!(user.store().load().unwrap().profiles["lab"].token.as_deref(), Some("sesame"));
    user.save_profile(None, None);
    let by_environment = user.environment_with(&[("DBFS_USER", "me"), ("DBFS_PASSWORD", "secret")]);
    user.dbfs_in(by_environment, &["whoami"]).await.succeeds();
    let by_token = user.environment_with(&[("DBFS_TOKEN", "sesame")]);
    user.dbfs_in(by_token, &["whoami"]).await.succeeds();
}

/// P9: the saved login may be an administrator's.
#[tokio::test]
async fn saved_login_does_not_replace_incomplete_credentials() {
    let user = User::new().await;
    let with = |assignments: &str| {
        let mut environment = user.environment();
        for (name, value) in assignments.split(' ').filter_map(|assignment| assignment.split_once('=')) {
            environment.set(name, value);
        }
        environment
    };
    for assignments in [
        "DBFS_USER=bob",
        "DBFS_USER=bob DBFS_PASSWORD=",
        "DBFS_USER= DBFS_PASSWORD=secret",
        "DBFS_TOKEN=",
        "DBFS_SECRET_ACCESS_KEY=",
        "DBFS_ACCESS_KEY_ID=id DBFS_SECRET_ACCESS_KEY=",
        "DBFS_ACCESS_KEY_ID= DBFS_SECRET_ACCESS_KEY= DBFS_USER=me",
    ] {
        user.dbfs_in(with(assignments), &["whoami"]).await.fails(2, "E_USAGE");
    }
    for assignments in ["DBFS_USER=Me", "DBFS_USER=me DBFS_PASSWORD=", "DBFS_PASSWORD=", "DBFS_TOKEN=sesame DBFS_USER="]
    {
        user.dbfs_in(with(assignments), &["whoami"]).await.succeeds();
    }
    let named = user.dbfs_in(with("DBFS_USER=bob"), &["whoami", "--profile", "lab"]).await;
    assert!(named.err.contains("DBFS_USER is set without DBFS_PASSWORD"), "{named:?}");
    named.succeeds();
}

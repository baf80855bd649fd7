//! No user can read, write, list or infer the files of another user (P9).

use dbfs_tests::{Installation, Ran, Shape, until, write_generated};

use crate::tenant::Tenant;

#[test]
fn users_can_access_only_their_own_files() {
    let [ann, bob] = ["ann", "bob"].map(Tenant::new);
    let installation = ann.installation();
    let source = ann.scratch().join("secret");
    write_generated(&source, 5000, 1);
    let source = source.to_str().unwrap();
    let supernode = installation.status().unwrap()["names"]["leader_control"].as_str().unwrap().to_owned();
    let ca = installation.data().join("ca/ca.pem");
    assert!(ann.run(["whoami"]).ok().out.contains("ann"));
    ann.run(["upload", source, "/ann/secret"]).ok();

    // Another user must get the same message for existing and missing paths.
    let same = |hidden: Ran, missing: Ran, code: i32| {
        assert_eq!((hidden.code, missing.code), (code, code), "{}\n{}", hidden.err, missing.err);
        let plain = |text: &str| text.lines().filter(|line| !line.contains("request")).collect::<String>();
        assert_eq!(plain(&hidden.err).replace("secret", "x"), plain(&missing.err).replace("absent", "x"));
        assert_eq!((hidden.out.as_str(), missing.out.as_str()), ("", ""));
    };
    same(bob.run(["stat", "/ann/secret"]), bob.run(["stat", "/ann/absent"]), 3);
    same(bob.run(["download", "/ann/secret", "-"]), bob.run(["download", "/ann/absent", "-"]), 3);
    same(bob.run(["delete", "--yes", "/ann/secret"]), bob.run(["delete", "--yes", "/ann/absent"]), 3);
    same(bob.run(["placement", "/ann/secret"]), bob.run(["placement", "/ann/absent"]), 3);
    assert_eq!(bob.run(["list", "/ann"]).code, bob.run(["list", "/nobody"]).code);
    assert_ne!(bob.run(["upload", source, "/ann/planted"]).code, 0);
    assert_eq!(bob.run(["search", "/", "secret"]).ok().out, "");
    assert!(!bob.run(["list", "/"]).ok().out.contains("ann"));
    let mut add = bob.command();
    add.args(["user", "add", "eve"]).env("DBFS_NEW_PASSWORD", "good enough for anybody");
    assert_eq!(Ran::of(&mut add).code, 4);
    ann.run(["download", "/ann/secret", "-"]).ok();

    check_wrong_passwords(installation, &supernode, ca.to_str().unwrap());
    installation.run(["user", "disable", "bob"]).ok();
    let ran = bob.run(["list", "/bob"]);
    assert_eq!(ran.code, 4, "{}", ran.err);
}

/// A chunkserver logs its node name. A newline in that name, or in a user's, must not start a new log line.
#[test]
fn newline_in_a_name_cannot_forge_a_log_line() {
    const NAME: &str = "eve\n2026-01-01T00:00:00Z ERROR forged";
    let filter = ("DBFS__LOG__FILTER", "info,dbfs_supernode=debug,dbfs_chunkserver=debug");
    let mut installation = Installation::start_with(Shape::SMALLEST, &[filter]);
    installation.restart("alpha-1", &[("DBFS__CHUNKSERVER__NODE", NAME)]);
    let mut anonymous = installation.command();
    anonymous.env("DBFS_USER", NAME).env("DBFS_PASSWORD", "not the password");
    assert_eq!(Ran::of(anonymous.arg("whoami")).code, 4);
    let logged = until("the name to be logged", || Some(installation.logs()).filter(|log| log.contains("forged")));
    assert!(logged.lines().all(|line| !line.contains("forged") || line.contains("eve")), "{logged}");
}

fn check_wrong_passwords(installation: &Installation, supernode: &str, ca: &str) {
    let url = format!("https://{supernode}");
    let wrong = |user: &str| {
        let mut command = installation.command();
        command.env("XDG_CONFIG_HOME", installation.scratch().join("config-wrong"));
        command.env("DBFS_PASSWORD", "not the password");
        Ran::of(command.args(["login", &url, "--user", user, "--ca", ca]))
    };
    let (known, unknown) = (wrong("ann"), wrong("zoe"));
    assert_eq!((known.code, unknown.code), (4, 4), "{}", known.err);
    let first = |ran: &Ran| ran.err.lines().next().unwrap_or_default().to_owned();
    assert_eq!(first(&known).replace("ann", "x"), first(&unknown).replace("zoe", "x"));
    let logged = installation.logs();
    assert!(logged.lines().any(|line| line.contains("login refused") && line.contains("ann")));
    assert!(!logged.contains("\"zoe\""), "an unknown name may be a password");
}

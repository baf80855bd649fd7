//! The command's contract with people and scripts, tested with the real binary: output streams, exit codes, and
//! errors that must come before any change. These tests need no running installation.

use std::path::Path;
use std::process::{Command, Stdio};

use common::tls::{Authority, Role};
use dbfs_tests::Ran;
use tempfile::TempDir;
use walkdir::WalkDir;

/// A separate home directory for one test, without settings from the environment.
struct TestHome(TempDir);

impl TestHome {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn dbfs(&self, arguments: &[&str]) -> Ran {
        self.dbfs_with(arguments, &[])
    }

    fn dbfs_with(&self, arguments: &[&str], environment: &[(&str, &str)]) -> Ran {
        self.run(Command::new(env!("CARGO_BIN_EXE_dbfs")).args(arguments), environment)
    }

    fn run(&self, command: &mut Command, environment: &[(&str, &str)]) -> Ran {
        Ran::of(command.env_clear().env("HOME", self.0.path()).envs(environment.iter().copied()).stdin(Stdio::null()))
    }

    /// The sorted names of the files in the directory.
    fn names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.0.path()).unwrap();
        let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// Writes a valid configuration of a supernode. `more` holds extra lines for the `supernode` section.
    fn supernode(&self, more: &str) -> String {
        let authority = Authority::open_or_create(self.0.path()).unwrap();
        let identity = self.0.path().join("identity");
        authority.issue(&Role::Supernode, &[], &identity).unwrap();
        let text = format!(
            "supernode:\n  name: s1\n  listen: 127.0.0.1:0\n  data_dir: {}\n  identity_dir: {}\n{more}",
            self.path("data"),
            identity.display()
        );
        let file = self.path("config.yaml");
        std::fs::write(&file, text).unwrap();
        file
    }
}

/// The form of every error.
trait Contract {
    /// Checks for a failure with exit code `number` and error code `code`, and with nothing on stdout.
    fn fails_with(self, number: i32, code: &str) -> Self;

    /// Like [`Contract::fails_with`], and the error has a hint.
    fn fails_with_hint(self, number: i32, code: &str) -> Self;
}

impl Contract for Ran {
    #[track_caller]
    fn fails_with(self, number: i32, code: &str) -> Self {
        assert_eq!(self.out, "", "{self:?}");
        self.fails(number, &format!("error[{code}]: "))
    }

    #[track_caller]
    fn fails_with_hint(self, number: i32, code: &str) -> Self {
        self.fails_with(number, code).fails(number, "\nhint: ")
    }
}

const COMMANDS: [&str; 40] = [
    "upload",
    "download",
    "sync",
    "check",
    "list",
    "search",
    "update",
    "append",
    "delete",
    "trash",
    "versions",
    "cp",
    "mv",
    "mkdir",
    "stat",
    "cat",
    "placement",
    "status",
    "top",
    "debug",
    "leader",
    "tier",
    "login",
    "logout",
    "whoami",
    "user",
    "apply",
    "explain",
    "version",
    "up",
    "down",
    "demo",
    "bench",
    "supernode",
    "chunkserver",
    "gateway",
    "cert",
    "monitoring",
    "completion",
    "man",
];

#[test]
fn every_command_has_help() {
    let place = TestHome::new();
    let all = place.dbfs(&["--help"]).ok();
    for command in COMMANDS {
        assert!(all.out.contains(&format!("  {command}")), "{command} in {all:?}");
        let help = place.dbfs(&[command, "--help"]).ok();
        assert!(help.out.contains("Usage: dbfs ") && help.err.is_empty(), "{help:?}");
    }
    for (short, long) in [("put", "upload"), ("get", "download"), ("ls", "list"), ("find", "search"), ("rm", "delete")]
    {
        assert_eq!(place.dbfs(&[short, "--help"]).out, place.dbfs(&[long, "--help"]).out);
    }
    assert!(place.names().is_empty());
}

#[test]
fn main_help_groups_the_commands() {
    let place = TestHome::new();
    for help in [place.dbfs(&["--help"]).out, place.dbfs(&["-h"]).out, place.dbfs(&[]).err] {
        for heading in ["Files", "Access", "Cluster", "Servers", "Tools", "Options"] {
            assert!(help.contains(&format!("\n\n{heading}:\n")), "{heading} in {help}");
        }
    }
    assert!(place.dbfs(&["uplaod"]).err.contains("'upload'"));
}

#[test]
fn invalid_command_line_exits_with_status_2() {
    let place = TestHome::new();
    assert_eq!(place.dbfs(&[]).code, 2);
    for arguments in [
        &["uplaod", "x", "/me/x"][..],
        &["upload", "x"],
        &["upload", "x", "/me/x", "--colour"],
        &["download", "/me/x", "-", "--range", "9-1"],
        &["bench"],
        &["status", "--color", "sometimes"],
        &["upload", "-j", "0", "x", "/me/x"],
    ] {
        place.dbfs(arguments).fails_with(2, "E_USAGE");
    }
    let json = place.dbfs(&["upload", "--json", "x"]);
    let error: serde_json::Value = serde_json::from_str(json.err.trim()).unwrap();
    assert_eq!((json.code, error["code"].as_str()), (2, Some("E_USAGE")));
    for field in ["message", "hint", "retryable", "request_id"] {
        assert!(error.get(field).is_some(), "{field} in {error}");
    }
    place.dbfs(&["list", "no-slash"]).fails_with_hint(2, "E_PATH");
}

#[test]
fn missing_installation_fails_with_a_hint() {
    let place = TestHome::new();
    place.dbfs(&["list"]).fails_with_hint(2, "E_NO_PROFILE").refuses("dbfs up");
    place.dbfs(&["list", "lab:/me"]).fails_with_hint(3, "E_NO_PROFILE");
    place.dbfs(&["down"]).fails_with_hint(3, "E_NOT_RUNNING");
    place.dbfs(&["bench", "--small"]).fails_with(2, "E_NO_PROFILE");
    let nowhere = [("HOME", "")];
    place.dbfs_with(&["list"], &nowhere).fails_with(1, "E_NO_HOME");
    assert!(place.names().is_empty());
}

/// An empty environment variable counts as not set. An empty flag is an error, because the script that passed it meant
/// to supply a value.
#[test]
fn empty_variables_are_not_set() {
    let place = TestHome::new();
    let empty = [("DBFS_PROFILE", ""), ("DBFS_ENDPOINTS", ""), ("DBFS_CA", "")];
    place.dbfs_with(&["list"], &empty).fails_with(2, "E_NO_PROFILE");
    place.dbfs_with(&["cert", "init"], &[("DBFS_CA_DIR", "")]).fails_with(2, "E_USAGE");
    place.dbfs(&["list", "--endpoints", ""]).fails_with(2, "E_USAGE");
    place.dbfs(&["list", "--profile", ""]).fails_with(3, "E_NO_PROFILE");
}

/// The standard library opens `/dev/null` in place of a closed stream: an upload would store an empty file, and a
/// download would lose its bytes.
#[test]
fn closed_standard_streams_are_detected() {
    let place = TestHome::new();
    let run = |line: &str| {
        place.run(Command::new("sh").args(["-c", &format!("exec {} {line}", env!("CARGO_BIN_EXE_dbfs"))]), &[])
    };
    run("upload - /me/x <&-").fails_with_hint(2, "E_USAGE").refuses("closed");
    run("version >&-").fails_with(1, "E_OUTPUT");
    run("cat /me/x >&-").fails_with(1, "E_OUTPUT");
    // An open stream is accepted, even if it is `/dev/null`.
    run("upload - /me/x </dev/null").fails_with(2, "E_NO_PROFILE");
    run("version <&- >/dev/null").ok();
    // A closed stdout does not stop a command that uses stdout only to report its changes.
    run(&format!("cert init --ca-dir {} >&-", place.path("ca"))).ok();
}

#[test]
fn a_damaged_profile_is_left_as_it_is() {
    let place = TestHome::new();
    let directory = place.0.path().join("c/dbfs");
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join("profiles.json"), "{").unwrap();
    let config = place.path("c");
    place.dbfs_with(&["list"], &[("XDG_CONFIG_HOME", &config)]).fails_with_hint(1, "E_PROFILES");
    assert_eq!(std::fs::read_to_string(directory.join("profiles.json")).unwrap(), "{");
}

#[test]
fn unreachable_server_is_a_retryable_failure() {
    let place = TestHome::new();
    Authority::open_or_create(place.0.path()).unwrap();
    let unused = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = unused.local_addr().unwrap().to_string();
    drop(unused);
    let ca = place.path("ca.pem");
    let environment = [("DBFS_CA", ca.as_str()), ("DBFS_ENDPOINTS", &address), ("DBFS_TOKEN", "x")];
    let elsewhere = TestHome::new();
    std::fs::create_dir_all(elsewhere.path(".config/dbfs")).unwrap();
    std::fs::write(elsewhere.path(".config/dbfs/profiles.json"), "{").unwrap();
    // The commands run in parallel, because each one retries for several seconds.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let login = ["login", &address, "--user", "me", "--yes"];
            place.dbfs_with(&login, &[("DBFS_PASSWORD", "x")]).fails_with_hint(5, "E_UNREACHABLE");
        });
        scope.spawn(|| {
            let json = place.dbfs_with(&["whoami", "--json"], &environment);
            let error: serde_json::Value = serde_json::from_str(json.err.trim()).unwrap();
            assert_eq!((json.code, error["retryable"].as_bool()), (5, Some(true)), "{json:?}");
        });
        // With all options given, a command needs neither a home directory nor profiles.
        scope.spawn(|| {
            let everything = [environment.as_slice(), &[("HOME", "")]].concat();
            place.dbfs_with(&["whoami"], &everything).fails_with(5, "E_UNREACHABLE");
        });
        scope.spawn(|| {
            elsewhere.dbfs_with(&["whoami"], &environment).fails_with(5, "E_UNREACHABLE");
        });
    });
}

#[test]
fn invalid_endpoints_are_refused_with_a_suggestion() {
    let place = TestHome::new();
    Authority::open_or_create(place.0.path()).unwrap();
    let ca = place.path("ca.pem");
    for (endpoint, instead) in [
        ("127.0.0.1", "127.0.0.1:PORT"),
        ("https://host:7001", "host:7001"),
        ("::1:47061", "[::1]:47061"),
        ("host:x", "host:PORT"),
        ("127.0.0.1:1,host", "host:PORT"),
    ] {
        let environment = [("DBFS_CA", ca.as_str()), ("DBFS_TOKEN", "x")];
        let ended = place.dbfs_with(&["whoami", "--endpoints", endpoint], &environment).fails_with_hint(2, "E_USAGE");
        assert!(ended.err.contains(&format!("write {instead}")), "{ended:?}");
    }
    place.dbfs(&["login", "::1:47061", "--user", "me"]).fails_with_hint(2, "E_USAGE");
}

#[test]
fn unusable_advertise_or_join_address_is_a_config_error() {
    for more in ["  advertise: 0.0.0.0:7001\n", "  advertise: '[::]:7001'\n", "  advertise: host\n", "  join: [host]\n"]
    {
        let place = TestHome::new();
        let config = place.supernode(more);
        place.dbfs(&["supernode", "--config", &config]).fails_with_hint(2, "E_CONFIG");
        assert!(!place.0.path().join("data").exists(), "{more}");
    }
    // The supernode binds to all interfaces, and has no seed from which to derive an advertised address.
    let place = TestHome::new();
    let config = place.supernode("");
    let ended = place.dbfs(&["supernode", "--config", &config, "--set", "supernode.listen=0.0.0.0:0"]);
    ended.fails_with_hint(2, "E_CONFIG").refuses("advertise");
}

#[test]
fn a_configuration_with_a_mistake_starts_nothing() {
    let place = TestHome::new();
    let file = place.supernode("  colour: red\n");
    let before = place.names();
    place.dbfs(&["supernode", "--config", &file]).fails_with_hint(2, "E_CONFIG").refuses("colour");
    let file = place.supernode("");
    for set in ["log.filter=???", "supernode.voters=2", "supernode.listne=x", "supernode.voters=many", "nonsense"] {
        let ended = place.dbfs(&["supernode", "--config", &file, "--set", set]);
        assert_eq!(ended.code, 2, "{set}: {ended:?}");
    }
    let missing = place.path("missing.yaml");
    place.dbfs(&["chunkserver", "--config", &missing]).fails_with(2, "E_CONFIG");
    assert_eq!(place.names(), before);
}

/// Each mistake is reported in one line that names the key, followed by a hint.
#[test]
fn configuration_errors_are_reported_in_one_line() {
    let place = TestHome::new();
    let file = place.supernode("");
    let good = std::fs::read_to_string(&file).unwrap();
    let chunkserver = good.replace("supernode:\n  name: s1\n  listen: 127.0.0.1:0\n", "chunkserver:\n  node: a1\n")
        + &format!("  store: {{directories: [{{path: {}}}]}}\n", place.path("disk"));
    let before = place.names();
    let again = |line: &str| format!("{good}{line}\n");
    let node = |line: &str| format!("{chunkserver}{line}\n");
    for (role, text, key) in [
        ("supernode", String::new(), "supernode.data_dir"),
        ("supernode", "# nothing\n".to_owned(), "supernode.data_dir"),
        ("supernode", again("  name: s2"), "name"),
        ("supernode", again("  voters: many"), "voters"),
        ("supernode", again("  join: [a:1, a:1]"), "supernode.join"),
        ("supernode", again("  limits: {requests_in_flight_max: 0}"), "limits.requests_in_flight_max"),
        ("supernode", again("  timings: {tidy_period: soon}"), "tidy_period"),
        ("supernode", "supernode: [\n".to_owned(), "config.yaml"),
        ("chunkserver", node("  timings: {election_min: 3s, election_max: 2s}"), "timings.election_max"),
        ("chunkserver", node("  limits: {data_threads: 0}"), "limits.data_threads"),
        ("chunkserver", node("  data_plane: {gets_in_flight_max: 0}"), "gets_in_flight_max"),
    ] {
        std::fs::write(&file, &text).unwrap();
        let ended = place.dbfs(&[role, "--config", &file]).fails_with_hint(2, "E_CONFIG");
        assert!(ended.err.contains(key) && ended.err.lines().count() == 2, "{text}\n{ended:?}");
    }
    assert_eq!(place.names(), before);
}

#[test]
fn secrets_that_others_can_read_are_refused() {
    use std::os::unix::fs::PermissionsExt;
    let place = TestHome::new();
    let password = place.path("password");
    std::fs::write(&password, "secret").unwrap();
    let file = place.supernode(&format!("  admin: {{user: root, password_file: {password}}}\n"));
    let with_token = std::fs::read_to_string(&file).unwrap() + "metrics:\n  token: secret\n";
    let set = |path: &str, mode| {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    };
    let refused = |path: &str, mode: &str| {
        let ended = place.dbfs(&["supernode", "--config", &file]).fails_with_hint(4, "E_EXPOSED");
        assert!(ended.err.contains(&format!("chmod {mode} {path}\n")), "{ended:?}");
    };
    refused(&password, "600");
    set(&password, 0o600);
    for (path, open, private) in [("identity/node.key", 0o644, 0o600), ("identity", 0o755, 0o700)] {
        let path = place.path(path);
        set(&path, open);
        refused(&path, &format!("{private:o}"));
        set(&path, private);
    }
    let data = place.path("data");
    std::fs::create_dir(&data).unwrap();
    std::fs::write(place.path("data/key.pem"), "secret").unwrap();
    set(&place.path("data/key.pem"), 0o644);
    set(&data, 0o755);
    refused(&data, "750");
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::write(&file, with_token).unwrap();
    set(&file, 0o640);
    refused(&file, "600");
    assert!(!place.0.path().join("data").exists());
}

#[test]
fn an_identity_that_cannot_be_used_starts_nothing() {
    let place = TestHome::new();
    let file = place.supernode("");
    let key = place.0.path().join("identity/node.key");
    std::fs::write(&key, "not a key").unwrap();
    let before = place.names();
    place.dbfs(&["supernode", "--config", &file]).fails_with_hint(1, "E_IDENTITY").refuses("node.key");
    std::fs::remove_file(&key).unwrap();
    place.dbfs(&["supernode", "--config", &file]).fails_with(1, "E_IDENTITY");
    assert_eq!(place.names(), before);
}

#[test]
fn port_or_directory_in_use_is_reported() {
    let place = TestHome::new();
    let file = place.supernode("");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    for key in ["metrics.listen", "supernode.listen"] {
        let ended = place.dbfs(&["supernode", "--found", "--config", &file, "--set", &format!("{key}={address}")]);
        ended.fails_with_hint(5, "E_ADDRESS").refuses(&address);
    }
    std::fs::create_dir_all(place.0.path().join("data")).unwrap();
    let lock = std::fs::File::create(place.0.path().join("data/lock")).unwrap();
    lock.lock().unwrap();
    place.dbfs(&["supernode", "--config", &file]).fails_with_hint(6, "E_DATA_DIR_IN_USE");
    drop(lock);
    std::fs::write(place.0.path().join("data/thesis.tex"), "x").unwrap();
    place.dbfs(&["supernode", "--found", "--config", &file]).fails_with_hint(2, "E_DATA_DIR");
}

#[test]
fn up_refuses_unsafe_shapes_and_unusable_directories() {
    let place = TestHome::new();
    place.dbfs(&["up", "--nodes", "2"]).fails_with_hint(2, "E_DURABILITY");
    place.dbfs(&["up", "--supernodes", "1"]).fails_with_hint(2, "E_DURABILITY");
    place.dbfs(&["up", "--supernodes", "2", "--durability", "reduced"]).fails_with(2, "E_USAGE");
    place.dbfs(&["up", "--nodes", "0"]).fails_with(2, "E_USAGE");
    assert!(place.names().is_empty());
    std::fs::write(place.0.path().join("thesis.tex"), "x").unwrap();
    let own = place.0.path().display().to_string();
    place.dbfs(&["up", "--data", &own]).fails_with_hint(6, "E_EXISTS");
    assert_eq!(place.names(), ["thesis.tex"]);
    // Without a directory for the profile, `dbfs up` creates nothing.
    let data = place.path("installation");
    place.dbfs_with(&["up", "--data", &data], &[("HOME", "")]).fails_with_hint(1, "E_NO_HOME");
    assert_eq!(place.names(), ["thesis.tex"]);
}

#[test]
fn codes_are_explained() {
    let place = TestHome::new();
    let one = place.dbfs(&["explain", "E_NO_LEADER"]).ok();
    assert!(one.out.starts_with("E_NO_LEADER (exit code 5)\n"), "{one:?}");
    assert_eq!(place.dbfs(&["explain", "no-leader"]).out, one.out);
    place.dbfs(&["explain", "E_NONSENSE"]).fails_with_hint(3, "E_NOT_FOUND");
    for code in place.dbfs(&["explain", "--json"]).ok().rows() {
        assert!(code["text"].as_str().is_some_and(|text| text.len() > 20), "{code}");
    }
}

const CRATES: [&str; 7] = ["common", "proto", "runtime", "supernode", "chunkserver", "client", "dbfs"];

/// `dbfs explain` knows every error code in the sources of all crates.
#[test]
fn no_code_is_without_an_explanation() {
    let place = TestHome::new();
    let known = place.dbfs(&["explain"]).out;
    let known: Vec<&str> = known.lines().filter_map(|line| line.split_whitespace().next()).collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut missing = std::collections::BTreeSet::new();
    for part in CRATES {
        let entries = WalkDir::new(root.join(part)).into_iter();
        let entries =
            entries.filter_entry(|it| ["target", "tests", "tests.rs"].iter().all(|name| it.file_name() != *name));
        for source in entries.map(Result::unwrap).filter(|it| it.path().extension().is_some_and(|end| end == "rs")) {
            let text = std::fs::read_to_string(source.path()).unwrap();
            let text = text.split("#[cfg(test)]").next().unwrap_or_default();
            for piece in text.split("\"E_").skip(1) {
                let name: String = piece.chars().take_while(|c| c.is_ascii_uppercase() || *c == '_').collect();
                let code = format!("E_{name}");
                let is_whole = !name.is_empty() && piece.get(name.len()..).is_some_and(|rest| rest.starts_with('"'));
                if is_whole && !known.contains(&code.as_str()) {
                    missing.insert(code);
                }
            }
        }
    }
    assert!(missing.is_empty(), "not explained: {missing:?}");
}

#[test]
fn a_bandwidth_limit_has_a_floor() {
    let place = TestHome::new();
    place.dbfs(&["upload", "--bwlimit", "1KiB", "file", "/me/"]).fails_with(2, "E_USAGE");
    let parsed = place.dbfs(&["upload", "--bwlimit", "1MiB", "file", "/me/"]);
    assert!(!parsed.err.contains("bwlimit"), "{parsed:?}");
}

#[test]
fn every_command_has_a_manual_page() {
    let place = TestHome::new();
    let directory = place.0.path().join("man1");
    place.dbfs(&["man", &directory.display().to_string()]).ok();
    let page = std::fs::read_to_string(directory.join("dbfs-upload.1")).unwrap();
    assert!(page.contains("Uploads files"), "{page}");
    assert!(directory.join("dbfs.1").exists() && directory.join("dbfs-status.1").exists());
}

#[test]
fn shells_get_their_completions() {
    let place = TestHome::new();
    for (shell, sign) in [("bash", "_dbfs"), ("zsh", "#compdef dbfs"), ("fish", "complete -c dbfs")] {
        let script = place.dbfs(&["completion", shell]).ok();
        assert!(script.out.contains(sign) && script.out.contains("placement"), "{shell}");
    }
    place.dbfs(&["completion", "abacus"]).fails_with(2, "E_USAGE");
}

#[test]
fn default_config_matches_config_yaml() {
    let place = TestHome::new();
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("config.yaml");
    let printed = place.dbfs(&["config-defaults"]).ok();
    assert_eq!(printed.out, std::fs::read_to_string(file).unwrap());
}

#[test]
fn version_is_printed_as_text_and_json() {
    let place = TestHome::new();
    assert_eq!(place.dbfs(&["version", "--json"]).json()["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(place.dbfs(&["--version"]).out, format!("dbfs {}\n", env!("CARGO_PKG_VERSION")));
}

#[test]
fn cert_commands_create_a_ca_and_issue_identities() {
    let place = TestHome::new();
    let (ca, node) = (place.path("ca"), place.path("node"));
    place.dbfs(&["cert", "issue", "--ca-dir", &ca, "--supernode", &node]).fails_with_hint(3, "E_IDENTITY");
    let made = place.dbfs(&["cert", "init", "--ca-dir", &ca]).ok();
    place.dbfs(&["cert", "init", "--ca-dir", &ca]).fails_with(6, "E_EXISTS");
    place.dbfs(&["cert", "issue", "--ca-dir", &ca, "--chunkserver", "alpha", "--host", "127.0.0.1", &node]).ok();
    common::tls::Identity::load(Path::new(&node)).unwrap();
    place.dbfs(&["cert", "issue", "--ca-dir", &ca, "--chunkserver", "Al pha", &node]).fails_with(2, "E_USAGE");
    for host in ["supernode.dbfs.internal", "*.example.org"] {
        let issue = ["cert", "issue", "--ca-dir", &ca, "--chunkserver", "alpha", "--host", host, &node];
        place.dbfs(&issue).fails_with_hint(2, "E_USAGE");
    }
    place.dbfs(&["cert", "issue", "--ca-dir", &ca, &node]).fails_with(2, "E_USAGE");
    let shown = place.dbfs(&["cert", "fingerprint", &format!("{ca}/ca.pem")]);
    assert_eq!(shown.out.lines().count(), 1);
    assert!(made.out.ends_with(&shown.out));
}

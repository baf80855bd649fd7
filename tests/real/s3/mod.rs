//! The S3 API with real clients. Each test starts an installation and runs one pytest file of this directory against
//! it. `harness.py` reads the environment that is set here. `PYTEST_ADDOPTS="-k NAME"` selects cases.

use std::process::Command;

use dbfs_tests::{Installation, Ran, Role, Shape, dbfs_binary, own_ports, skip};
use serde_json::{Map, json};

use crate::fail_points::RECLAIM_SOON;
use crate::settings::{Overrides, SMALL_SEGMENTS};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/real/s3");

/// Small files are stored inline only if there are three supernodes.
const WITH_INLINE_FILES: Shape = Shape { supernodes: 3, ..Shape::SMALLEST };

#[test]
fn clients_work_over_http() {
    run("test_clients.py", WITH_INLINE_FILES, 1, &[]);
}

#[test]
#[ignore = "soak"]
fn clients_work_over_tls() {
    run("test_clients.py", Shape::SMALLEST, 1, &[("DBFS__GATEWAY__TLS__ENABLED", "true")]);
}

#[test]
fn boto3_features_work() {
    run("test_features.py", Shape::SMALLEST, 1, &[]);
}

#[test]
fn s3_and_the_cli_share_files_and_permissions() {
    run("test_cli.py", WITH_INLINE_FILES, 1, &[]);
}

#[test]
fn cli_keeps_the_keys_and_attributes_of_objects() {
    run("test_one_file.py", Shape::SMALLEST, 1, &[]);
}

#[test]
fn dates_and_listings_never_misdescribe_a_file() {
    run("test_descriptions.py", Shape::SMALLEST, 1, &[]);
}

#[test]
fn parts_of_an_upload_share_a_cluster() {
    run("test_parts.py", Shape { clusters: 2, ..WITH_INLINE_FILES }, 2, &[]);
}

#[test]
fn batches_and_hints_of_a_gateway_change_no_result() {
    run("test_concurrent.py", WITH_INLINE_FILES, 1, &[]);
}

#[test]
fn webhooks_receive_the_selected_events() {
    run("test_webhooks.py", Shape::SMALLEST, 1, &[]);
}

#[test]
fn webhooks_use_the_proxy_of_the_environment() {
    if !has_clients() {
        return;
    }
    let port = own_ports(1).to_string();
    let proxy = format!("http://user:p%40ss@127.0.0.1:{port}");
    let variables = [("http_proxy", proxy.as_str()), ("https_proxy", &proxy), ("no_proxy", "example.org")];
    let installation = Installation::start_with_gateways(Shape::SMALLEST, 1, &[SMALL_SEGMENTS, &variables].concat());
    let mut pytest = pytest(&installation, &format!("{DIRECTORY}/test_webhook_proxy.py"), false);
    // Only the servers use the proxy.
    pytest.env_remove("http_proxy").env_remove("https_proxy").env("PROXY_PORT", port);
    println!("{}", Ran::of(&mut pytest).ok().out);
}

#[test]
fn imported_versions_and_many_metadata_keys_work() {
    run("test_imported.py", WITH_INLINE_FILES, 1, &[]);
}

#[test]
fn nginx_example_works() {
    match Command::new("nginx").arg("-v").output() {
        Ok(_) => run("test_proxy.py", Shape::SMALLEST, 1, &[]),
        Err(_) => skip("install nginx"),
    }
}

#[test]
fn anonymous_callers_read_only_public_files() {
    run("test_public.py", Shape::SMALLEST, 1, &[("DBFS__GATEWAY__LIMITS__ANONYMOUS_REQUESTS_PER_ADDRESS_MAX", "4")]);
}

#[test]
fn private_upload_is_accepted_under_a_suspended_bucket_acl() {
    if !has_clients() {
        return;
    }
    let run_case = |installation: &Installation, name: &str| {
        let path = format!("{DIRECTORY}/test_forbidden_public.py::{name}");
        println!("{}", Ran::from(pytest(installation, &path, false).output().unwrap()).ok().out);
    };
    let mut installation = Installation::start_with_gateways(Shape::SMALLEST, 1, SMALL_SEGMENTS);
    run_case(&installation, "test_while_allowed");
    installation.restart("supernode-1", &[("DBFS__SUPERNODE__PUBLIC_READ", "false")]);
    run_case(&installation, "test_while_forbidden");
}

#[test]
fn bad_input_stores_nothing() {
    run("test_bad_input.py", WITH_INLINE_FILES, 1, &[]);
}

#[test]
#[ignore = "soak"]
fn multipart_upload_survives_killed_gateway_and_leaders() {
    run("test_failover.py", Shape::ONE_CLUSTER, 3, RECLAIM_SOON);
}

/// If a client is missing, reports a skipped test and returns false.
pub(crate) fn has_clients() -> bool {
    let modules =
        "import importlib.util as u; assert all(map(u.find_spec, ['boto3', 'pyarrow', 'pytest', 'storages']))";
    let probe = format!("command -v aws && command -v rclone && command -v restic && python3 -c \"{modules}\"");
    let found = Command::new("sh").args(["-c", &probe]).output().unwrap().status.success();
    if !found {
        skip("install rclone and restic, and run `pip install -r tests/real/s3/requirements.txt`");
    }
    found
}

fn run(file: &str, shape: Shape, gateways: u32, overrides: Overrides) {
    if !has_clients() {
        return;
    }
    let installation = Installation::start_with_gateways(shape, gateways, &[SMALL_SEGMENTS, overrides].concat());
    let uses_tls = overrides.iter().any(|(name, _)| name.ends_with("TLS__ENABLED"));
    let mut pytest = pytest(&installation, &format!("{DIRECTORY}/{file}"), uses_tls);
    println!("{}", Ran::of(&mut pytest).ok().out);
}

/// The command that runs the tests at `path`, which can import `harness.py`.
pub(crate) fn pytest(installation: &Installation, path: &str, uses_tls: bool) -> Command {
    let processes = installation.processes.iter();
    let pids: Map<_, _> = processes.clone().map(|process| (process.name.clone(), json!(process.pid))).collect();
    let urls: Vec<_> = processes.filter(|process| process.role == Role::Gateway).map(|process| &process.s3).collect();
    let scheme = if uses_tls { "https://" } else { "http://" };
    let description = json!({
        "dbfs": dbfs_binary(),
        "ca": installation.data().join("ca/ca.pem"),
        "endpoints": urls.iter().map(|url| url.replace("http://", scheme)).collect::<Vec<_>>(),
        "web": installation.gateway_url(0),
        "pids": pids,
    });

    let mut pytest = Command::new("python3");
    pytest.args(["-m", "pytest", "-p", "no:cacheprovider", "--tb=short", "--durations=3"]);
    pytest.arg(path).arg("--basetemp").arg(installation.scratch().join("pytest"));
    // The clients must not find the developer's credentials, configuration or proxy.
    pytest.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", installation.scratch());
    pytest.envs(std::env::vars().filter(|(name, _)| name == "PYTEST_ADDOPTS"));
    pytest.envs(installation.command().get_envs().filter_map(|(name, value)| Some((name, value?))));
    pytest.envs([("AWS_EC2_METADATA_DISABLED", "true"), ("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")]);
    pytest.env("INSTALLATION", description.to_string()).current_dir(installation.scratch());
    pytest.env("PYTHONPATH", DIRECTORY);
    // All tests share the compiled modules, and none is written beside the sources.
    pytest.env("PYTHONPYCACHEPREFIX", concat!(env!("CARGO_TARGET_TMPDIR"), "/python"));
    pytest
}

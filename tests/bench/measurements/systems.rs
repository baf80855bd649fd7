//! The compared systems. The harness of the tests runs DBFS, and `tests/bench/launcher` runs the peers.
//! `tests/bench/README.md` says what each setup guarantees.

use std::any::Any;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use common::units::ByteCount;
use dbfs_tests::{Installation, Ran, Shape, until};
use serde::Deserialize;

use crate::workload::{Files, Timing, UniformFiles};

pub(crate) const BUCKET: &str = "bench";

/// A running system. Dropping it kills the processes and deletes the data.
#[derive(Deserialize)]
pub(crate) struct Server {
    /// The addresses for clients.
    pub(crate) addresses: Vec<String>,
    key_id: String,
    secret: String,
    /// The self-signed certificate of an HTTPS endpoint.
    certificate: Option<PathBuf>,
    /// The URL of a SeaweedFS filer, as `weed filer.copy` takes it.
    pub(crate) filer: Option<String>,
    /// The directory that holds all its files.
    #[serde(rename = "directory")]
    pub(crate) data: PathBuf,
    #[serde(skip)]
    _processes: Option<Box<dyn Any>>,
}

impl Server {
    /// Starts a peer. `python3 tests/bench/launcher --help` lists the setups.
    pub(crate) fn start_peer(setup: &str) -> Self {
        let mut python = Command::new("python3");
        python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/bench/launcher")).arg(setup);
        python.env("TMPDIR", tempfile::env::temp_dir()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut launcher = Launcher(python.spawn().expect("install Python"));
        let mut line = String::new();
        BufReader::new(launcher.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let described = serde_json::from_str(&line).expect("the launcher has started the peer");
        Self { _processes: Some(Box::new(launcher)), ..described }
    }

    /// `rclone copy`, without its source and destination.
    fn copy_command(&self, transfers: u32) -> Command {
        let scheme = if self.certificate.is_some() { "https" } else { "http" };
        let endpoint = format!("{scheme}://{}", self.addresses[0]);
        let mut rclone = Command::new("rclone");
        rclone.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("AWS_EC2_METADATA_DISABLED", "true");
        rclone.env("RCLONE_S3_ACCESS_KEY_ID", &self.key_id).env("RCLONE_S3_SECRET_ACCESS_KEY", &self.secret);
        rclone.args(["--config", "", "--s3-provider", "Other", "--s3-endpoint", &endpoint, "--retries", "1"]);
        if let Some(certificate) = &self.certificate {
            rclone.arg("--ca-cert").arg(certificate);
        }
        rclone.args(["--transfers", &transfers.to_string(), "copy"]);
        rclone
    }

    pub(crate) fn upload_command(&self, files: &Files, transfers: u32) -> Command {
        let mut rclone = self.copy_command(transfers);
        rclone.arg(files.path()).arg(format!(":s3:{BUCKET}/{}", files.name()));
        rclone
    }

    /// Downloads `files` with rclone and verifies them.
    pub(crate) fn time_download(&self, files: &Files, transfers: u32) -> Timing {
        files.time_download(self.copy_command(transfers).arg(format!(":s3:{BUCKET}/{}", files.name())))
    }

    /// Uploads a first object, which creates the bucket and makes SeaweedFS create its volumes.
    pub(crate) fn wait_until_writable(&self) {
        let first = Files::generate(UniformFiles { count: 1, size: ByteCount::new(100 << 10) });
        until("a first upload", || {
            let ran = Ran::of(self.upload_command(&first, 1).args(["--low-level-retries", "1"]));
            if ran.code == 0 { Ok(()) } else { Err(ran) }
        });
    }
}

/// Calls `measure` with each system and round number, and returns the results by system and round. Each round begins
/// with a different system.
pub(crate) fn run_rounds<S: Copy, T>(systems: &[S], rounds: usize, measure: impl Fn(S, usize) -> T) -> Vec<Vec<T>> {
    let mut results: Vec<Vec<T>> = systems.iter().map(|_| Vec::new()).collect();
    for round in 0..rounds {
        for index in (0..systems.len()).map(|turn| (turn + round) % systems.len()) {
            results[index].push(measure(systems[index], round + 1));
        }
    }
    results
}

/// Returns whether the program is installed.
pub(crate) fn print_version(program: impl AsRef<Path>, argument: &str) -> bool {
    let output = Command::new(program.as_ref()).arg(argument).output();
    match &output {
        Ok(output) => println!("{}", String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default()),
        Err(error) => eprintln!("SKIPPED: cannot run {}: {error}", program.as_ref().display()),
    }
    output.is_ok()
}

/// Starts a healthy installation of one cluster with the binary `program`, which need not be the build under test.
pub(crate) fn start_build(program: &Path, environment: &[(&str, &str)]) -> Installation {
    start_installation(program, Shape::ONE_CLUSTER, 0, environment)
}

pub(crate) fn start_installation(
    program: &Path,
    shape: Shape,
    gateways: u32,
    environment: &[(&str, &str)],
) -> Installation {
    let mut installation = Installation::nothing_yet(environment);
    installation.launch(&mut installation.up_with_gateways(program, shape, gateways));
    // One node is too few for a healthy installation.
    if shape.nodes > 1 {
        installation.wait_until_healthy();
    }
    installation
}

pub(crate) fn start_dbfs(program: &Path, shape: Shape) -> Server {
    let installation = start_installation(program, shape, 1, &[]);
    let server = s3_of(&installation);
    Server { _processes: Some(Box::new(installation)), ..server }
}

pub(crate) fn start_dbfs_with_https(program: &Path, shape: Shape) -> Server {
    let mut installation = start_installation(program, shape, 1, &[]);
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let certificate = installation.scratch().join("gateway.crt");
    let key = installation.scratch().join("gateway.key");
    std::fs::write(&certificate, issued.cert.pem()).unwrap();
    std::fs::write(&key, issued.signing_key.serialize_pem()).unwrap();
    let tls = [
        ("DBFS__GATEWAY__TLS__ENABLED", "true"),
        ("DBFS__GATEWAY__TLS__CERTIFICATE_FILE", certificate.to_str().unwrap()),
        ("DBFS__GATEWAY__TLS__KEY_FILE", key.to_str().unwrap()),
    ];
    program.clone_into(&mut installation.process("gateway-1").program);
    installation.restart("gateway-1", &tls);
    let server = s3_of(&installation);
    Server { certificate: Some(certificate), _processes: Some(Box::new(installation)), ..server }
}

/// The S3 API of the first gateway. The caller keeps the processes.
pub(crate) fn s3_of(installation: &Installation) -> Server {
    let key = installation.run(["key", "create", "--json"]).ok().json();
    let [key_id, secret] = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap().to_owned());
    Server {
        addresses: vec![installation.s3_url(0).replace("http://", "")],
        key_id,
        secret,
        certificate: None,
        filer: None,
        data: installation.data(),
        _processes: None,
    }
}

struct Launcher(Child);

impl Drop for Launcher {
    fn drop(&mut self) {
        // Waiting closes the launcher's stdin, which stops it. It reports its own failures.
        let _ = self.0.wait();
    }
}

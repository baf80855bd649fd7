//! Starts the compared systems on loopback, with their default durability. Their S3 APIs use plain HTTP.

use std::any::Any;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use common::units::ByteCount;
use dbfs_tests::{Foreground, Installation, Ran, Shape, own_ports, until};
use serde_json::json;
use tempfile::TempDir;

use crate::workload::{Files, Timing, UniformFiles};

pub(crate) const BUCKET: &str = "bench";

const PEER_KEY_ID: &str = "example-key";
const PEER_SECRET: &str = "example-secret";

/// A running system. Dropping it kills the processes and deletes the data.
pub(crate) struct Server {
    endpoint: String,
    key_id: String,
    secret: String,
    /// The URL of a SeaweedFS filer, as `weed filer.copy` takes it.
    pub(crate) filer: Option<String>,
    /// The directory that holds all its files.
    pub(crate) data: PathBuf,
    _processes: Box<dyn Any>,
}

impl Server {
    /// `rclone copy`, without its source and destination.
    fn copy_command(&self, transfers: u32) -> Command {
        let mut rclone = Command::new("rclone");
        rclone.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("AWS_EC2_METADATA_DISABLED", "true");
        rclone.env("RCLONE_S3_ACCESS_KEY_ID", &self.key_id).env("RCLONE_S3_SECRET_ACCESS_KEY", &self.secret);
        rclone.args(["--config", "", "--s3-provider", "Other", "--s3-endpoint", &self.endpoint, "--retries", "1"]);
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
            let ran = Ran::from(self.upload_command(&first, 1).args(["--low-level-retries", "1"]).output().unwrap());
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
    let mut installation = Installation::nothing_yet(environment);
    let output = installation.up(program, Shape::ONE_CLUSTER).arg("--detach").output();
    Ran::from(output.unwrap_or_else(|error| panic!("cannot run {}: {error}", program.display()))).ok();
    installation.adopt();
    installation.wait_until_healthy();
    installation
}

pub(crate) fn start_dbfs(shape: Shape) -> Server {
    let mut installation = Installation::start_with_gateways(shape, 1, &[]);
    let server = s3_of(&mut installation);
    Server { _processes: Box::new(installation), ..server }
}

/// The S3 API of the first gateway. The caller keeps the processes.
pub(crate) fn s3_of(installation: &mut Installation) -> Server {
    let key = installation.run(["key", "create", "--json"]).ok().json();
    let [key_id, secret] = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap().to_owned());
    Server {
        endpoint: installation.process("gateway-1").s3.clone(),
        key_id,
        secret,
        filer: None,
        data: installation.data(),
        _processes: Box::new(()),
    }
}

/// With several `directories`, MinIO uses erasure coding.
pub(crate) fn start_minio(directories: u32) -> Server {
    start_minio_with(directories, &[])
}

pub(crate) fn start_minio_with(directories: u32, environment: &[(&str, &str)]) -> Server {
    let address = format!("127.0.0.1:{}", own_ports(1));
    let mut minio = Command::new("minio");
    minio.args(["server", "--quiet", "--address", &address, "--certs-dir", "certs"]);
    minio.args((0..directories).map(|number| format!("data-{number}")));
    if directories > 1 {
        // Lets the directories share the disk of the root file system.
        minio.env("MINIO_CI_CD", "on");
    }
    minio.envs([("MINIO_ROOT_USER", PEER_KEY_ID), ("MINIO_ROOT_PASSWORD", PEER_SECRET)]);
    minio.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CALLHOME_ENABLE", "off")]);
    minio.envs(environment.iter().copied());
    start_peer(vec![minio], tempfile::tempdir().unwrap(), &address)
}

/// Starts one process with all services, and another volume server for each further replica.
pub(crate) fn start_seaweedfs(replicas: u16) -> Server {
    let (directory, first) = (tempfile::tempdir().unwrap(), own_ports(6 + 2 * u32::from(replicas)));
    let credentials = json!([{"accessKey": PEER_KEY_ID, "secretKey": PEER_SECRET}]);
    let identities = json!({"identities": [{"name": "bench", "credentials": credentials, "actions": ["Admin"]}]});
    std::fs::write(directory.path().join("s3.json"), identities.to_string()).unwrap();
    let mut weed = Command::new("weed");
    weed.args(["-logdir=.", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
    weed.args(["-volume.max=32", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]);
    weed.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
    for (service, port) in ["s3", "master", "volume", "filer"].into_iter().zip((first..).step_by(2)) {
        weed.args([format!("-{service}.port={port}"), format!("-{service}.port.grpc={}", port + 1)]);
    }
    weed.arg(format!("-master.defaultReplication=00{}", replicas - 1));
    // SeaweedFS writes an address as HOST:PORT.GRPC_PORT.
    let [master, filer] = [first + 2, first + 6].map(|port| format!("127.0.0.1:{port}.{}", port + 1));
    let mut commands = vec![weed];
    for port in (1..replicas).map(|replica| first + 6 + 2 * replica) {
        std::fs::create_dir(directory.path().join(port.to_string())).unwrap();
        let mut volume = Command::new("weed");
        volume.args(["-logdir=.", "volume", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-max=32", "-master", &master]);
        volume.args([format!("-dir={port}"), format!("-port={port}"), format!("-port.grpc={}", port + 1)]);
        commands.push(volume);
    }
    Server { filer: Some(format!("http://{filer}")), ..start_peer(commands, directory, &format!("127.0.0.1:{first}")) }
}

fn start_peer(commands: Vec<Command>, directory: TempDir, address: &str) -> Server {
    let spawn = |mut command: Command| {
        command.current_dir(directory.path()).env("HOME", directory.path()).env("AWS_EC2_METADATA_DISABLED", "true");
        Foreground(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    };
    let processes: Vec<Foreground> = commands.into_iter().map(spawn).collect();
    until("the peer to listen", || TcpStream::connect(address));
    Server {
        endpoint: format!("http://{address}"),
        key_id: PEER_KEY_ID.to_owned(),
        secret: PEER_SECRET.to_owned(),
        filer: None,
        data: directory.path().to_owned(),
        _processes: Box::new((processes, directory)),
    }
}

/// A server of the Redis protocol. Dropping it kills the process and deletes the data.
pub(crate) struct RespServer {
    _process: Foreground,
    pub(crate) address: String,
    _directory: TempDir,
}

impl RespServer {
    /// `program` is `redis-server` or `valkey-server`.
    pub(crate) fn start(program: &str, options: &[&str]) -> Self {
        let (directory, port) = (tempfile::tempdir().unwrap(), own_ports(1).to_string());
        let mut server = Command::new(program);
        server.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]).args(options);
        let process = Foreground(server.arg("--dir").arg(directory.path()).stdout(Stdio::null()).spawn().unwrap());
        let address = format!("127.0.0.1:{port}");
        until(&format!("{program} to listen"), || TcpStream::connect(&address));
        Self { _process: process, address, _directory: directory }
    }
}

//! Starts the S3 servers on loopback, with plain HTTP and their default durability.

use std::any::Any;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use clap::ValueEnum;
use dbfs_tests::{Installation, Ran, Shape, own_ports, until};
use serde_json::json;
use tempfile::TempDir;

use crate::foreground::Foreground;

const PEER_KEY_ID: &str = "example-key";
const PEER_SECRET: &str = "example-secret";

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum System {
    /// Three supernodes, three nodes and two replicas.
    Dbfs,
    /// One supernode and one node. Like the peers, it keeps one replica.
    DbfsSingle,
    /// One process with one directory.
    Minio,
    /// One process with a master, a volume server, a filer and the S3 gateway.
    Seaweedfs,
}

/// A running system. Dropping it kills the processes and deletes the data.
pub(super) struct Server {
    pub(super) endpoint: String,
    pub(super) key_id: String,
    pub(super) secret: String,
    _processes: Box<dyn Any>,
}

impl System {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Dbfs => "DBFS",
            Self::DbfsSingle => "DBFS, one node",
            Self::Minio => "MinIO",
            Self::Seaweedfs => "SeaweedFS",
        }
    }

    pub(super) const fn is_peer(self) -> bool {
        matches!(self, Self::Minio | Self::Seaweedfs)
    }

    pub(super) fn version_command(self, dbfs: &Path) -> Command {
        let (program, argument) = match self {
            Self::Dbfs | Self::DbfsSingle => (dbfs, "--version"),
            Self::Minio => (Path::new("minio"), "--version"),
            Self::Seaweedfs => (Path::new("weed"), "version"),
        };
        let mut command = Command::new(program);
        command.arg(argument);
        command
    }

    pub(super) fn start(self, dbfs: &Path) -> Server {
        match self {
            Self::Dbfs => start_dbfs(dbfs, Shape::ONE_CLUSTER),
            Self::DbfsSingle => start_dbfs(dbfs, Shape { supernodes: 1, clusters: 1, nodes: 1 }),
            Self::Minio => start_minio(),
            Self::Seaweedfs => start_seaweedfs(),
        }
    }
}

fn start_dbfs(program: &Path, shape: Shape) -> Server {
    let mut installation = Installation::nothing_yet(&[]);
    let caller = installation.caller().with_program(program);
    let Shape { supernodes, clusters, nodes } = shape;
    let durability = if nodes < 3 { "reduced" } else { "full" };
    let flags = format!(
        "up --detach --gateways 1 --supernodes {supernodes} --clusters {clusters} --nodes {nodes} \
         --durability {durability} --first-port {}",
        own_ports(64)
    );
    Ran::from(caller.command().args(flags.split(' ')).arg("--data").arg(installation.data()).output().unwrap()).ok();
    installation.adopt();
    let key = caller.run(["key", "create", "--json"]).ok().json();
    let [key_id, secret] = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap().to_owned());
    Server {
        endpoint: installation.process("gateway-1").s3.clone(),
        key_id,
        secret,
        _processes: Box::new(installation),
    }
}

fn start_minio() -> Server {
    let address = format!("127.0.0.1:{}", own_ports(1));
    let mut minio = Command::new("minio");
    minio.args(["server", "--quiet", "--address", &address, "--certs-dir", "certs", "data"]);
    minio.envs([("MINIO_ROOT_USER", PEER_KEY_ID), ("MINIO_ROOT_PASSWORD", PEER_SECRET)]);
    minio.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CALLHOME_ENABLE", "off")]);
    start_peer(minio, tempfile::tempdir().unwrap(), &address)
}

fn start_seaweedfs() -> Server {
    let (directory, first) = (tempfile::tempdir().unwrap(), own_ports(8));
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
    start_peer(weed, directory, &format!("127.0.0.1:{first}"))
}

fn start_peer(mut command: Command, directory: TempDir, address: &str) -> Server {
    command.current_dir(directory.path()).env("HOME", directory.path());
    let process = Foreground(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    until("the peer to listen", || TcpStream::connect(address));
    Server {
        endpoint: format!("http://{address}"),
        key_id: PEER_KEY_ID.to_owned(),
        secret: PEER_SECRET.to_owned(),
        _processes: Box::new((process, directory)),
    }
}

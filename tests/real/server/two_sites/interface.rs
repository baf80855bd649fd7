//! Writes and reads one file through the command line, the gateway or the mount of a machine.

use std::fs::File;

use dbfs_tests::{Foreground, Ran, until};
use serde_json::Value;

use super::layout::run_script;
use crate::interfaces::s3::S3;
use crate::server::machine::Machine;

pub(super) const CURL: &str = "curl -sS --http1.1 --noproxy '*' --cacert share/dbfs/server/ca.pem";
const GATEWAY: &str = "https://localhost:7090";

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Interface {
    Cli,
    S3,
    Mount,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Outcome {
    Done,
    /// The documented answer of a bucket that lacks a cluster.
    Refused(String),
    Failed(String),
    WrongContent,
}

/// The way of one client to the installation.
pub(super) struct Access<'a> {
    pub(super) machine: &'a Machine,
    pub(super) interface: Interface,
    /// The JSON of `dbfs key create`.
    pub(super) key: &'a Value,
}

impl Access<'_> {
    /// `local` is a file in the machine's home.
    pub(super) fn write(&self, local: &str, path: &str) -> Outcome {
        self.run(&match self.interface {
            Interface::Cli => format!("dbfs upload {local} {path}"),
            Interface::S3 => format!("{CURL} -w '%{{http_code}}' -T {local} {}", s3_url(self.key, "PUT", path)),
            Interface::Mount => format!("LC_ALL=C cp {local} mnt{path}"),
        })
    }

    pub(super) fn read(&self, path: &str, local: &str) -> Outcome {
        self.run(&match self.interface {
            Interface::Cli => format!("rm -f {local}; dbfs download {path} {local}"),
            Interface::S3 => format!("{CURL} -w '%{{http_code}}' -o {local} {}", s3_url(self.key, "GET", path)),
            Interface::Mount => format!("cat mnt{path} > {local}"),
        })
    }

    fn run(&self, script: &str) -> Outcome {
        let Ran { code, out, err } = run_script(self.machine, script);
        if code == 0 && (self.interface != Interface::S3 || out.ends_with("200")) {
            return Outcome::Done;
        }
        let is_refusal = match self.interface {
            Interface::Cli => code == 5,
            Interface::S3 => out.ends_with("503"),
            Interface::Mount => err.contains("Host is down"),
        };
        let message = format!("exit status {code}: {out} {err}").replace('\n', " ");
        if is_refusal { Outcome::Refused(message) } else { Outcome::Failed(message) }
    }
}

/// A presigned URL at the machine's own gateway, quoted for the shell.
pub(super) fn s3_url(key: &Value, method: &str, path: &str) -> String {
    let (bucket, object) = path.trim_start_matches('/').split_once('/').unwrap();
    format!("'{GATEWAY}{}'", S3::new(GATEWAY, bucket, key).presign(method, object, &[]))
}

/// Mounts all buckets at `mnt` in the machine's home.
pub(super) fn mount(machine: &Machine) -> Foreground {
    let point = machine.home.join("mnt");
    std::fs::create_dir(&point).unwrap();
    let log_path = machine.home.join("mount.log");
    let log = File::create(&log_path).unwrap();
    let mut command = machine.command("mount / mnt -v");
    let mut process = Foreground(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    until("the mount", || {
        assert_eq!(process.0.try_wait().unwrap(), None, "{}", std::fs::read_to_string(&log_path).unwrap());
        std::fs::read_to_string("/proc/self/mounts").unwrap().contains(&format!(" {} fuse", point.display()))
    });
    process
}

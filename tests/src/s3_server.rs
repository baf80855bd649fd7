//! A real S3 server (MinIO) on loopback, for the tests of tiers.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::installation::http_get;
use crate::ports::own_ports;
use crate::process::Foreground;
use crate::skip::skip;
use crate::wait::until;

/// A server with two empty buckets. Dropping it kills the process and deletes the objects.
pub struct S3Server {
    /// Declared first, so that the process ends before its directory is deleted.
    child: Option<Foreground>,
    directory: TempDir,
    address: String,
}

impl S3Server {
    pub const BUCKET: &str = "archive";
    pub const SECOND_BUCKET: &str = "second";
    pub const KEY_ID: &str = "example-key";
    pub const SECRET: &str = "example-secret";

    /// If MinIO is not installed, reports a skipped test and returns `None`.
    ///
    /// # Panics
    /// The server does not start.
    pub fn start() -> Option<Self> {
        if Command::new("minio").arg("--version").output().is_err() {
            skip("the tests of tiers need `minio`, for example from the conda-forge package minio-server");
            return None;
        }
        let directory = tempfile::tempdir().expect("a temporary folder");
        let mut server = Self { directory, address: format!("127.0.0.1:{}", own_ports(1)), child: None };
        for bucket in [Self::BUCKET, Self::SECOND_BUCKET] {
            std::fs::create_dir_all(server.directory.path().join("data").join(bucket)).expect("a bucket is created");
        }
        let credentials = format!("AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}\n", Self::KEY_ID, Self::SECRET);
        std::fs::write(server.credentials_file(), credentials).expect("the credentials are written");
        std::fs::set_permissions(server.credentials_file(), PermissionsExt::from_mode(0o600)).expect("a private file");
        server.restart();
        Some(server)
    }

    /// `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn credentials_file(&self) -> String {
        self.directory.path().join("credentials").display().to_string()
    }

    /// The flags of `dbfs tier add` for [`Self::BUCKET`].
    pub fn flags(&self) -> Vec<String> {
        let (endpoint, file) = (self.endpoint(), self.credentials_file());
        ["--endpoint", &endpoint, "--bucket", Self::BUCKET, "--credentials-file", &file].map(str::to_owned).into()
    }

    /// Sends SIGKILL and waits until the process has exited.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Restarts the server with the same address and objects, and waits until it accepts writes.
    ///
    /// # Panics
    /// The server does not start.
    pub fn restart(&mut self) {
        self.kill();
        let mut minio = Command::new("minio");
        minio.args(["server", "--quiet", "--address", &self.address, "--certs-dir", "certs", "data"]);
        minio.envs([("MINIO_ROOT_USER", Self::KEY_ID), ("MINIO_ROOT_PASSWORD", Self::SECRET)]);
        // The last setting keeps MinIO from allocating hundreds of megabytes of buffers at startup.
        minio.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CI_CD", "on")]);
        minio.current_dir(self.directory.path()).env("HOME", self.directory.path());
        minio.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.child = Some(Foreground(minio.spawn().expect("minio starts")));
        until("MinIO to be ready", || {
            http_get(&self.address, "/minio/health/cluster").is_ok_and(|answer| answer.starts_with("HTTP/1.1 200"))
        });
    }
}

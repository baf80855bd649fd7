//! The systems that `s3` and `peers` compare, and the ratios between them.

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use dbfs_tests::{Shape, dbfs_binary};

use crate::systems::{self, Server, print_version};

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum System {
    /// Three supernodes, three nodes and two replicas. The gateway uses plain HTTP.
    Dbfs,
    /// The same, but the gateway uses TLS.
    DbfsHttps,
    /// One supernode and one node, with one replica.
    DbfsSingle,
    /// One process with four directories, without TLS.
    Minio,
    /// Four processes with one directory each, with TLS.
    MinioDurable,
    /// Two replicas, without fsync or TLS.
    Seaweedfs,
    /// Two replicas, with synchronous writes and TLS.
    SeaweedfsDurable,
}

impl System {
    pub(crate) const fn is_dbfs(self) -> bool {
        matches!(self, Self::Dbfs | Self::DbfsHttps | Self::DbfsSingle)
    }

    const fn title(self) -> &'static str {
        match self {
            Self::Dbfs => "DBFS",
            Self::DbfsHttps => "DBFS, HTTPS",
            Self::DbfsSingle => "DBFS, one node",
            Self::Minio => "MinIO",
            Self::MinioDurable => "MinIO, durable",
            Self::Seaweedfs => "SeaweedFS",
            Self::SeaweedfsDurable => "SeaweedFS, durable",
        }
    }
}

/// A column of the results.
pub(crate) struct Contender {
    pub(crate) system: System,
    pub(crate) title: String,
    pub(crate) program: PathBuf,
}

impl Contender {
    /// The shape of an installation of DBFS.
    pub(crate) fn shape(&self) -> Shape {
        match self.system {
            System::DbfsSingle => Shape::SMALLEST,
            _ => Shape::ONE_CLUSTER,
        }
    }

    /// Starts the system with its S3 API.
    pub(crate) fn start(&self) -> Server {
        match self.system {
            System::Dbfs | System::DbfsSingle => systems::start_dbfs(&self.program, self.shape()),
            System::DbfsHttps => systems::start_dbfs_with_https(&self.program, self.shape()),
            System::Minio => Server::start_peer("minio"),
            System::MinioDurable => Server::start_peer("minio-durable"),
            System::Seaweedfs => Server::start_peer("seaweedfs"),
            System::SeaweedfsDurable => Server::start_peer("seaweedfs-durable"),
        }
    }
}

/// Returns those of `systems` that are installed, and prints their versions. `other_build` repeats each setup of DBFS.
pub(crate) fn select(systems: &[System], other_build: Option<&Path>) -> Vec<Contender> {
    let mut selected = Vec::new();
    for &system in systems {
        let (program, argument) = match system {
            System::Dbfs | System::DbfsHttps | System::DbfsSingle => (dbfs_binary(), "--version"),
            System::Minio | System::MinioDurable => ("minio".into(), "--version"),
            System::Seaweedfs | System::SeaweedfsDurable => ("weed".into(), "version"),
        };
        if print_version(&program, argument) {
            selected.push(Contender { system, title: system.title().to_owned(), program });
        }
        if let Some(other) = other_build.filter(|_| system.is_dbfs()) {
            assert!(print_version(other, argument), "cannot run the other build");
            let title = format!("{}, other build", system.title());
            selected.push(Contender { system, title, program: other.to_owned() });
        }
    }
    selected
}

/// Compares one column of DBFS with the faster of some peers. The numbers are indices of contenders.
pub(crate) struct Ratio {
    pub(crate) title: String,
    pub(crate) own: usize,
    peers: Vec<usize>,
}

impl Ratio {
    /// Above 1, DBFS is faster. `seconds_of` returns the time of a contender.
    pub(crate) fn compute(&self, seconds_of: impl Fn(usize) -> f64) -> f64 {
        self.peers.iter().map(|peer| seconds_of(*peer)).fold(f64::INFINITY, f64::min) / seconds_of(self.own)
    }
}

/// The ratios of each column of DBFS to the default peers, and then those to the durable peers.
pub(crate) fn list_ratios(contenders: &[Contender]) -> Vec<Ratio> {
    let groups = [
        ("default", [System::Minio, System::Seaweedfs]),
        ("durable", [System::MinioDurable, System::SeaweedfsDurable]),
    ];
    let mut ratios = Vec::new();
    for (group, systems) in groups {
        let peers: Vec<usize> = (0..contenders.len()).filter(|at| systems.contains(&contenders[*at].system)).collect();
        for (own, contender) in contenders.iter().enumerate() {
            if contender.system.is_dbfs() && !peers.is_empty() {
                ratios.push(Ratio { title: format!("{} / {group} peer", contender.title), own, peers: peers.clone() });
            }
        }
    }
    ratios
}

//! Checks each disk and the data directory, and maintains their copies of the record, settings, keys and
//! certificates.
//!
//! Each location has its own thread, so that a disk that hangs does not stop the supervisor. Invariant: nothing is
//! written to a disk whose label is missing.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use cli::output::failure::Failure;
use client::machines::{CertificateRequest, ServerRole};
use common::time::Clock;
use common::tls::{self, Authority, Role};
use tokio::task::JoinHandle;

use super::data_dir::{KEY_FILE, write_key, write_record};
use super::record::{self, Disk, Process, Record};
use super::setup::Machine;
use super::{disks, origin};
use crate::local::provision::write_if_changed;

/// How long the supervisor waits for the threads before it continues with their previous results.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The number of a disk, or `None` for the data directory.
type Location = Option<u16>;

/// The state of one location.
#[derive(Clone, Debug, Default)]
pub(super) struct Inspection {
    /// The label that was looked for. It changes when the disk is replaced.
    pub(super) label: String,
    /// Whether the disk is certainly not there.
    pub(super) is_missing: bool,
    pub(super) problem: Option<String>,
    pub(super) device: u64,
    /// The key and the current certificate of each process, by name.
    pub(super) identities: BTreeMap<String, CertificateRequest>,
}

/// A certificate chain from the supernodes.
pub(super) struct Issued {
    pub(super) public_key: Vec<u8>,
    pub(super) chain_pem: String,
}

#[derive(Default)]
pub(super) struct Inspector {
    threads: BTreeMap<Location, JoinHandle<Inspection>>,
    latest: BTreeMap<Location, Inspection>,
    /// The certificates to install, by the name of their process.
    pub(super) issued: BTreeMap<String, Issued>,
}

impl Inspector {
    /// The latest state of the location of `process`.
    pub(super) fn of(&self, process: &Process) -> Option<&Inspection> {
        self.latest.get(&process.disk)
    }

    /// The latest state of the location with the `data_dir` of `process`.
    pub(super) fn of_state(&self, record: &Record, process: &Process) -> Option<&Inspection> {
        self.latest.get(&record.metadata_disk_of(process).map(|disk| disk.number).or(process.disk))
    }

    /// The labels of both locations of `process`, which are usually the same. `None` if one is missing.
    pub(super) fn labels_of(&self, record: &Record, process: &Process) -> Option<[String; 2]> {
        let locations = [self.of(process)?, self.of_state(record, process)?];
        locations.iter().all(|it| !it.is_missing).then(|| locations.map(|it| it.label.clone()))
    }

    pub(super) async fn inspect_all(&mut self, machine: &Machine, clock: &Clock) {
        for disk in machine.record.disks.iter().cloned().map(Some).chain([None]) {
            let location = disk.as_ref().map(|disk| disk.number);
            self.threads.entry(location).or_insert_with(|| {
                let own = machine.record.processes.iter().filter(|process| process.disk == location);
                let issued: Vec<_> = own.filter_map(|process| self.issued.remove(&process.name)).collect();
                let machine = machine.clone();
                tokio::task::spawn_blocking(move || inspect(&machine, disk.as_ref(), &issued))
            });
        }
        let began = clock.now();
        for (location, mut thread) in std::mem::take(&mut self.threads) {
            let left = if thread.is_finished() { WAIT_MAX } else { WAIT_MAX.saturating_sub(clock.now().since(began)) };
            match clock.timeout(left, &mut thread).await {
                Some(inspection) => drop(self.latest.insert(location, inspection.unwrap_or_default())),
                None => drop(self.threads.insert(location, thread)),
            }
        }
    }
}

fn inspect(machine: &Machine, disk: Option<&Disk>, issued: &[Issued]) -> Inspection {
    let data_dir = machine.data.path();
    let directory = disk.map_or_else(|| data_dir.to_owned(), Disk::directory);
    let label = disk.map(|disk| disk.label.clone()).unwrap_or_default();
    let mut found = Inspection { label, ..Inspection::default() };
    match disk.map_or_else(|| data_dir.join(record::FILE).try_exists(), disks::is_present) {
        Ok(true) => {}
        Ok(false) => return Inspection { is_missing: true, problem: Some(describe_missing(machine, disk)), ..found },
        Err(error) => {
            return Inspection { problem: Some(Failure::local("cannot read", &directory, &error).message), ..found };
        }
    }
    found.device = directory.metadata().map_or(0, |metadata| metadata.dev());
    let location = disk.map(|disk| disk.number);
    let mut result = write_copies(machine, location, &directory);
    for process in machine.record.processes.iter().filter(|process| process.disk == location) {
        let identity = directory.join(&process.name).join("identity");
        match tls::ensure_key(&identity) {
            Ok(public_key) => {
                let chain = issued.iter().find(|issued| issued.public_key == public_key);
                result = result.and(install(machine, process, &identity, chain));
                let certificate = tls::certificate_in(&identity).map(|der| der.to_vec()).unwrap_or_default();
                let request = CertificateRequest { role: process.role, public_key, certificate };
                found.identities.insert(process.name.clone(), request);
            }
            Err(error) => result = Err(error.into()),
        }
    }
    Inspection { problem: result.err().map(|failure| failure.message), ..found }
}

fn describe_missing(machine: &Machine, disk: Option<&Disk>) -> String {
    let Some(disk) = disk else {
        return format!(
            "the data directory {} is lost; restart `dbfs server` with --disk",
            machine.data.path().display()
        );
    };
    match origin::refuse(&disk.path, &disks::examine(&disk.path), Some(&machine.record)) {
        Err(occupied) => format!("{}; {}", occupied.message, occupied.hint),
        Ok(()) => format!(
            "the disk {path} is not mounted or has lost its data; mount it, or mount a new disk there and run \
             `dbfs node disk replace {path}`",
            path = disk.path.display()
        ),
    }
}

fn write_copies(machine: &Machine, location: Location, directory: &Path) -> Result<(), Failure> {
    let record = &machine.record;
    if location.is_none() {
        machine.kept.write(directory)?;
        return write_if_changed(&directory.join("ca.pem"), record.ca_pem.as_bytes(), 0o644);
    }
    write_record(directory, record)?;
    // The machine's key obtains certificates for all its roles, so a disk with only a node must not have it.
    if record.of_role(ServerRole::Supernode).any(|process| process.disk == location) {
        machine.kept.write(directory)?;
        return write_key(directory, &machine.key);
    }
    machine.kept.without_secrets().write(directory)?;
    let key = directory.join(KEY_FILE);
    if key.exists() {
        std::fs::remove_file(&key).map_err(|error| Failure::local("cannot delete", &key, &error))?;
    }
    Ok(())
}

/// Installs the CA and the `issued` certificate. The first machine signs a missing certificate itself while it has the
/// current CA, because no supernode may be running.
fn install(machine: &Machine, process: &Process, identity: &Path, issued: Option<&Issued>) -> Result<(), Failure> {
    let record = &machine.record;
    tls::install_certificate(identity, &record.ca_pem, issued.map(|issued| issued.chain_pem.as_str()))?;
    if tls::certificate_in(identity).is_err()
        && let Ok(authority) = Authority::open(&machine.data.home.ca())
        && authority.certificate_pem() == record.ca_pem
    {
        let role = match process.role {
            ServerRole::Supernode => Role::Supernode,
            ServerRole::Chunkserver => Role::Chunkserver(record.cluster.clone()),
            ServerRole::Gateway => Role::Gateway,
        };
        authority.issue(&role, &machine.settings.hosts(record), identity)?;
    }
    Ok(())
}

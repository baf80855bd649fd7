//! Checks that this machine can run a server with a given configuration: identity, disks, limits, ports and peers.
//! Works both while the server runs and before its first start.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use common::error::chain;
use common::private::is_in_memory;
use common::time::{Clock, WallTime};
use common::tls::{Role, certificate_in, peer_has_role};
use common::units::ByteCount;
use futures::future::join_all;
use proto::error::ErrorCode;
use role::config::{self, Config};
use rustix::fs::{FsWord, statfs, statvfs};
use rustix::process::{Resource, getrlimit};

use super::certificates::{Renewal, check_identity, check_public};
use super::endpoints;
use super::finding::Finding;
use super::ports::{self, Port};

/// How long another server may take to accept a connection.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// The lowest recommended open file limit. Each connection and each segment takes a descriptor.
const DESCRIPTORS_MIN: u64 = 65_536;
/// The number of fsyncs to time. The median is reported.
const SYNCS: usize = 15;
/// An fsync latency above this slows down every upload.
const SYNC_SLOW: Duration = Duration::from_millis(50);
/// Only a disk with a write cache can fsync faster than this, and the cache may not survive a power cut.
const SYNC_SUSPICIOUSLY_FAST: Duration = Duration::from_micros(15);
/// The `statfs(2)` type of overlayfs, whose content is deleted with its container.
const OVERLAY: FsWord = 0x794c_7630;

/// A server directory and the free space reserved on it.
struct ServerDirectory {
    key: &'static str,
    path: PathBuf,
    reserve: ByteCount,
}

pub(super) async fn check(context: &Context, file: &Path) -> Result<Vec<Finding>, Failure> {
    let config = config::load(file, &context.environment, &[])?;
    let mut findings = super::encryption::check_keys(context, &config).await;
    let (mut places, mut peers, now) = (Vec::new(), Vec::new(), context.seams.clock.wall());
    let Config { supernode, chunkserver, gateway, metrics, .. } = config;
    let identities = [&supernode.identity_dir, &chunkserver.identity_dir, &gateway.identity_dir];
    if identities.into_iter().chain([&supernode.data_dir, &chunkserver.data_dir]).all(|it| it.as_os_str().is_empty()) {
        let fix = "set them; for `dbfs server`, check the files PROCESS/config.yaml in its data directory instead";
        findings.push(Finding::problem("the file describes no server: it has no `data_dir` or `identity_dir`", fix));
        return Ok(findings);
    }
    let renewal = Renewal::of_config(file);
    // The ports of each server, and the directory of its Raft group.
    let mut servers = Vec::new();
    let port = |key, address: &String| Port { key, address: address.clone() };
    let is_supernode = !supernode.data_dir.as_os_str().is_empty();
    if is_supernode {
        findings.push(check_config("supernode", supernode.validate()));
        findings.extend(super::sso::check_config(&supernode.sso));
        findings.extend(check_identity(&supernode.identity_dir, renewal, now));
        servers.push((
            vec![port("listen", &supernode.listen), port("metrics.listen", &metrics.listen)],
            supernode.data_dir.clone(),
        ));
        places.push(ServerDirectory {
            key: "data_dir",
            path: supernode.data_dir,
            reserve: supernode.limits.disk_reserve_bytes,
        });
        peers.extend(supernode.join);
    }
    let is_gateway = gateway != gateway::Config::default();
    if is_gateway {
        findings.extend(check_gateway(&gateway, &metrics.listen, renewal, now));
        peers.extend(gateway.supernodes);
    }
    if !chunkserver.data_dir.as_os_str().is_empty() || !(is_supernode || is_gateway) {
        findings.push(check_config("chunkserver", chunkserver.validate()));
        findings.extend(check_identity(&chunkserver.identity_dir, renewal, now));
        let kv = &chunkserver.kv;
        if kv.tls {
            findings.extend(check_public("chunkserver.kv", &kv.certificate_file, &kv.key_file, now));
            findings.extend(endpoints::check_node(&chunkserver, renewal));
        }
        let (control, data) = (&chunkserver.listen.control, &chunkserver.listen.data);
        let own = vec![
            port("listen.control", control),
            port("listen.data", data),
            port("kv.listen", &chunkserver.kv.listen),
            port("metrics.listen", &metrics.listen),
        ];
        servers.push((own, chunkserver.data_dir.join("group")));
        places.push(ServerDirectory {
            key: "data_dir",
            path: chunkserver.data_dir,
            reserve: chunkserver.limits.disk_reserve_bytes,
        });
        let reserve = chunkserver.store.reserve_bytes;
        let disks = chunkserver.store.directories.into_iter();
        places.extend(disks.map(|disk| ServerDirectory { key: "store.directories", path: disk.path, reserve }));
        peers.extend(chunkserver.join.into_iter().chain(chunkserver.supernodes));
    }
    let clock = context.seams.clock.clone();
    let judging = tokio::task::spawn_blocking(move || {
        let mut found: Vec<Finding> = places.iter().map(|place| check_directory(&clock, place)).collect();
        found.extend(find_shared_disks(&places));
        found.extend(servers.iter().flat_map(|(own, group)| ports::check(own, Some(group))));
        found.push(check_open_file_limit());
        found.extend(check_clock());
        found
    });
    findings.extend(judging.await.map_err(|error| Failure::of(ErrorCode::Panic, error.to_string()))?);
    findings.extend(probe_peers(context, &peers).await);
    Ok(findings)
}

fn check_gateway(config: &gateway::Config, metrics: &str, renewal: Renewal, now: WallTime) -> Vec<Finding> {
    let mut findings = vec![check_config("gateway", config.validate())];
    findings.extend(check_identity(&config.identity_dir, renewal, now));
    if certificate_in(&config.identity_dir).is_ok_and(|own| !peer_has_role(Some(&[own]), &Role::Gateway)) {
        let fix = "`dbfs cert issue --gateway` writes a new identity";
        findings.push(Finding::problem("the certificate was not issued for a gateway", fix));
    }
    if config.tls.enabled {
        findings.extend(check_public("gateway.tls", &config.tls.certificate_file, &config.tls.key_file, now));
        findings.extend(endpoints::check_gateway(config, &config::host(), renewal));
    }
    let port = |key, address: &str| Port { key, address: address.to_owned() };
    let own = [port("listen", &config.listen), port("s3.listen", &config.s3.listen), port("metrics.listen", metrics)];
    findings.extend(ports::check(&own, None));
    findings
}

fn check_config(role: &str, valid: Result<(), impl std::error::Error + 'static>) -> Finding {
    match valid {
        Ok(()) => Finding::ok(format!("the configuration of the {role} is valid")),
        Err(error) => Finding::problem(chain(&error), "correct the file; `dbfs config-defaults` explains every key"),
    }
}

/// Checks a directory's write access, file system type, free space and fsync latency.
fn check_directory(clock: &Clock, place: &ServerDirectory) -> Finding {
    let (key, path) = (place.key, place.path.display());
    // The server creates a missing directory, so check the nearest existing ancestor.
    let there = place.path.ancestors().find(|above| above.is_dir()).unwrap_or(Path::new("/"));
    let there = if there.as_os_str().is_empty() { Path::new(".") } else { there };
    let (free, sync) = match (statvfs(there), time_syncs(clock, there)) {
        (Ok(space), Ok(sync)) => (ByteCount::new(space.f_bavail.saturating_mul(space.f_frsize)), sync),
        (Err(error), _) => {
            return Finding::problem(format!("{key} {path}: {error}"), "check the disk, and whether it is mounted");
        }
        (_, Err(error)) => {
            let text = format!("{key} {path} cannot be written to: {error}");
            return Finding::problem(text, "make the server's user the owner of the directory");
        }
    };
    let volatile = match statfs(there) {
        Ok(found) if is_in_memory(found.f_type) => Some("in memory"),
        Ok(found) if found.f_type == OVERLAY => Some("in a container's writable layer"),
        _ => None,
    };
    if let Some(what) = volatile {
        let text = format!("{key} {path} is {what}, so its content is not persistent");
        return Finding::problem(text, "use a directory on a disk");
    }
    if free < place.reserve {
        let text = format!("{key} {path} has {free} left, less than its reserve of {}", place.reserve);
        return Finding::problem(text, "free some space; until then the server stores no new data there");
    }
    if sync > SYNC_SLOW {
        let text = format!("{key} {path} takes {} to make data durable", human::span(sync));
        return Finding::hint(text, "use a faster disk, or find out what else uses it");
    }
    if sync < SYNC_SUSPICIOUSLY_FAST {
        let text = format!("{key} {path} completes an fsync in {sync:.1?}, which is faster than most disks");
        return Finding::hint(text, "make sure that its cache survives a power cut");
    }
    Finding::ok(format!("{key} {path}: {free} left, data is durable after {sync:.1?}"))
}

/// Measures the median fsync latency of a small write in `directory`.
#[allow(clippy::disallowed_methods, reason = "what the file contains does not matter, only the time")]
fn time_syncs(clock: &Clock, directory: &Path) -> io::Result<Duration> {
    let mut file: File = tempfile::tempfile_in(directory)?;
    let mut times = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        file.write_all(&[7; 4096])?;
        let begun = clock.now();
        file.sync_data()?;
        times.push(clock.now().since(begun));
    }
    times.sort();
    Ok(times.get(SYNCS / 2).copied().unwrap_or_default())
}

/// Reports chunk directories that share a file system. They fail together, although each counts as a separate disk.
fn find_shared_disks(places: &[ServerDirectory]) -> Option<Finding> {
    let disks = places.iter().filter(|place| place.key == "store.directories");
    let mut known: Vec<(u64, &Path)> = Vec::new();
    for place in disks {
        let Ok(device) = place.path.metadata().map(|found| found.dev()) else { continue };
        if let Some((_, other)) = known.iter().find(|(one, _)| *one == device) {
            let text = format!("{} and {} are on one file system", other.display(), place.path.display());
            return Some(Finding::hint(text, "configure only one directory per disk"));
        }
        known.push((device, &place.path));
    }
    None
}

fn check_open_file_limit() -> Finding {
    let most = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    let text = format!("a process may open {most} files");
    match most < DESCRIPTORS_MIN {
        true => Finding::hint(text, format!("raise it to {DESCRIPTORS_MIN} with LimitNOFILE= or limits.conf")),
        false => Finding::ok(text),
    }
}

/// Asks systemd whether the clock is synchronised. Returns `None` if that is unknown.
fn check_clock() -> Option<Finding> {
    let asked = Command::new("timedatectl").args(["show", "--property=NTPSynchronized", "--value"]).output().ok()?;
    match asked.stdout.trim_ascii() {
        b"yes" => Some(Finding::ok("the clock is synchronised")),
        b"no" => {
            let text = "the clock is not synchronised: file and log timestamps will differ between machines";
            Some(Finding::hint(text, "run chrony or systemd-timesyncd"))
        }
        _ => None,
    }
}

/// Connects to the peers that this server needs at start-up.
async fn probe_peers(context: &Context, peers: &[String]) -> Vec<Finding> {
    let reached = peers.iter().map(|address| async move {
        let connecting = context.seams.network.connect(address);
        match context.seams.clock.timeout(ANSWER_MAX, connecting).await {
            Some(Ok(_)) => Finding::ok(format!("{address} can be reached")),
            Some(Err(error)) => Finding::hint(
                format!("{address} cannot be reached: {error}"),
                "start the server there, if it should run",
            ),
            None => Finding::problem(format!("{address} does not answer"), "check the address and any firewalls"),
        }
    });
    join_all(reached).await
}

#[cfg(test)]
mod tests {
    use super::super::finding::State;
    use super::*;

    fn place(path: &Path, reserve: ByteCount) -> ServerDirectory {
        ServerDirectory { key: "data_dir", path: path.to_owned(), reserve }
    }

    #[test]
    fn missing_directory_is_checked_without_being_created() {
        let directory = tempfile::tempdir_in(".").unwrap();
        let judged = |reserve| check_directory(&Clock::real(), &place(&directory.path().join("new/data"), reserve));
        assert_ne!(judged(ByteCount::default()).state, State::Problem);
        assert!(judged(ByteCount::new(u64::MAX)).text.contains("less than its reserve"));
        assert!(!directory.path().join("new").exists(), "nothing is left behind");
    }

    #[test]
    fn directory_on_tmpfs_is_reported_as_a_problem() {
        let judged = check_directory(&Clock::real(), &place(Path::new("/dev/shm/dbfs"), ByteCount::default()));
        assert!(judged.state == State::Problem && judged.text.contains("in memory"), "{judged:?}");
    }

    #[test]
    fn directories_that_share_a_file_system_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let disk = |name: &str| {
            std::fs::create_dir(directory.path().join(name)).unwrap();
            ServerDirectory { key: "store.directories", ..place(&directory.path().join(name), ByteCount::default()) }
        };
        assert!(find_shared_disks(&[disk("a")]).is_none());
        assert!(find_shared_disks(&[disk("b"), disk("c")]).unwrap().text.contains("one file system"));
    }
}

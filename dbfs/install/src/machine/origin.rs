//! Decides from the records that a starting server finds whether it is a new machine, or which known one.
//!
//! Invariants:
//! - A machine is new only if nothing that it was given holds data.
//! - Only a disk in service tells a machine who it is. A disk that was removed still has a copy of the record.
//! - A hint advises deleting a disk's data only if that data has been drained.
//!
//! [`disks::examine`](super::disks::examine) reads the disks. Only the supernodes know whether a machine still runs
//! elsewhere, so [`join`](super::join) asks them.

use std::path::{Path, PathBuf};

use cli::output::failure::Failure;
use proto::error::ErrorCode;

use super::record::{DISK_DIRECTORY, Record};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Content {
    /// No data. An empty mount point looks the same.
    Blank,
    /// A disk in service, by its own copy of its machine's record.
    InService(Record),
    /// A disk whose removal has begun, and may not have ended.
    Leaving(Record),
    /// A disk whose data has moved to other disks.
    Removed,
    /// Data without a readable record.
    Unknown,
}

/// Why a path was examined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// The user has named it, or it is the data directory.
    Given,
    /// A record lists it.
    Listed,
    /// No disk was named, and it is where the manual puts disks.
    Nearby,
}

#[derive(Clone, Debug)]
pub(super) struct Finding {
    pub(super) path: PathBuf,
    pub(super) source: Source,
    pub(super) content: Content,
}

impl Finding {
    pub(super) const fn record_in_service(&self) -> Option<&Record> {
        match &self.content {
            Content::InService(record) => Some(record),
            Content::Blank | Content::Leaving(_) | Content::Removed | Content::Unknown => None,
        }
    }
}

/// Returns the machine's newest record, or `None` for a new machine. `own` is the record in the data directory.
pub(super) fn decide(own: Option<&Record>, findings: &[Finding]) -> Result<Option<Record>, Failure> {
    let known = match own {
        Some(own) => check_displaced(own, findings).map(|()| Some(own))?,
        None => identify(findings)?,
    };
    let Some(known) = known else { return Ok(None) };
    let copies = findings.iter().filter_map(Finding::record_in_service);
    let newer = copies.filter(|copy| copy.id == known.id && copy.revision > known.revision);
    Ok(Some(newer.max_by_key(|copy| copy.revision).unwrap_or(known).clone()))
}

/// Fails if the machine has none of its disks, and another machine's disk is in the place of one. That happens after a
/// start on empty mount points.
fn check_displaced(own: &Record, findings: &[Finding]) -> Result<(), Failure> {
    let is_own = |finding: &Finding| match &finding.content {
        Content::InService(record) | Content::Leaving(record) => record.id == own.id,
        Content::Blank | Content::Removed | Content::Unknown => false,
    };
    let is_in_place =
        |it: &&Finding| it.record_in_service().is_some() && own.disks.iter().any(|disk| disk.path == it.path);
    match findings.iter().find(is_in_place) {
        Some(other) if !findings.iter().any(is_own) => refuse(&other.path, &other.content, Some(own)),
        _ => Ok(()),
    }
}

/// The machine to which the given disks belong.
fn identify(findings: &[Finding]) -> Result<Option<&Record>, Failure> {
    let given = || findings.iter().filter(|finding| finding.source == Source::Given);
    let mut copies = given().filter_map(|finding| Some((finding.path.display(), finding.record_in_service()?)));
    if let Some((path, first)) = copies.next() {
        let Some((other_path, other)) = copies.find(|(_, copy)| copy.id != first.id) else { return Ok(Some(first)) };
        let message =
            format!("{path} is a disk of {}, but {other_path} of another machine, {}", first.name, other.name);
        return Err(Failure::of(ErrorCode::Exists, message).hint("name only the disks of one machine"));
    }
    given().try_for_each(|finding| refuse(&finding.path, &finding.content, None))?;
    let has_data =
        |it: &&Finding| it.source == Source::Nearby && !matches!(it.content, Content::Blank | Content::Removed);
    let Some(nearby) = findings.iter().find(has_data) else { return Ok(None) };
    let path = nearby.path.display();
    Err(Failure::of(ErrorCode::Exists, format!("{path} has the data of a machine, but no --disk is given"))
        .hint(format!("start that machine with --disk {path}, or a new one with --disk and an empty directory")))
}

/// Fails unless `content` is blank, and says whose data it is. `own` is the machine that wanted to use `path`.
pub(super) fn refuse(path: &Path, content: &Content, own: Option<&Record>) -> Result<(), Failure> {
    let directory = path.join(DISK_DIRECTORY);
    let path = path.display();
    let keep = "keep that data, which `dbfs salvage` can read; to use the disk anyway, name a new directory on it";
    let is_own = |record: &Record| own.is_some_and(|own| own.id == record.id);
    let (message, hint) = match content {
        Content::Blank => return Ok(()),
        Content::InService(record) if is_own(record) => {
            (format!("{path} has the data of a disk that this machine has replaced"), keep.to_owned())
        }
        Content::InService(record) => {
            let is_foreign = own.is_some_and(|own| !own.ca_pem.is_empty() && own.ca_pem != record.ca_pem);
            let installation = if is_foreign { "another installation" } else { "this or another installation" };
            let message =
                format!("{path} is a disk of the machine {} at {}, of {installation}", record.name, record.address);
            let hint = format!(
                "to run {} here again, stop this server, move its data directory aside, and start it with --disk {path}",
                record.name
            );
            (message, hint)
        }
        Content::Leaving(record) => (
            format!("{path} is a disk that the machine {} has removed, or has begun to remove", record.name),
            format!("to start {}, also name one of its other disks; otherwise {keep}", record.name),
        ),
        Content::Removed => (
            format!("{path} was removed from its machine, after its data had moved to other disks"),
            format!("to use the disk again, delete {}", directory.display()),
        ),
        Content::Unknown => (
            format!("{path} has the data of a machine, but this user cannot read a record there"),
            format!("run the server as the owner of {}, or with --service; otherwise {keep}", directory.display()),
        ),
    };
    Err(Failure::of(ErrorCode::Exists, message).hint(hint))
}

#[cfg(test)]
mod tests;

//! Finds the differences between the two trees of a sync.
//!
//! The comparison runs on one blocking thread and uses the sizes, times and digests from the listing, so an unchanged
//! file costs no request. Only a multipart object must be read to compare its content. Equal sizes and times do not
//! prove equal content, so a file is read unless its fingerprint shows that neither side has changed.
//!
//! Invariant: nothing is reported below an entry that is skipped or unreadable on either side.

use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use common::ids::{Digest, VersionId};
use tokio::runtime::Handle;

use super::aliases::{self, Pairs};
use super::difference::{Difference, Reason};
use super::fingerprints::{Fingerprints, Record};
use super::roots::{Direction, Roots};
use super::scan::{self, RemoteEntry, ScanOptions};
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::progress::{ProgressDisplay, Reading};
use crate::transfer::attributes::{self, SkippedCounts};
use crate::transfer::enclosing::{EnclosingDirectories, is_below};
use crate::transfer::glob::Selection;
use crate::transfer::spool::{Spool, SpoolStorage};
use crate::transfer::walk::{Kind, LeftOut, LocalEntry};
use crate::transfer::{change_time, name_collisions, permissions};
use client::Client;

/// File systems that round timestamps have resolutions from 100 ns (NTFS) to 2 s (FAT).
const ROUNDING_NANOS_MIN: i64 = 100;
const ROUNDING_NANOS_MAX: u64 = 2_000_000_000;
/// The resolutions of NTFS, of network file systems, of exFAT, and of ext3 and FAT.
const RESOLUTIONS_NANOS: [i64; 6] = [100, 1_000, 1_000_000, 10_000_000, 1_000_000_000, 2_000_000_000];
/// The bytes that are hashed between two checks for an interruption.
const HASH_STEP_BYTES: u64 = 8 << 20;

pub(crate) struct Comparison {
    /// Each directory is directly followed by its content.
    pub(crate) differences: Spool<Difference>,
    /// The number of equal files and links.
    pub(crate) unchanged: u64,
    /// The relative paths of the selected files and links in the source.
    pub(super) source_files: Spool<String>,
    /// With `--down --preserve`, the selected remote directories that have a stored time.
    pub(super) timed_directories: Spool<RemoteEntry>,
    pub(super) selection: Arc<Selection>,
    pub(super) has_failures: bool,
    pub(crate) left_out: SkippedCounts,
    /// Has the records of the equal files, and the earlier ones of all others.
    pub(crate) fingerprints: Arc<Fingerprints>,
}

impl Comparison {
    /// Include patterns select only files.
    pub(crate) fn covers_directories(&self) -> bool {
        !self.selection.has_includes()
    }
}

/// How thoroughly to compare.
#[derive(Clone, Copy)]
pub(crate) struct Mode {
    /// Compares files of equal size by content, instead of by their times.
    pub(crate) checksum: bool,
    /// The caller deletes the entries that only the destination has.
    pub(crate) delete: bool,
}

pub(crate) async fn run(
    context: &Context,
    client: &Client,
    roots: &Roots,
    options: &ScanOptions,
    mode: Mode,
) -> Result<Comparison, Failure> {
    let selection = Arc::new(options.filter.load(context)?.select(client, &roots.local, &roots.remote).await?);
    let (pairs, left_out) = scan::run(context, client, roots, &selection, options, mode.delete).await?;
    let pairs = pairs.map(|pair| pair.map(|(local, remote)| Difference::of(local, remote)));
    let hashed = Arc::new(AtomicU64::new(0));
    let comparer = Comparer {
        context: context.clone(),
        client: client.clone(),
        roots: roots.clone(),
        selection,
        preserve: options.preserve,
        checksum: mode.checksum,
        hashed_bytes: Arc::clone(&hashed),
        stores_modes: OnceLock::new(),
    };
    let reading = move || Reading { name: "comparing".into(), done: Some(hashed.load(Ordering::Relaxed)), total: None };
    let _display = ProgressDisplay::start(&context.console, &context.seams.clock, reading);
    tokio::task::spawn_blocking(move || comparer.compare_all(Box::new(pairs), left_out))
        .await
        .map_err(client::Error::of_task)?
}

/// The record that says that the two files of `pair` are equal.
pub(super) fn record_of(pair: &Difference, is_settled: bool) -> Option<Record> {
    let Files { local, remote } = files_of(pair)?;
    Some(Record::new(local, &remote.stable_digest, remote.is_executable).trusted_if(is_settled))
}

struct Files<'a> {
    local: &'a LocalEntry,
    remote: &'a RemoteEntry,
}

fn files_of(pair: &Difference) -> Option<Files<'_>> {
    Some(Files {
        local: pair.local.as_ref().filter(|local| local.kind() == Kind::File)?,
        remote: pair.remote.as_ref().filter(|remote| remote.kind() == Kind::File)?,
    })
}

struct Comparer {
    context: Context,
    client: Client,
    roots: Roots,
    selection: Arc<Selection>,
    preserve: bool,
    checksum: bool,
    hashed_bytes: Arc<AtomicU64>,
    stores_modes: OnceLock<bool>,
}

impl Comparer {
    fn compare_all(&self, mut pairs: Pairs, left_out: SkippedCounts) -> Result<Comparison, Failure> {
        let place = SpoolStorage::from_context(&self.context);
        let is_down = self.roots.direction == Direction::Down;
        if is_down && self.roots.local_entry.is_some() {
            let look_up = |relative: &str| Some(self.roots.local_path(relative).symlink_metadata().ok()?.is_dir());
            pairs = aliases::pair(pairs, &place, look_up)?;
        }
        let fingerprints = Arc::new(Fingerprints::new(&self.context, &self.roots.local));
        let mut records = fingerprints.earlier();
        let mut enclosing = EnclosingDirectories::new(self.preserve && !self.selection.has_includes());
        let mut all = Comparison {
            differences: Spool::new(&place),
            unchanged: 0,
            source_files: Spool::new(&place),
            timed_directories: Spool::new(&place),
            selection: Arc::clone(&self.selection),
            has_failures: false,
            left_out,
            fingerprints: Arc::clone(&fingerprints),
        };
        let mut ignored = None::<String>;
        for pair in pairs {
            let mut pair = pair?;
            if ignored.as_ref().is_some_and(|directory| is_below(pair.relative(), directory)) {
                continue;
            }
            let (source, destination) = pair.kinds(self.roots.direction);
            let is_file = matches!(source, Some(Kind::File | Kind::Link));
            if is_file {
                all.source_files.push(&pair.relative().to_owned())?;
            }
            let earlier = records.take(pair.relative());
            pair.has_new_executable_bit =
                earlier.as_ref().and_then(|earlier| Some(earlier.is_executable != pair.remote.as_ref()?.is_executable));
            let reason = self.compare_and_record(&pair, earlier, &fingerprints);
            if is_down {
                self.follow_directories(&mut enclosing, &mut pair);
            }
            if reason.is_err() || [source, destination].contains(&Some(Kind::Skipped)) {
                records.keep_below(pair.relative());
                ignored = Some(pair.relative().to_owned());
            } else if is_down && self.preserve && source == Some(Kind::Directory) {
                pair.remote
                    .iter()
                    .filter(|stored| stored.has_attributes)
                    .try_for_each(|stored| all.timed_directories.push(stored))?;
            }
            match reason {
                _ if self.context.shutdown.is_triggered() => return Err(Failure::interrupted()),
                Ok(None) => all.unchanged += u64::from(is_file),
                Ok(Some(reason)) => {
                    enclosing
                        .take_deferred(pair.relative())
                        .iter()
                        .try_for_each(|above| all.differences.push(above))?;
                    all.differences.push(&pair.with_reason(reason))?;
                }
                Err(failure) => {
                    all.has_failures = true;
                    all.differences.push(&pair.with_failure(failure))?;
                }
            }
        }
        Ok(all)
    }

    /// Sets the enclosure of `pair`. A directory that only an included file can need is deferred.
    fn follow_directories(&self, enclosing: &mut EnclosingDirectories<Difference>, pair: &mut Difference) {
        pair.enclosure = enclosing.visit(pair.relative());
        let Some(stored) = pair.remote.as_ref().filter(|stored| stored.kind() == Kind::Directory) else { return };
        enclosing.enter(&stored.relative, &stored.permissions, &self.roots.local_path(&stored.relative));
        if self.selection.has_includes() && pair.local.is_none() && !stored.relative.is_empty() {
            enclosing.defer(pair.clone().with_reason(Reason::Missing));
        }
    }

    /// Adds a new record if the files are equal, and otherwise keeps the `earlier` one.
    fn compare_and_record(
        &self,
        pair: &Difference,
        earlier: Option<Record>,
        fingerprints: &Fingerprints,
    ) -> Result<Option<Reason>, Failure> {
        let is_settled = files_of(pair).is_some_and(|Files { local, remote }| {
            earlier.as_ref().is_some_and(|record| record.matches(local, &remote.stable_digest))
                || Handle::current().block_on(fingerprints.settle(&self.roots.local_path(&local.relative), local))
        });
        let reason = self.compare(pair, earlier.as_ref());
        let equal = record_of(pair, is_settled).filter(|_| matches!(reason, Ok(None)));
        equal.or(earlier).iter().for_each(|record| fingerprints.add(record));
        reason
    }

    fn compare(&self, pair: &Difference, earlier: Option<&Record>) -> Result<Option<Reason>, Failure> {
        if let Some(failure) = pair.failure().or_else(|| pair.local.as_ref()?.failure()) {
            return Err(failure);
        }
        // A failure keeps the local entry, and stops all deletions: a local file may be the last copy (P14).
        if pair.is_remote_lost() && self.roots.direction == Direction::Down {
            let failure = Failure::from(client::Error::content_lost(&self.roots.remote_path(pair.relative())?));
            return Err(failure);
        }
        // Include patterns select only files. Directories are created as those files need them.
        let files_only = self.selection.has_includes() && !pair.relative().is_empty();
        let renamed = pair.old_name.as_ref().map(|_| Reason::Name);
        let is_source_left_out = pair.left_out(self.roots.direction).0 != LeftOut::No;
        Ok(match pair.kinds(self.roots.direction) {
            // The destination has content that the source no longer has.
            (_, Some(Kind::File | Kind::Directory | Kind::Link)) if is_source_left_out => Some(Reason::Type),
            (Some(Kind::Skipped), _) => None,
            (Some(Kind::Directory), None | Some(Kind::Directory)) if files_only => renamed,
            (None, Some(Kind::Directory)) if files_only => Some(Reason::Protected),
            (None, Some(Kind::Skipped)) => Some(Reason::Protected),
            (None, _) => Some(Reason::Extra),
            (source, destination) => match pair.local.as_ref().zip(pair.remote.as_ref()) {
                None => self.roots.remote_path(pair.relative()).map(|_| Some(Reason::Missing))?,
                Some(_) if source != destination => Some(Reason::Type),
                Some((_, remote)) if remote.is_lost => Some(Reason::Lost),
                Some((local, remote)) => {
                    // A replaced local file has kept its mode, which only a later change of the remote bit overrides.
                    let keeps_mode = self.roots.direction == Direction::Down
                        && !self.preserve
                        && pair.has_new_executable_bit == Some(false);
                    let mode = !keeps_mode && self.modes_differ(local, remote)? && self.can_set_modes();
                    let time = self.preserved_times_differ(local, remote).then_some(Reason::Time);
                    self.compare_data(local, remote, earlier)?.or(mode.then_some(Reason::Mode)).or(time).or(renamed)
                }
            },
        })
    }

    fn compare_data(
        &self,
        local: &LocalEntry,
        remote: &RemoteEntry,
        earlier: Option<&Record>,
    ) -> Result<Option<Reason>, Failure> {
        let Some(size) = local.size else { return Ok(None) };
        if size != remote.size {
            return Ok(Some(Reason::Size));
        }
        if let Some(time) = local.modified_nanos.filter(|_| !self.checksum && local.kind() == Kind::File) {
            let is_unchanged = match earlier {
                Some(record) => record.matches(local, &remote.stable_digest),
                None => time == remote.modified_nanos && self.has_time_of_last_write(local),
            };
            let may_be_rounded =
                time % ROUNDING_NANOS_MIN == 0 && time.abs_diff(remote.modified_nanos) < ROUNDING_NANOS_MAX;
            // Transferring a multipart object costs no more than reading it, and gives both sides one time.
            if time != remote.modified_nanos && !may_be_rounded && (remote.has_attributes || remote.digest.is_none()) {
                return Ok(Some(Reason::Time));
            }
            if is_unchanged {
                return Ok(None);
            }
        }
        Ok((!self.has_same_content(local, remote)?).then_some(Reason::Content))
    }

    /// Whether `local` is a source whose modification time no program has set. That time then identifies its content.
    /// Some file systems report one time as both, so whole seconds prove nothing.
    fn has_time_of_last_write(&self, local: &LocalEntry) -> bool {
        self.roots.direction == Direction::Up
            && local.changed_nanos == local.modified_nanos
            && local.modified_nanos() % 1_000_000_000 != 0
            && !change_time::is_on_fat(&self.roots.local_path(&local.relative), local)
    }

    /// Whether a directory or link lacks the time of its source, apart from rounding by the local file system.
    fn preserved_times_differ(&self, local: &LocalEntry, remote: &RemoteEntry) -> bool {
        let Some(time) = local.modified_nanos.filter(|_| self.preserve && local.kind() != Kind::File) else {
            return false;
        };
        if !remote.has_attributes {
            return self.roots.direction == Direction::Up;
        }
        let distance = time.abs_diff(remote.modified_nanos);
        distance > 0 && !RESOLUTIONS_NANOS.iter().any(|unit| time % unit == 0 && distance < unit.unsigned_abs())
    }

    /// Whether the destination stores modes. If it does not, every run would find the same differences.
    fn can_set_modes(&self) -> bool {
        self.roots.direction == Direction::Up
            || *self.stores_modes.get_or_init(|| name_collisions::stores_modes(&self.roots.named, &self.roots.local))
    }

    fn modes_differ(&self, local: &LocalEntry, remote: &RemoteEntry) -> Result<bool, Failure> {
        let has_source_mode = self.roots.direction == Direction::Up || remote.mode.is_some();
        Ok(match local.kind() {
            Kind::File | Kind::Directory if self.preserve && has_source_mode => {
                let path = self.roots.local_path(&local.relative);
                let found = attributes::read_permissions(&path, local.mode, local.kind() == Kind::Directory)?;
                let is_up = self.roots.direction == Direction::Up;
                let (source, destination) = self.roots.direction.order(&found, &remote.permissions);
                // A destination without ACLs gets only the narrow mode.
                permissions::differ(source, destination, is_up || permissions::may_set_nt_acl())
                    && (remote.mode != Some(local.mode) || is_up || permissions::has_acls(&path))
            }
            Kind::File => remote.has_attributes && remote.is_executable != (local.mode & 0o100 != 0),
            _ => false,
        })
    }

    fn has_same_content(&self, local: &LocalEntry, remote: &RemoteEntry) -> Result<bool, Failure> {
        let path = self.roots.local_path(&local.relative);
        let hash =
            self.hash(&local.relative, local.kind()).map_err(|error| Failure::local("cannot read", &path, &error))?;
        if let Some(digest) = &remote.digest {
            return Ok(digest == hash.as_bytes());
        }
        let path = self.roots.remote_path(&remote.relative)?;
        let reading = async {
            let entry = self.client.files().stat_version(&path, VersionId::new(remote.version())).await?;
            self.client.has_content(&entry, Digest::new(*hash.as_bytes())).await
        };
        Ok(Handle::current().block_on(self.context.shutdown.guard(reading)).ok_or_else(Failure::interrupted)??)
    }

    fn hash(&self, relative: &str, kind: Kind) -> io::Result<blake3::Hash> {
        let path = self.roots.pin(relative)?;
        if kind == Kind::Link {
            return Ok(blake3::hash(path.read_link()?.as_os_str().as_bytes()));
        }
        let file = path.open_to_read()?;
        let mut hasher = blake3::Hasher::new();
        while !self.context.shutdown.is_triggered() {
            let before = hasher.count();
            let read = hasher.update_reader((&file).take(HASH_STEP_BYTES))?.count() - before;
            self.hashed_bytes.fetch_add(read, Ordering::Relaxed);
            if read < HASH_STEP_BYTES {
                return Ok(hasher.finalize());
            }
        }
        Err(io::ErrorKind::Interrupted.into())
    }
}

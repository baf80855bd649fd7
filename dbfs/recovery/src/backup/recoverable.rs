//! The files that a confirmation recovers, and the data that it deletes.

use std::collections::{BTreeMap, BTreeSet};

use cli::output::console::Console;
use cli::output::failure::Failure;
use common::human::count;
use common::units::ByteCount;
use proto::backup::v1::{ReconcileReply, RecoveredFile};
use proto::error::ErrorCode;
use serde::Serialize;

/// The most names that a preview shows in one list. `--json` lists all.
const NAMES_SHOWN_MAX: usize = 20;

pub(super) const SALVAGE: &str = "stop the servers and run `dbfs salvage DATA_DIR... --to DIR`";

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct File {
    /// `None` if the upload path is unknown.
    pub(super) path: Option<String>,
    pub(super) version: u64,
    size: u64,
}

impl File {
    pub(super) fn name(&self) -> String {
        self.path.clone().unwrap_or_else(|| format!("version {}", self.version))
    }
}

impl From<RecoveredFile> for File {
    fn from(file: RecoveredFile) -> Self {
        let version = if file.multipart_id == 0 { file.version } else { file.multipart_id };
        Self { path: Some(file.path).filter(|path| !path.is_empty()), version, size: file.size }
    }
}

/// The sum of the pages of a reconciliation.
#[derive(Default)]
pub(super) struct Tally {
    /// By version, because each cluster lists its own copy.
    found: BTreeMap<u64, RecoveredFile>,
    pub(super) unreferenced_versions: u64,
    pub(super) unreferenced_bytes: u64,
    pub(super) deleted_versions: u64,
    pub(super) deleted_bytes: u64,
    pub(super) deleted_named: u64,
    pub(super) deleted: Vec<File>,
    /// Describes the disks that have not reported their chunks.
    pub(super) absent: BTreeSet<String>,
    is_unexamined: bool,
}

impl Tally {
    pub(super) fn add(&mut self, page: ReconcileReply) {
        self.unreferenced_versions += page.unreferenced_versions;
        self.unreferenced_bytes = self.unreferenced_bytes.saturating_add(page.unreferenced_bytes);
        self.deleted_versions += page.deleted_versions;
        self.deleted_bytes = self.deleted_bytes.saturating_add(page.deleted_bytes);
        self.deleted_named += page.deleted_named;
        self.deleted.extend(page.deleted.into_iter().map(File::from));
        self.absent.extend(page.absent);
        self.is_unexamined |= !page.examined;
        for file in page.recoverable {
            if self.found.get(&file.version).is_none_or(|known| known.path.is_empty()) {
                self.found.insert(file.version, file);
            }
        }
    }

    /// Why a confirmation would leave out or delete files that can still be recovered.
    pub(super) fn obstacle(&self) -> Option<Failure> {
        if !self.absent.is_empty() {
            let disks = Vec::from_iter(self.absent.iter().map(String::as_str)).join(", ");
            let message = format!("some disks have not reported, and may hold files that this report lacks: {disks}");
            let hint = "start these nodes and mount their disks; if they are destroyed, confirm with --force";
            return Some(Failure::of(ErrorCode::DiskAbsent, message).hint(hint));
        }
        if self.is_unexamined {
            let message = "a cluster has too many chunks that were written after the backup to examine them all";
            return Some(needs_salvage(ErrorCode::FeatureLevel, message));
        }
        let message = format!("the disks have only some of the chunks of {}", count(self.deleted_named, "file"));
        (self.deleted_named > 0).then(|| needs_salvage(ErrorCode::Damaged, &message))
    }

    /// The recoverable files in order of path. The parts of a multipart upload make one file.
    pub(super) fn files(&self) -> Vec<File> {
        let mut files: BTreeMap<u64, File> = BTreeMap::new();
        for file in self.found.values().cloned().map(File::from) {
            let size = file.size;
            files.entry(file.version).and_modify(|whole| whole.size = whole.size.saturating_add(size)).or_insert(file);
        }
        let mut files: Vec<File> = files.into_values().collect();
        files.sort_by(|one, other| one.path.cmp(&other.path));
        files
    }
}

fn needs_salvage(code: ErrorCode, message: &str) -> Failure {
    Failure::of(code, message).hint(format!("{SALVAGE}, then confirm with --force"))
}

pub(super) fn print_names(console: &Console, names: impl ExactSizeIterator<Item = String>) {
    let more = names.len().saturating_sub(NAMES_SHOWN_MAX);
    for name in names.take(NAMES_SHOWN_MAX) {
        console.message(&format!("  {}", console.name(&name)));
    }
    if more > 0 {
        console.message(&format!("  and {more} more; --json lists all"));
    }
}

/// For example `2 files (1.0 MiB)`.
pub(super) fn amount(files: &[File]) -> String {
    let bytes = files.iter().map(|file| file.size).fold(0, u64::saturating_add);
    format!("{} ({})", count(files.len() as u64, "file"), ByteCount::new(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_count_once_and_parts_make_one_file() {
        let file = |path: &str, version, multipart_id| RecoveredFile {
            path: path.to_owned(),
            version,
            size: 10,
            multipart_id,
            superseded: false,
        };
        let mut tally = Tally::default();
        for recoverable in
            [vec![file("", 1, 0), file("/b", 3, 2)], vec![file("/a", 1, 0), file("", 3, 0), file("/b", 4, 2)]]
        {
            tally.add(ReconcileReply { recoverable, ..ReconcileReply::default() });
        }
        let expected =
            [("/a", 1, 10), ("/b", 2, 20)].map(|(path, version, size)| File { path: Some(path.into()), version, size });
        assert_eq!(tally.files(), expected);
    }
}

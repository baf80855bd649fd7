//! Tests of patches, and a names group with a simulated cluster that folds them.

mod blobs;
mod charges;
mod folds;
mod model;
mod saves;
mod slots;
mod trims;
mod week;
mod writes;

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::VersionId;
use consensus::level_of_tables;
use proto::mounts::v1::change::Action;
use proto::mounts::v1::{AppendedBlob, Disposal, Growth, Outcome, Patch, Target};
use proto::names::v1::{KeptContent, PatchRange};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1::Write;
use raft_server::row::{self, NUMBER_MAX};
use rusqlite::Connection;

use super::digest;
use crate::folds::plan::Planner;
use crate::machine::fixture::{ALPHA, TestGroup};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::counter::PATCH_BYTES;
use crate::model::levels;
use crate::model::patches::chain::{self, Position};
use crate::model::patches::fold::{self, Fold};
use crate::model::patches::layers::Layers;
use crate::model::patches::member::Member;
use crate::model::versions::locate::{ContentLocation, Located, Reading};
use crate::model::versions::resolve::{Resolved, resolve};

const LOG: &str = "/ada/log";
const FOLD_AFTER_MILLIS: u64 = 5000;
const HOUR_MILLIS: u64 = 3_600_000;
const CLUSTER: ClusterNumber = ClusterNumber::new(1);

struct Site {
    group: TestGroup,
    /// The content of the cluster's versions.
    stored: BTreeMap<VersionId, Vec<u8>>,
    bytes_max: u64,
    /// The chunk size that the cluster reports with each version.
    chunk_bytes: Option<u64>,
}

fn range(offset: u64, content: &[u8]) -> PatchRange {
    PatchRange { offset, length: content.len() as u64, content: content.to_vec().into() }
}

/// Windows are small, so that most reads need several.
const fn window_at(offset: u64) -> Reading {
    Reading { offset: Some(offset), patch_bytes_max: 70, awaited: None }
}

impl Site {
    fn new(group: TestGroup) -> Self {
        Self { group, stored: BTreeMap::new(), bytes_max: 1 << 30, chunk_bytes: None }
    }

    /// A site whose cluster stores `0123456789` at [`LOG`].
    fn with_log(group: TestGroup) -> Self {
        let mut site = Self::new(group);
        site.upload(LOG, b"0123456789");
        site
    }

    fn upload(&mut self, path: &str, content: &[u8]) {
        let id = self.group.open("ada", path).version();
        assert_eq!(self.publish(id, content.to_vec()), "ok");
    }

    fn publish(&mut self, id: VersionId, content: Vec<u8>) -> String {
        let mut command = self.group.publish_command(id.upload(), content.len() as u64);
        command.items[0].digest = digest(&content);
        command.items[0].kept = self.chunk_bytes.map(|chunk_bytes| KeptContent { chunk_bytes, ..Default::default() });
        self.stored.insert(id, content);
        self.group.run_publish(command)
    }

    /// A patch of the current version, which it continues and discards.
    fn patch(&self, path: &str, ranges: Vec<PatchRange>) -> Patch {
        let entry = self.group.entry(path);
        let replaced = Some(Disposal { discard_version: entry.version, is_open: false });
        let is_marked = level_of_tables(&self.group.tables).unwrap() >= levels::KEPT_SAVES;
        let target = Target {
            if_digest: entry.digest,
            replaced,
            continued_version: if is_marked { entry.version } else { 0 },
            ..self.group.target(path, self.group.inode(path).number)
        };
        let size = ranges.iter().map(|it| it.offset + it.length).fold(entry.size, u64::max);
        Patch { target: Some(target), base_version: entry.version, ranges, size, ..Patch::default() }
    }

    fn appending(&self, path: &str, bytes: &[u8], growth: Growth) -> Patch {
        let target = self.patch(path, Vec::new()).target.map(|it| Target {
            growth: growth.into(),
            replaced: None,
            continued_version: 0,
            ..it
        });
        Patch { target, appended: bytes.to_vec().into(), ..Patch::default() }
    }

    /// Uploads `bytes` as a blob for `path`.
    fn upload_blob(&mut self, user: &str, path: &str, bytes: &[u8]) -> Result<AppendedBlob, String> {
        let write = Some(Write { for_append: true, ..Write::default() });
        let size_hint = Some(bytes.len() as u64);
        let opening = log::OpenUpload { write, size_hint, ..self.group.open_command(user, path) };
        let id = self.group.open_with(opening).map_err(|refusal| refusal.code().to_owned())?.version();
        assert_eq!(self.publish(id, bytes.to_vec()), "ok");
        Ok(AppendedBlob { version: id.get(), digest: digest(bytes) })
    }

    fn appending_blob(&self, path: &str, blob: &AppendedBlob) -> Patch {
        Patch { appended_blob: Some(blob.clone()), ..self.appending(path, b"", Growth::Appended) }
    }

    fn append_blob(&mut self, path: &str, bytes: &[u8]) -> Result<Outcome, String> {
        let blob = self.upload_blob("ada", path, bytes)?;
        self.send(self.appending_blob(path, &blob))
    }

    fn send_as(&mut self, user: &str, patch: Patch) -> Result<Outcome, String> {
        let command = self.group.files_command((user, 1, false), vec![Action::Patch(patch)]);
        self.group.run_files(log::ChangeFiles { patch_bytes_max: self.bytes_max, ..command }).remove(0)
    }

    fn send(&mut self, patch: Patch) -> Result<Outcome, String> {
        self.send_as("ada", patch)
    }

    /// Appends to [`LOG`], and returns the new version.
    fn append(&mut self, bytes: &[u8], growth: Growth) -> u64 {
        self.send(self.appending(LOG, bytes, growth)).unwrap().version
    }

    fn resolve(&self, user: &str, path: &str, version: Option<u64>, reading: Reading) -> Option<Resolved> {
        let caller = self.group.as_caller(user);
        match resolve(&self.group.tables, caller, &path.parse().unwrap(), version.map(VersionId::new), reading) {
            Ok(found) => Some(found),
            refused => {
                assert_ne!(super::code(refused), "ok");
                None
            }
        }
    }

    /// Reads a version as a client would, and checks its digest.
    fn read(&self, path: &str, version: Option<u64>) -> Option<Vec<u8>> {
        let entry = self.resolve("ada", path, version, window_at(0))?.entry;
        let file = entry.file.unwrap();
        let bytes = self.join(file.size_bytes, |at| self.resolve("ada", path, version, window_at(at)).unwrap().content);
        let is_provisional = entry.metadata.iter().any(|it| it.key == proto::metadata::PARTS);
        assert!(is_provisional || digest(&bytes) == file.digest.bytes()[..], "{path} has a wrong digest");
        Some(bytes)
    }

    fn join(&self, size: u64, locate: impl Fn(u64) -> Located) -> Vec<u8> {
        let mut joined = Vec::new();
        while (joined.len() as u64) < size {
            let Located { part, patches, holder, .. } = locate(joined.len() as u64);
            let mut bytes = vec![0; part.map_or(0, |part| part.offset as usize)];
            match holder {
                ContentLocation::Names(inline) => bytes.extend(inline),
                ContentLocation::Clusters(sources) => {
                    let id = sources[0].stored_as;
                    assert_eq!(self.group.count(&format!("outbox WHERE version_id = {}", id.get())), 0);
                    bytes.extend(&self.stored[&id]);
                }
                ContentLocation::Unfolded(_) => panic!("the reader must wait"),
            }
            if let Some(window) = patches {
                bytes.resize(window.end as usize, 0);
                for PatchRange { offset, length, content } in window.ranges {
                    let content = if content.is_empty() { vec![0; length as usize] } else { content.to_vec() };
                    bytes[offset as usize..][..length as usize].copy_from_slice(&content);
                }
            }
            assert!(bytes.len() > joined.len(), "the window is empty");
            joined.extend(&bytes[joined.len()..]);
        }
        joined
    }

    fn folds(&self) -> Vec<Fold> {
        fold::of_cluster(&self.group.tables, CLUSTER).unwrap()
    }

    fn planner(&self, awaited: Option<Position>) -> Planner {
        Planner {
            cluster: CLUSTER,
            running: self.folds().iter().map(|fold| fold.upload.get()).collect(),
            accepting: [CLUSTER].into(),
            awaited: awaited.into_iter().collect(),
            room: None,
            now: self.group.time(),
            fold_after: Duration::from_millis(FOLD_AFTER_MILLIS),
            patch_bytes_max: self.bytes_max,
        }
    }

    /// The cluster asks for work. Returns the number of its folds.
    fn poll(&mut self, planner: Planner) -> usize {
        if let Some(begun) = planner.plan(&self.group.tables).unwrap() {
            let command = log::LeaseFolds { cluster_id: ALPHA.to_vec().into(), running: planner.running, begun };
            self.group.run(Command::LeaseFolds(command)).unwrap();
        }
        self.folds().len()
    }

    fn begin_idle_folds(&mut self) -> usize {
        self.group.now += FOLD_AFTER_MILLIS;
        self.poll(self.planner(None))
    }

    fn finish_fold(&mut self, fold: Fold) -> String {
        let tables = &self.group.tables;
        let layers = Layers::at(tables, fold.position()).unwrap();
        let large = |at| Reading { patch_bytes_max: u32::MAX, ..window_at(at) };
        let bytes = self
            .join(fold.size_bytes, |at| Located::with_patches(tables, &layers, fold.size_bytes, large(at)).unwrap());
        self.publish(fold.upload.version(), bytes)
    }

    fn finish_folds(&mut self) {
        for fold in self.folds() {
            assert_eq!(self.finish_fold(fold), "ok");
        }
        self.group.check_accounts();
    }

    /// Lets an hour pass, and removes everything that is due.
    fn trim(&mut self) {
        self.group.now += HOUR_MILLIS;
        self.group.run(Command::TrimPatches(log::TrimPatches { is_urgent: false })).unwrap();
        self.group.empty_trash_fully();
    }

    /// Empties the trash before any base is due for its trim.
    fn purge_trash(&mut self) {
        self.group.tables.execute("UPDATE trash SET due_millis = 0", []).unwrap();
        self.group.expire(1000);
        self.group.check_accounts();
    }

    fn assert_no_patches(&self) {
        for table in ["patch_chains", "patch_bases", "patches", "patch_blobs", "patched_versions", "folds"] {
            assert_eq!(self.group.count(table), 0, "{table}");
        }
        assert_eq!(PATCH_BYTES.get(&self.group.tables).unwrap(), 0);
    }
}

/// Adds a row to each table of patches, with a value in each column.
pub(crate) fn fill_tables(group: TestGroup) -> TestGroup {
    let mut site = Site::with_log(group);
    for _ in 0..2 {
        site.finish_folds();
        site.append(b"line", Growth::Appended);
        site.poll(Planner { fold_after: Duration::ZERO, ..site.planner(None) });
    }
    site.group
}

pub(crate) fn read_tables(tables: &Connection) -> rusqlite::Result<()> {
    for member in row::all::<Member>(tables, "SELECT * FROM patched_versions", [])? {
        chain::referenced(tables, member.chain)?;
        fold::of_chain(tables, member.chain)?;
        let Layers { patches, .. } =
            Layers::at(tables, Position { sequence: member.sequence - 1, ..member.position() })?;
        crate::model::patches::ranges::Span { last: member.sequence, ..patches }.window(
            tables,
            0..NUMBER_MAX,
            u64::MAX,
        )?;
    }
    PATCH_BYTES.get(tables).map(drop)
}

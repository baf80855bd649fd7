//! Compares patched files, their copies, superseded versions and snapshots with plain byte vectors.

use std::collections::BTreeMap;

use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop, prop_oneof, proptest};
use proto::mounts::v1::{Growth, Patch};
use proto::names::v1::PatchRange;

use super::{Site, range};
use crate::machine::fixture::TestGroup;
use crate::model::versions::locate::Reading;

const PATHS: [&str; 2] = ["/ada/a", "/ada/b"];

#[derive(Clone, Debug)]
enum Step {
    Write {
        offset: usize,
        length: usize,
        is_hole: bool,
        keeps_version: bool,
    },
    Append(usize),
    AppendBlob(usize),
    Truncate(usize),
    Replace {
        is_inline: bool,
    },
    /// Copies one of the earlier versions, if it is still readable.
    Copy(usize),
    /// A client without patches asks for one of the earlier versions.
    Demand(usize),
    BeginFolds,
    FinishFolds,
    Trim,
    Snapshot,
    Restore,
}

fn step() -> impl Strategy<Value = Step> {
    let write = (0..200_usize, 1..90_usize, prop::bool::weighted(0.2), prop::bool::weighted(0.3));
    prop_oneof![
        6 => write.prop_map(|(offset, length, is_hole, keeps_version)| Step::Write { offset, length, is_hole, keeps_version }),
        4 => (1..40_usize).prop_map(Step::Append),
        4 => (1..40_usize).prop_map(Step::AppendBlob),
        2 => prop_oneof![Just(0), 0..250_usize, 0..250_usize].prop_map(Step::Truncate),
        1 => any::<bool>().prop_map(|is_inline| Step::Replace { is_inline }),
        3 => (0..8_usize).prop_map(Step::Copy),
        2 => (0..8_usize).prop_map(Step::Demand),
        6 => prop::sample::select(vec![Step::BeginFolds, Step::FinishFolds, Step::Trim]),
        2 => prop::sample::select(vec![Step::Snapshot, Step::Restore]),
    ]
}

type Files = BTreeMap<&'static str, Vec<u8>>;

struct Model {
    site: Site,
    files: Files,
    snapshot: Option<Files>,
    /// Every version so far, with its path and content.
    versions: BTreeMap<u64, (&'static str, Vec<u8>)>,
}

impl Model {
    fn run(&mut self, path: &'static str, step: &Step, byte: u8) {
        let site = &mut self.site;
        let file = self.files.entry(path).or_default();
        match *step {
            Step::Write { offset, length, is_hole, keeps_version } => {
                file.resize(file.len().max(offset + length), 0);
                file[offset..][..length].fill(if is_hole { 0 } else { byte });
                let written = range(offset as u64, &file[offset..][..length]);
                let content = if is_hole { Default::default() } else { written.content };
                let mut patch = site.patch(path, vec![PatchRange { content, ..written }]);
                patch.target.as_mut().unwrap().replaced.take_if(|_| keeps_version);
                site.send(patch).unwrap();
            }
            Step::Append(length) => {
                let bytes: Vec<u8> = (byte..).take(length).collect();
                site.send(site.appending(path, &bytes, Growth::Appended)).unwrap();
                file.extend(bytes);
            }
            Step::AppendBlob(length) => {
                let bytes: Vec<u8> = (byte..).take(length).collect();
                site.append_blob(path, &bytes).unwrap();
                file.extend(bytes);
            }
            Step::Truncate(size) => {
                file.resize(size, 0);
                let size = size as u64;
                site.send(Patch { truncated_to: Some(size), size, ..site.patch(path, Vec::new()) }).unwrap();
            }
            Step::Replace { is_inline } => {
                *file = (byte..).take(100).collect();
                if is_inline {
                    site.group.put_small("ada", path, file);
                } else {
                    site.upload(path, file);
                }
            }
            Step::Copy(age) => {
                let Some((id, (from, bytes))) = self.versions.iter().nth_back(age) else { return };
                if site.group.copy_file(from, Some(*id), path).is_ok() {
                    file.clone_from(bytes);
                }
            }
            Step::Demand(age) => {
                let Some((id, (from, _))) = self.versions.iter().nth_back(age) else { return };
                let found = site.resolve("ada", from, Some(*id), Reading::default());
                site.poll(site.planner(found.and_then(|found| found.content.unfolded())));
            }
            Step::BeginFolds => {
                site.begin_idle_folds();
            }
            Step::FinishFolds => site.finish_folds(),
            Step::Trim => site.trim(),
            Step::Snapshot => {
                self.delete_snapshots();
                self.site.group.snapshot("saved");
                self.snapshot = Some(self.files.clone());
            }
            Step::Restore => {
                let Some(saved) = self.snapshot.take() else { return };
                site.group.begin_restore("saved", "", "").unwrap();
                site.group.maintain_snapshots();
                self.files = saved;
            }
        }
    }

    fn delete_snapshots(&mut self) {
        let group = &mut self.site.group;
        for snapshot in group.snapshots().snapshots {
            group.delete_snapshot("ada", &snapshot.name).unwrap();
        }
        group.maintain_snapshots();
    }

    fn check(&mut self) {
        let site = &self.site;
        for (path, bytes) in &self.files {
            assert_eq!(site.read(path, None).as_ref(), Some(bytes), "{path}");
            self.versions.insert(site.group.entry(path).version, (path, bytes.clone()));
        }
        for (path, bytes) in self.snapshot.iter().flatten() {
            assert_eq!(site.read(&path.replace("ada", "ada@saved"), None).as_ref(), Some(bytes), "saved {path}");
        }
        self.versions
            .retain(|id, (path, bytes)| site.read(path, Some(*id)).inspect(|read| assert_eq!(read, bytes)).is_some());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn every_version_keeps_its_bytes_and_deletion_frees_everything(
        steps in prop::collection::vec((prop::sample::select(&PATHS[..]), step()), 10..50),
    ) {
        let site = Site::new(TestGroup::new());
        let mut model = Model { site, files: Files::new(), snapshot: None, versions: BTreeMap::new() };
        for path in PATHS {
            model.run(path, &Step::Replace { is_inline: false }, 100);
        }
        for (byte, (path, step)) in (1..).zip(steps) {
            model.run(path, &step, byte);
            model.check();
        }
        model.delete_snapshots();
        let mut site = model.site;
        for path in PATHS {
            site.group.delete("ada", path, false);
        }
        site.purge_trash();
        site.assert_no_patches();
        assert_eq!((site.group.count("versions"), site.group.count("outbox")), (0, site.stored.len() as i64));
    }
}

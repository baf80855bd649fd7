//! Mixes writers, rights, streams, holes, open files, losses and silent nodes on small disks, and checks every removal
//! of content against the rule in `docs/space.md`. The model keeps its own record of rights, open files and losses.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::VersionId;
use common::random::Random;
use proto::buckets::v1::{ChangeSnapshotRequest, change_snapshot_request};
use proto::loss::v1::Cause;
use proto::objects::v1::VersioningState;

use super::disks::{Disks, Hearing, MIB};
use super::*;
use crate::machine::fixture::only;
use crate::model::names::tree::{self, PathLookup};
use crate::model::trash::trash_item;

const STEPS: u32 = 300;
const QUOTA_BYTES: u64 = 120 * MIB;
/// `ada` has a quota, `open` has none, and `kept` has versioning.
const DIRECTORIES: [&str; 6] = ["/ada/in", "/ada/in", "/ada/out", "/open/in", "/open/out", "/kept/in"];

/// A login, and the paths below which it may write and delete.
struct Login {
    name: String,
    writes: &'static str,
    deletes: Option<&'static str>,
}

/// A file in the trash.
#[derive(Debug)]
struct Trashed {
    path: String,
    due_millis: u64,
    size_bytes: u64,
}

/// The write of one step.
#[derive(Debug)]
struct Write {
    path: String,
    size_bytes: u64,
    deletes: Option<&'static str>,
    /// Whether the disks were short of room for it, going by the stored bytes.
    lacks_room: bool,
    /// The usage of its bucket, with the new file and without any purge.
    used_bytes: u64,
}

struct World {
    group: TestGroup,
    disks: Disks,
    random: Random,
    logins: Vec<Login>,
    /// The versions that are open on the mount, by the time of their removal.
    open: BTreeMap<i64, VersionId>,
    /// The lost current file.
    lost: Option<(String, VersionId)>,
    in_snapshot: BTreeSet<VersionId>,
    /// How often each kind of event has occurred.
    seen: BTreeMap<&'static str, u32>,
}

fn is_below(path: &str, top: &str) -> bool {
    path.starts_with(&format!("{top}/"))
}

fn bucket_of(path: &str) -> &str {
    path.split('/').nth(1).unwrap()
}

impl World {
    fn new(seed: u64) -> Self {
        let mut group = with_quota(QUOTA_BYTES);
        assert_eq!(group.create_configured("open", Default::default()), "ok");
        assert_eq!(group.create_configured("kept", only!(versioning: VersioningState::Enabled)), "ok");
        group.grant("ada", "/open/in", "bob", WRITE_AND_DELETE);
        let mut logins = vec![
            Login { name: "ada".into(), writes: "", deletes: Some("") },
            Login { name: "bob".into(), writes: "/open/in", deletes: Some("/open/in") },
            Login { name: group.upload_link("/ada/in"), writes: "/ada/in", deletes: None },
        ];
        for (path, rights) in [("", Rights::ALL), ("", Rights::WRITE), ("/ada/in", Rights::ALL)] {
            let name = group.create_key("ada", if path.is_empty() { "/" } else { path }, rights).unwrap();
            logins.push(Login { name, writes: path, deletes: rights.contains(Rights::DELETE).then_some(path) });
        }
        Self {
            group,
            disks: Disks::new(),
            random: Random::seeded(seed),
            logins,
            open: BTreeMap::new(),
            lost: None,
            in_snapshot: BTreeSet::new(),
            seen: BTreeMap::new(),
        }
    }

    fn pick<'a, T>(&self, from: &'a [T]) -> &'a T {
        &from[self.random.below(from.len() as u64) as usize]
    }

    fn path(&self) -> String {
        format!("{}/{}", self.pick(&DIRECTORIES), self.random.below(2))
    }

    fn current(&self, path: &str) -> Option<VersionId> {
        let bucket = self.group.bucket(bucket_of(path));
        match tree::lookup(&self.group.tables, &bucket, &path.parse().unwrap()).unwrap() {
            PathLookup::File { version, .. } => Some(version),
            _ => None,
        }
    }

    fn used_bytes(&self, path: &str) -> u64 {
        let bucket = self.group.bucket(bucket_of(path));
        bucket::details(&self.group.tables, bucket.id).unwrap().unwrap().used_bytes
    }

    fn versions(&self, query: &str) -> BTreeSet<VersionId> {
        row::all(&self.group.tables, query, []).unwrap().into_iter().collect()
    }

    fn trash(&self) -> BTreeMap<VersionId, Trashed> {
        let items = trash_item::items_of_all(&self.group.tables, row::NUMBER_MAX, u32::MAX).unwrap();
        let describe = |item: trash_item::Item| {
            let id = item.content().unwrap().version().unwrap();
            let size_bytes = version::referenced(&self.group.tables, id).unwrap().size_bytes;
            (id, Trashed { path: item.path, due_millis: item.due.as_millis(), size_bytes })
        };
        items.into_iter().map(describe).collect()
    }

    fn count(&mut self, event: &'static str) {
        *self.seen.entry(event).or_default() += 1;
    }

    /// Uploads a file, a stream or a sparse file.
    fn upload(&mut self, path: String) -> Write {
        let allowed = Vec::from_iter(self.logins.iter().filter(|login| is_below(&path, login.writes)));
        let Login { name, deletes, .. } = self.pick(&allowed);
        let (name, deletes) = (name.clone(), *deletes);
        let size_bytes = (1 + self.random.below(if bucket_of(&path) == "kept" { 2 } else { 30 })) * MIB;
        let (is_stream, is_sparse) = (self.random.below(3) == 0, self.random.below(4) == 0);
        let stored_bytes = if is_sparse { size_bytes / 100 } else { size_bytes };
        let room = self.disks.true_room();
        let lacks_room = room.now < room.capacity / 4 + 2 * stored_bytes;
        let write = Write { used_bytes: self.used_bytes(&path) + size_bytes, path, size_bytes, deletes, lacks_room };
        let opening = self.group.open_command(&name, &write.path);
        let opening = log::OpenUpload { size_hint: (!is_stream).then_some(size_bytes), ..opening };
        let Ok(upload) = self.group.open_with(opening) else { return self.check_refusal(write) };
        let is_refused = room.now <= stored_bytes;
        if !is_refused {
            self.disks.stored.insert(upload.version(), stored_bytes);
        }
        let report = UploadReport { stored_bytes: if is_refused { 0 } else { stored_bytes }, is_refused };
        let reported = vec![Reported { upload, report, origin: None }];
        let reserved = if is_stream { 128 * MIB } else { 0 };
        self.disks.report(&mut self.group, reserved, |debts| debts.record_uploads(reported).unwrap());
        if is_refused {
            self.count("full disks");
            self.group.abort(&name, upload).unwrap();
        } else if self.group.publish(upload, size_bytes) != "ok" {
            return self.check_refusal(write);
        }
        write
    }

    /// A quota may refuse only a write for which its writer's part of the trash is too small.
    fn check_refusal(&mut self, write: Write) -> Write {
        self.count("quota");
        let trash = self.trash();
        let purgeable = trash.iter().filter(|(id, item)| self.may_purge(&write, **id, item));
        let purgeable_bytes: u64 = purgeable.map(|(_, item)| item.size_bytes).sum();
        let fits = self.used_bytes(&write.path) + write.size_bytes <= QUOTA_BYTES + purgeable_bytes;
        assert!(!fits || self.lost.is_some(), "{write:?} is refused beside {trash:?}");
        write
    }

    fn may_purge(&self, write: &Write, id: VersionId, item: &Trashed) -> bool {
        bucket_of(&item.path) == bucket_of(&write.path)
            && write.deletes.is_some_and(|top| is_below(&item.path, top))
            && !self.open.values().any(|open| *open == id)
    }

    /// Runs one random operation, and returns it if it is a write.
    fn act(&mut self) -> Option<Write> {
        let path = self.path();
        let current = self.current(&path);
        if self.lost.as_ref().is_some_and(|(lost, _)| *lost == path) {
            return None;
        }
        match (self.random.below(40), current) {
            (0..4, Some(_)) => assert_eq!(self.group.delete("ada", &path, false), "ok"),
            (4..7, Some(id)) => {
                let time = self.group.now.cast_signed();
                self.group.remove_open(&path, time);
                self.open.insert(time, id);
            }
            (7..10, _) => self.group.report_closed(Vec::from_iter(self.open.pop_first().map(|(time, _)| time))),
            (10..13, _) => {
                use Hearing::{Everything, SilentCluster, SilentNode};
                self.disks.hearing = *self.pick(&[Everything, Everything, SilentNode, SilentCluster]);
            }
            (13..15, Some(id)) => match self.lost.take() {
                Some((_, lost)) => self.group.find(lost.get(), Cause::Unspecified),
                None => {
                    self.group.find(id.get(), Cause::Damaged);
                    self.lost = Some((path, id));
                }
            },
            (15, _) => drop(self.group.expire(100)),
            _ => return Some(self.upload(path)),
        }
        None
    }

    fn step(&mut self) {
        const NAMED: &str = "SELECT version_id FROM files UNION SELECT version_id FROM history WHERE NOT marker";
        self.group.now += 200;
        self.group.report_closed(Vec::new());
        self.disks.rest(&self.group);
        let (named, mut before) = (self.versions(NAMED), self.trash());
        let sizes = BTreeMap::from_iter(
            named.iter().map(|id| (*id, version::referenced(&self.group.tables, *id).unwrap().size_bytes)),
        );
        let write = self.act();
        let (still_named, after) = (self.versions(NAMED), self.trash());
        for id in named.iter().filter(|id| !still_named.contains(id) && !after.contains_key(id)) {
            let write = write.as_ref().expect("only a write purges the file that it replaces");
            assert_ne!(bucket_of(&write.path), "kept", "a save has left the history");
            before.insert(*id, Trashed { path: write.path.clone(), due_millis: u64::MAX, size_bytes: sizes[id] });
        }
        assert!(after.values().all(|item| bucket_of(&item.path) != "kept"), "a save is in the trash");
        assert!(self.versions("SELECT version_id FROM versions").is_superset(&self.in_snapshot));
        before.retain(|id, _| !after.contains_key(id));
        self.check_removals(&before, write.as_ref());
    }

    fn check_removals(&mut self, removed: &BTreeMap<VersionId, Trashed>, write: Option<&Write>) {
        for (id, item) in removed {
            let is_held = self.lost.as_ref().is_some_and(|(path, _)| *path == item.path);
            assert!(!is_held, "{item:?} is the earlier content of a lost file");
            if item.due_millis <= self.group.now {
                self.count("period");
                continue;
            }
            let write = write.unwrap_or_else(|| panic!("{item:?} is purged without a write"));
            assert!(self.may_purge(write, *id, item), "{write:?} must not purge {item:?}");
            let for_disks = write.lacks_room && self.disks.hearing == Hearing::Everything;
            let freed: u64 = removed.values().map(|item| item.size_bytes).sum();
            let largest = removed.values().map(|item| item.size_bytes).max().unwrap();
            let for_quota = bucket_of(&write.path) == "ada" && write.used_bytes + largest > QUOTA_BYTES + freed;
            assert!(for_disks || for_quota, "{write:?} does not need {item:?}");
            self.count(if for_quota { "purge for the quota" } else { "purge for the disks" });
        }
    }

    fn take_snapshot(&mut self) {
        let action = Some(change_snapshot_request::Action::Create(Default::default()));
        let request = Some(ChangeSnapshotRequest { bucket: "open".into(), name: "s".into(), action });
        let caller = Some(self.group.caller("ada"));
        self.group.run(Command::ChangeSnapshot(log::ChangeSnapshot { caller, request, ..Default::default() })).unwrap();
        self.in_snapshot = self.versions(
            "SELECT version_id FROM files JOIN versions USING (version_id) JOIN buckets b USING (bucket_id)
             WHERE b.name = 'open'",
        );
    }
}

#[test]
fn content_is_removed_only_by_its_period_or_for_a_write_that_needs_and_may_purge_it() {
    let (first, mut seen) = (dbfs_tests::seed(1), BTreeMap::new());
    for seed in (0..8).map(|number| first.wrapping_add(number)) {
        println!("seed {seed}");
        let mut world = World { seen, ..World::new(seed) };
        for step in 0..STEPS {
            if step == STEPS * 2 / 3 {
                world.take_snapshot();
            }
            world.step();
        }
        world.group.check_accounts();
        seen = world.seen;
    }
    let events = ["full disks", "period", "purge for the disks", "purge for the quota", "quota"];
    assert_eq!(Vec::from_iter(seen.keys().copied()), events, "{seen:?}");
}

//! Random calls, compared with a file system in memory. In some runs, another client interferes while the mount is
//! responsive, paused, cut off or killed.

use std::collections::BTreeMap;

use common::random::Random;
use common::units::ByteCount;
use mount::{AttributeChange, Errno, Kind, Time};

use super::driver::{APPEND, OpenFile, READ, REPLACE, UPDATE};
use super::holder::{Condition, Holder, Window};
use super::{Mode, User, assert_same, random_bytes};
use crate::old_reader::OldReader;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const OPEN_FILES_MAX: usize = 4;
/// Offsets and lengths lie below one of these, so that files cross the limits of each way to store them.
const SCALES: [u64; 8] = [10, 10, 1000, 1000, 20_000, 20_000, 60_000, 60_000];
const FAR_OFFSET: usize = 1 << 20;
const STEPS_PER_MOUNT: usize = 180;
const STEPS_PER_INTERFERENCE: usize = 25;
/// The steps whose changes may still be delayed when another client interferes.
const UNSYNCED_STEPS: usize = 5;

struct Inode {
    kind: Kind,
    number: u64,
    mode: u32,
    content: Vec<u8>,
    xattrs: BTreeMap<String, Vec<u8>>,
    /// The modification time, if it was set after the last change.
    modified: Option<i64>,
}

struct Run<'a> {
    user: &'a User,
    random: Random,
    inodes: Vec<Inode>,
    /// Indices of `inodes`, by path.
    paths: BTreeMap<String, usize>,
    /// Each with the index of its inode, and whether it may write.
    open: Vec<(OpenFile, usize, bool)>,
    driver: Holder,
    old_reader: OldReader,
    has_spilled: bool,
}

fn mount(user: &User, mode: Mode) -> Holder {
    user.holder(mode, |options| {
        (options.memory_bytes_max, options.staging_bytes_max) = (ByteCount::new(16 << 10), ByteCount::mib(4));
    })
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

fn is_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
}

impl<'a> Run<'a> {
    fn new(user: &'a User, mode: Mode) -> Self {
        Self {
            user,
            random: Random::seeded(dbfs_tests::seed(1)),
            inodes: Vec::new(),
            paths: BTreeMap::new(),
            open: Vec::new(),
            driver: mount(user, mode),
            old_reader: OldReader::new(user.tenant.installation()),
            has_spilled: false,
        }
    }

    fn pick<T>(&self, choices: impl IntoIterator<Item = T>) -> Option<T> {
        let mut choices: Vec<T> = choices.into_iter().collect();
        (!choices.is_empty()).then(|| choices.swap_remove(self.random.below(choices.len() as u64) as usize))
    }

    fn size(&self) -> usize {
        self.random.below(self.pick(SCALES).unwrap()) as usize
    }

    fn offset(&self) -> usize {
        self.size() + if self.random.below(25) == 0 { FAR_OFFSET } else { 0 }
    }

    fn kind(&self, path: &str) -> Option<Kind> {
        self.paths.get(path).map(|index| self.inodes[*index].kind)
    }

    fn inode(&mut self, path: &str) -> &mut Inode {
        &mut self.inodes[self.paths[path]]
    }

    /// A path, used or not, in a directory that exists.
    fn any_path(&self) -> String {
        let directories = self.paths.keys().filter(|it| self.kind(it) == Some(Kind::Directory) && it.len() < 4);
        let directory = self.pick(directories.map(|it| format!("{it}/")).chain([String::new()])).unwrap();
        directory + self.pick(NAMES).unwrap()
    }

    fn step(&mut self) {
        let (path, existing) = (self.any_path(), self.pick(self.paths.keys().cloned()));
        let (action, handle) = (self.random.below(49), self.pick(0..self.open.len()));
        println!("action {action}: {path}, {existing:?}, inode {:?}", handle.map(|it| self.open[it].1));
        match (action, existing, handle) {
            (0..9, _, Some(handle)) => self.write(handle),
            (9..11, _, Some(handle)) => self.read(handle),
            (11, _, Some(handle)) => self.open[handle].0.fsync().unwrap(),
            (12..17, _, Some(handle)) => self.open.swap_remove(handle).0.close().unwrap(),
            (17..22, Some(from), _) => self.rename(&from, &path),
            (22..25, Some(existing), _) => self.remove(&existing),
            (25..29, Some(existing), _) => self.change_attributes(&existing),
            (29, Some(existing), _) => self.check_path(&existing),
            (30..32, ..) => self.make_directory_or_link(&path),
            (32, ..) => self.driver.drop_caches(),
            (33, ..) => self.driver.sync().unwrap(),
            (34..37, Some(from), _) => self.link(&from, &path),
            (37..39, _, Some(handle)) => self.punch_hole(handle),
            (39..42, _, Some(handle)) => {
                self.write(handle);
                self.open[handle].0.fsync().unwrap();
            }
            (42, ..) => self.fold(),
            _ => self.open(&path),
        }
        self.has_spilled |= self.driver.filesystem.statistics().staging_bytes > 0;
    }

    fn touch_parent(&mut self, path: &str) {
        if !parent(path).is_empty() {
            self.inode(parent(path)).modified = None;
        }
    }

    fn add(&mut self, path: &str, kind: Kind, mode: u32, content: Vec<u8>) {
        println!("{path} is inode {}", self.inodes.len());
        let number = self.driver.stat(path).unwrap().number;
        assert!(self.inodes.iter().all(|inode| inode.number != number));
        self.paths.insert(path.to_owned(), self.inodes.len());
        self.inodes.push(Inode { kind, number, mode, content, xattrs: BTreeMap::new(), modified: None });
        self.touch_parent(path);
    }

    fn open(&mut self, path: &str) {
        if self.kind(path).is_some_and(|kind| kind != Kind::File) || self.open.len() == OPEN_FILES_MAX {
            return;
        }
        let mode = self.pick([READ, UPDATE, UPDATE, APPEND, REPLACE]).unwrap();
        println!("{mode:?}");
        let file = self.driver.create(path, mode).unwrap();
        if self.kind(path).is_none() {
            self.add(path, Kind::File, 0o644, Vec::new());
        } else if mode.truncates {
            self.truncate(self.paths[path], 0);
        }
        self.open.push((file, self.paths[path], mode.writes));
    }

    fn truncate(&mut self, index: usize, size: usize) {
        let Inode { content, modified, .. } = &mut self.inodes[index];
        content.truncate(size);
        content.append(&mut vec![0; size - content.len()]);
        *modified = None;
    }

    fn write(&mut self, handle: usize) {
        let (file, index, true) = &self.open[handle] else { return };
        let (index, size) = (*index, self.inodes[*index].content.len());
        let offset = if self.random.below(3) == 0 { size } else { self.offset() };
        if self.random.below(5) == 0 {
            println!("truncate to {offset}");
            file.set_attributes(AttributeChange { size: Some(offset as u64), ..AttributeChange::default() }).unwrap();
            return self.truncate(index, offset);
        }
        let bytes = random_bytes(self.size() + 1, self.random.number());
        println!("write {} at {offset}", bytes.len());
        if offset == size { file.append(&bytes) } else { file.write_at(offset, &bytes) }.unwrap();
        self.truncate(index, size.max(offset + bytes.len()));
        self.inodes[index].content[offset..][..bytes.len()].copy_from_slice(&bytes);
    }

    fn punch_hole(&mut self, handle: usize) {
        let (file, index, true) = &self.open[handle] else { return };
        let size = self.inodes[*index].content.len();
        if size == 0 {
            return;
        }
        let offset = self.offset() % size;
        let length = self.offset() + 1;
        println!("punch {length} at {offset}");
        file.punch_hole(offset, length).unwrap();
        self.inodes[*index].content[offset..size.min(offset + length)].fill(0);
        self.inodes[*index].modified = None;
    }

    fn fold(&self) {
        self.driver.sync().unwrap();
        for path in self.user.paths().iter().filter(|path| self.kind(path) == Some(Kind::File)) {
            self.old_reader.fold(self.user.path(path).as_str());
        }
    }

    fn link(&mut self, from: &str, to: &str) {
        // The kernel refuses these by itself.
        if self.kind(from) == Some(Kind::Directory) || self.kind(to).is_some() {
            return;
        }
        self.driver.link(from, to).unwrap();
        self.paths.insert(to.to_owned(), self.paths[from]);
        self.touch_parent(to);
    }

    fn count_links(&self, index: usize) -> u32 {
        self.paths.values().filter(|other| **other == index).count() as u32
    }

    fn read(&self, handle: usize) {
        let (file, index, _) = &self.open[handle];
        assert_same(&file.read_all().unwrap(), &self.inodes[*index].content, "the open file");
        assert_eq!(file.stat().unwrap().links, self.count_links(*index));
    }

    fn make_directory_or_link(&mut self, path: &str) {
        let (kind, mode, content, outcome) = match self.random.below(3) {
            0 => (Kind::Symlink, 0o777, b"../target".to_vec(), self.driver.symlink(b"../target", path)),
            _ => (Kind::Directory, 0o755, Vec::new(), self.driver.make_directory(path)),
        };
        assert_eq!(outcome.err(), self.kind(path).map(|_| Errno::EXIST));
        if outcome.is_ok() {
            self.add(path, kind, mode, content);
        }
    }

    fn has_children(&self, path: &str) -> bool {
        self.paths.keys().any(|other| is_below(other, path))
    }

    fn remove(&mut self, path: &str) {
        if self.has_children(path) {
            return assert_eq!(self.driver.remove(path), Err(Errno::NOTEMPTY));
        }
        self.driver.remove(path).unwrap();
        self.paths.remove(path);
        self.touch_parent(path);
        assert_eq!(self.driver.stat(path), Err(Errno::NOENT));
    }

    fn rename(&mut self, from: &str, to: &str) {
        let is_directory = |path| self.kind(path).map(|kind| kind == Kind::Directory);
        // The kernel handles these by itself.
        let mixes_kinds = is_directory(to).is_some_and(|it| Some(it) != is_directory(from));
        if mixes_kinds || self.paths.get(from) == self.paths.get(to) || is_below(to, from) || is_below(from, to) {
            return;
        }
        if self.has_children(to) {
            return assert_eq!(self.driver.rename(from, to), Err(Errno::NOTEMPTY));
        }
        self.driver.rename(from, to).unwrap();
        let moved: Vec<_> = self.paths.extract_if(.., |path, _| path == from || is_below(path, from)).collect();
        self.paths.extend(moved.into_iter().map(|(path, index)| (path.replacen(from, to, 1), index)));
        [from, to].into_iter().for_each(|path| self.touch_parent(path));
    }

    fn change_attributes(&mut self, path: &str) {
        let (number, mut change) = (self.random.number(), AttributeChange::default());
        println!("change {}", number % 4);
        match (number % 4, self.kind(path).unwrap()) {
            (0, Kind::File) => {
                let size = self.offset();
                change.size = Some(size as u64);
                self.truncate(self.paths[path], size);
            }
            (1, Kind::File | Kind::Directory) => {
                self.inode(path).mode = (number >> 8) as u32 & 0o777;
                change.mode = Some(self.inode(path).mode);
            }
            (2, Kind::File | Kind::Directory) => return self.change_xattr(path),
            _ => {
                self.inode(path).modified = Some(number.cast_signed() >> 2);
                change.modified = self.inode(path).modified.map(Time::At);
            }
        }
        self.driver.set_attributes(path, change).unwrap();
    }

    fn change_xattr(&mut self, path: &str) {
        let name = self.pick(["user.color", "user.Other"]).unwrap();
        let value = self.pick([Some(&b"red"[..]), Some(b"\0\xff"), Some(b""), None]).unwrap();
        let outcome = self.driver.set_xattr(path, name, value);
        let xattrs = &mut self.inode(path).xattrs;
        let old =
            if let Some(value) = value { xattrs.insert(name.to_owned(), value.to_vec()) } else { xattrs.remove(name) };
        assert_eq!(outcome.err(), (value.is_none() && old.is_none()).then_some(Errno::NODATA));
    }

    fn check_listing(&self, directory: &str) {
        let children = self.paths.keys().filter(|path| parent(path) == directory);
        let names: Vec<_> = children.map(|path| path.rsplit('/').next().unwrap()).collect();
        assert_eq!(self.driver.list(directory).unwrap(), names, "{directory}");
    }

    fn check_path(&self, path: &str) {
        let (inode, found) = (&self.inodes[self.paths[path]], self.driver.stat(path).unwrap());
        assert_eq!((found.kind, found.number, found.mode), (inode.kind, inode.number, inode.mode), "{path}");
        assert_eq!(found.links, self.count_links(self.paths[path]), "{path}");
        match inode.modified {
            Some(modified) => assert_eq!(found.modified, modified, "{path}"),
            None => {
                assert!((0..3600).contains(&((found.changed - found.modified) / 1_000_000_000)), "{path}: {found:?}")
            }
        }
        let names = self.driver.xattr_names(path).unwrap();
        let xattrs = names.into_iter().map(|name| (name.clone(), self.driver.xattr(path, &name).unwrap()));
        assert_eq!(xattrs.collect::<BTreeMap<_, _>>(), inode.xattrs, "{path}");
        match inode.kind {
            Kind::Directory => return self.check_listing(path),
            Kind::Symlink => assert_eq!(self.driver.read_link(path).unwrap(), inode.content),
            _ => assert_same(&self.driver.read(path).unwrap(), &inode.content, path),
        }
        assert_eq!(found.size, inode.content.len() as u64, "{path}");
    }

    fn check_all(&self) {
        self.check_listing("");
        self.paths.keys().for_each(|path| self.check_path(path));
    }

    fn check_stored_paths(&self, paths: &[String]) {
        assert_eq!(paths, self.paths.keys().cloned().collect::<Vec<_>>());
    }

    /// Another client lists the bucket and adds a file. A mount that loses its delegation must still store its queue.
    fn interfere(&mut self) {
        self.driver.wait_for_delegation();
        (0..STEPS_PER_INTERFERENCE).for_each(|_| self.step());
        self.driver.wait_for_delegation();
        let window = Window::begin();
        self.driver.sync().unwrap();
        (0..UNSYNCED_STEPS).for_each(|_| self.step());
        if self.driver.next_condition() == Condition::Killed {
            self.open.drain(..).for_each(|(file, ..)| file.close().unwrap());
            self.driver.sync().unwrap();
        }
        self.driver.enter_next_condition();
        let name = format!("foreign-{}", self.inodes.len());
        if self.driver.mode() == Mode::Exclusive {
            assert_eq!(self.user.try_upload(&name, b"new").unwrap_err().error_code(), client::ErrorCode::Leased);
        } else {
            if let Some(paths) = window.observe(|| self.user.paths()) {
                self.check_stored_paths(&paths);
            }
            self.user.upload(&name, b"new");
            self.add(&name, Kind::File, 0o644, b"new".to_vec());
        }
        self.check_all();
    }

    fn check_stored(&self) {
        self.check_stored_paths(&self.user.paths());
        for (path, index) in self.paths.iter().filter(|(path, _)| self.kind(path) != Some(Kind::Directory)) {
            self.user.assert_stored(path, &self.inodes[*index].content);
        }
    }

    fn remount(&mut self) {
        println!("remount");
        (0..self.open.len()).for_each(|handle| self.read(handle));
        self.open.drain(..).for_each(|(file, ..)| file.close().unwrap());
        self.check_all();
        assert_eq!(self.driver.close(), mount::Report::default());
        let statistics = self.driver.filesystem.statistics();
        assert_eq!((statistics.memory_bytes, statistics.staging_bytes, statistics.conflicts), (0, 0, 0));
        self.driver.replace();
        self.check_all();
    }
}

fn run(name: &str, mode: Mode, mounts: usize) {
    let user = User::new(name);
    let mut run = Run::new(&user, mode);
    for _ in 0..mounts {
        (0..STEPS_PER_MOUNT).for_each(|_| run.step());
        run.remount();
    }
    assert!(run.has_spilled);
    run.check_stored();
}

fn run_with_interference(name: &str, mode: Mode, rounds_min: usize) {
    let user = User::with_short_trust(name);
    let mut run = Run::new(&user, mode);
    (0..rounds_min).for_each(|_| run.interfere());
    while !run.driver.has_met_everything() {
        run.interfere();
    }
    run.remount();
    run.check_stored();
}

#[test]
fn shared_mount_matches_the_model() {
    run("model-shared", Mode::Shared, 2);
}

#[test]
fn mount_without_delegations_matches_the_model() {
    run("model-plain", Mode::NoDelegations, 2);
}

#[test]
fn write_back_mount_matches_the_model() {
    run("model-write-back", Mode::WriteBack, 3);
}

#[test]
fn exclusive_mount_matches_the_model() {
    run("model-exclusive", Mode::Exclusive, 3);
}

#[test]
fn shared_mount_matches_the_model_under_faults() {
    run_with_interference("faults-shared", Mode::Shared, 6);
}

#[test]
fn write_back_mount_matches_the_model_under_faults() {
    run_with_interference("faults-write-back", Mode::WriteBack, 6);
}

#[test]
fn exclusive_mount_matches_the_model_under_faults() {
    run_with_interference("faults-exclusive", Mode::Exclusive, 6);
}

#[test]
#[ignore = "soak"]
fn mounts_match_the_model_for_many_steps() {
    run("model-shared-long", Mode::Shared, 20);
    run("model-plain-long", Mode::NoDelegations, 10);
    run("model-write-back-long", Mode::WriteBack, 40);
    run("model-exclusive-long", Mode::Exclusive, 40);
}

#[test]
#[ignore = "soak"]
fn mounts_match_the_model_under_many_faults() {
    run_with_interference("faults-shared-long", Mode::Shared, 36);
    run_with_interference("faults-write-back-long", Mode::WriteBack, 36);
    run_with_interference("faults-exclusive-long", Mode::Exclusive, 36);
}

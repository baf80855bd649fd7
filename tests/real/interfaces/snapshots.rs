//! Takes, reads, compares, restores and deletes snapshots. The model of a snapshot is a clone of the bucket's.

use std::collections::{BTreeMap, BTreeSet};

use client::snapshots::{DiffRequest, Difference, DifferenceKind};

use super::Bucket;
use super::model::{File, Model};
use crate::mount::Mode;
use crate::mount::driver::block_on;
use crate::mount::holder::Holder;

/// How many files one step reads from a snapshot. It checks the listings of all.
const KEYS_PER_READ: usize = 3;

impl Bucket {
    /// The actions take turns, so that every seed has all of them. A restore also takes a snapshot.
    pub(super) fn snapshot_step(&mut self, number: usize) {
        let name = self.pick(self.snapshots.keys().cloned());
        println!("snapshot step {number}: {name:?}");
        let Some(name) = name.filter(|_| !number.is_multiple_of(4)) else {
            let taken =
                block_on(self.client.snapshots().create(&self.name, Some(&format!("s{number}")), None)).unwrap();
            return self.record_snapshot(taken.name);
        };
        let view = self.view(&name);
        view.check_listings();
        view.check_mount_listing();
        for key in (0..KEYS_PER_READ).filter_map(|_| self.pick(view.model.keys.keys().chain(self.model.keys.keys()))) {
            view.check_key(key);
        }
        self.check_diff(Some(&name), None);
        self.check_diff(self.pick(self.snapshots.keys().map(Some).chain([None])).unwrap(), Some(&name));
        if number % 4 == 3 {
            block_on(self.client.snapshots().delete(&self.name, &name)).unwrap();
            self.snapshots.remove(&name);
            assert_eq!(view.mount.list(""), Err(mount::Errno::STALE));
        } else {
            self.restore(&view, number % 4 == 1);
        }
        let listed = block_on(self.client.snapshots().list(&self.name)).unwrap().snapshots;
        let listed: BTreeMap<_, _> = listed.iter().map(|it| (&it.name, it.size.get() as usize)).collect();
        assert_eq!(listed, self.snapshots.iter().map(|(name, model)| (name, model.held_bytes())).collect());
    }

    fn record_snapshot(&mut self, name: String) {
        self.model.had_snapshots = true;
        let keys = self.model.files().map(|(key, file)| (key.clone(), vec![Some(file.clone())])).collect();
        let Model { links, directories, .. } = self.model.clone();
        self.snapshots.insert(name, Model { keys, links, directories, ..Model::default() });
    }

    /// The snapshot `name` as a bucket.
    fn view(&self, name: &str) -> Self {
        let bucket = format!("{}@{name}", self.name);
        Self {
            mount: Holder::new(&self.home, format!("/{bucket}").parse().unwrap(), Mode::Shared, |_| {}),
            mode: Mode::Shared,
            home: self.home.clone(),
            name: bucket,
            client: self.client.clone(),
            old_reader: self.old_reader.clone(),
            s3: self.s3.at(name),
            rest: self.rest.clone(),
            random: self.random.clone(),
            model: self.snapshots[name].clone(),
            snapshots: BTreeMap::new(),
        }
    }

    /// Restores the whole bucket, or if possible a directory that both states have.
    fn restore(&mut self, view: &Self, prefers_directory: bool) {
        let shared = view.model.directories.keys().filter(|path| self.model.directories.contains_key(*path));
        let prefix = self.pick(shared.filter(|_| prefers_directory)).map(|path| format!("{path}/")).unwrap_or_default();
        println!("restoring {}", view.path(&prefix));
        let restore = block_on(self.client.snapshots().restore(&view.path(&prefix), None)).unwrap();
        self.record_snapshot(restore.undo_snapshot);
        self.model.restore(&view.model, &prefix);
    }

    /// The differences must explain every entry of both states, and name no unchanged one. `None` is the live state.
    fn check_diff(&self, from: Option<&String>, to: Option<&String>) {
        let request = DiffRequest::new(&self.name, from.map(String::as_str), to.map(String::as_str));
        let mut page = block_on(self.client.snapshots().diff(&request, None)).unwrap();
        assert_eq!(page.next_page_token, None);
        // A mount with a queue stores the time of a directory in its metadata.
        page.differences.retain(|it| !(self.mode.has_queue() && it.directory && it.kind == DifferenceKind::Changed));
        let [old, new] = [from, to].map(|name| name.map_or(&self.model, |name| &self.snapshots[name]).tree());
        let diff = Diff { top: format!("/{}/", self.name), differences: page.differences };
        let context = format!("{request:?}: {:#?}", diff.differences);

        let mut kept = BTreeSet::new();
        for (path, file) in new.iter().filter(|(path, _)| diff.find(DifferenceKind::Added, path).is_none()) {
            let origin = diff.origin(path);
            let was = old.get(&origin).unwrap_or_else(|| panic!("{path} is not listed in {context}"));
            let is_changed = was.map(File::without_version) != file.map(File::without_version);
            assert_eq!(diff.find(DifferenceKind::Changed, path).is_some(), is_changed, "{path} in {context}");
            assert!(kept.insert(origin), "{path} in {context}");
        }
        let mut deleted = Vec::new();
        for difference in &diff.differences {
            let path = diff.relative(&difference.path);
            if difference.kind == DifferenceKind::Deleted {
                let origin = diff.origin_by_parent(path);
                assert!(old.contains_key(&origin) && !kept.contains(&origin), "{path} in {context}");
                deleted.push(format!("{origin}/"));
            } else {
                assert_eq!(new.get(path).map(Option::is_none), Some(difference.directory), "{path} in {context}");
            }
        }
        for path in old.keys().filter(|path| !kept.contains(*path)) {
            assert!(deleted.iter().any(|above| format!("{path}/").starts_with(above)), "{path} is not in {context}");
        }
    }
}

/// Its methods take and return paths below the bucket.
struct Diff {
    top: String,
    differences: Vec<Difference>,
}

impl Diff {
    fn relative<'a>(&self, path: &'a str) -> &'a str {
        path.strip_prefix(&self.top).unwrap()
    }

    fn find(&self, kind: DifferenceKind, path: &str) -> Option<&Difference> {
        self.differences.iter().find(|it| it.kind == kind && self.relative(&it.path) == path)
    }

    /// The path that the entry at `path` had in the old state.
    fn origin(&self, path: &str) -> String {
        let from = self.find(DifferenceKind::Moved, path).and_then(|moved| moved.from_path.as_deref());
        from.map_or_else(|| self.origin_by_parent(path), |from| self.relative(from).to_owned())
    }

    /// Like [`Diff::origin`], but follows only the moves of the directories above `path`.
    fn origin_by_parent(&self, path: &str) -> String {
        let Some((parent, name)) = path.rsplit_once('/') else { return path.to_owned() };
        let is_file = self.find(DifferenceKind::Moved, parent).is_some_and(|moved| !moved.directory);
        format!("{}/{name}", if is_file { self.origin_by_parent(parent) } else { self.origin(parent) })
    }
}

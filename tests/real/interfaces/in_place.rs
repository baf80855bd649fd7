//! The random changes of a part of a file, and hard links.

use client::upload::{AppendOptions, Source};

use super::Bucket;
use super::model::File;
use super::steps::{KEYS, is_within_quota, time_of};
use crate::mount::driver::{APPEND, UPDATE, block_on};

/// The longest write or hole. Some files then outgrow the size that is stored inline.
const LENGTHS_MAX: [u64; 3] = [10, 1000, 12_000];

#[derive(Clone, Copy, Debug)]
enum Edit {
    AppendInLibrary,
    AppendInMount,
    /// May leave a hole after the old end.
    Write,
    PunchHole,
}

impl Bucket {
    /// The actions take turns, so that every seed has all of them.
    pub(super) fn in_place_step(&mut self, number: usize) {
        let files = self.model.files().map(|(key, _)| key).filter(|key| !self.model.is_marker(key));
        // Linked files count twice.
        let Some(key) = self.pick(files.chain(self.model.links.keys()).cloned()) else { return };
        println!("in-place step {number}: {key}");
        match number % 6 {
            0 => self.link(&key),
            1 => self.edit(&key, Edit::Write),
            2 => self.edit(&key, Edit::AppendInMount),
            3 => self.edit(&key, Edit::AppendInLibrary),
            4 => self.edit(&key, Edit::PunchHole),
            _ => self.fold(),
        }
    }

    fn link(&mut self, from: &str) {
        let model = &self.model;
        let is_free = |key: &&str| model.current(key).is_none() && model.has_path(key) && model.has_parent(key);
        let Some(to) = self.pick(KEYS.into_iter().chain(["link"]).filter(is_free)) else { return };
        println!("linking to {to}");
        let is_accepted = is_within_quota(self.change_in_mount(|mount| mount.link(&model.path(from), to)));
        self.record(to, model.current(from).unwrap().without_version(), is_accepted);
        self.touch_parent(to);
        if is_accepted {
            let group = *self.model.links.entry(from.to_owned()).or_insert(self.random.number());
            self.model.links.insert(to.to_owned(), group);
        }
    }

    /// A restored name may only have joined a file with the same content. Later steps check that the names act as one.
    pub(super) fn record_restored_links(&mut self) {
        for key in std::mem::take(&mut self.model.restored) {
            let Some(file) = self.model.current(&key).filter(|_| !self.model.is_marker(&key)) else { continue };
            let found = self.mount.stat(&self.model.path(&key)).unwrap();
            if found.links == 1 {
                continue;
            }
            let mut names = Vec::new();
            for (name, other) in self.model.files().filter(|(name, _)| !self.model.is_marker(name)) {
                if self.mount.stat(&self.model.path(name)).unwrap().number == found.number {
                    assert_eq!((&other.writes, other.metadata), (&file.writes, file.metadata), "{key} and {name}");
                    names.push(name.clone());
                }
            }
            self.model.links.extend(names.into_iter().map(|name| (name, found.number)));
        }
    }

    /// A fold changes nothing but the digest.
    fn fold(&self) {
        let path = |key: &str| self.path(&self.model.path(key));
        let edited = self.model.files().filter(|(_, file)| file.is_edited());
        let patched = edited.filter(|(key, _)| block_on(self.client.stat(&path(key))).unwrap().has_patches());
        let Some((key, file)) = self.pick(patched) else { return };
        println!("folding {key}");
        let etag = self.s3.get(key).header("etag").to_owned();
        assert_eq!(self.old_reader.fold(path(key).as_str()).digest[..], blake3::hash(&file.content()).as_bytes()[..]);
        assert_eq!(self.s3.get(key).header("etag"), etag);
        self.check_key(key);
    }

    fn edit(&mut self, key: &str, edit: Edit) {
        let old = self.model.current(key).unwrap();
        let File { writes, modified_seconds, .. } = self.new_file();
        let length = 1 + self.random.below(self.pick(LENGTHS_MAX).unwrap()) as usize;
        let mut fill = writes[0].1;
        let range = match edit {
            Edit::AppendInLibrary | Edit::AppendInMount => old.size..old.size + length,
            Edit::Write => {
                let start = self.random.below(old.size as u64 + self.pick(LENGTHS_MAX).unwrap()) as usize;
                start..start + length
            }
            Edit::PunchHole if old.size == 0 => return,
            Edit::PunchHole => {
                fill = 0;
                let start = self.random.below(old.size as u64) as usize;
                start..old.size.min(start + length)
            }
        };
        println!("{edit:?} of {range:?}");
        let has_grown = range.start >= old.size;
        let mut file = File { size: old.size.max(range.end), modified_seconds, has_grown, ..old.copy() };
        file.writes.push((range, fill));
        let is_accepted = self.send_last_write(&self.model.path(key), &file, edit);
        self.record_at_all_names(key, &file, is_accepted);
    }

    /// Returns false if the quota refused the write.
    fn send_last_write(&self, path: &str, file: &File, edit: Edit) -> bool {
        let (range, fill) = file.writes.last().unwrap();
        let bytes = vec![*fill; range.len()];
        match edit {
            Edit::AppendInMount => self.write_in_mount(path, APPEND, file, |open| open.append(&bytes)),
            Edit::Write => self.write_in_mount(path, UPDATE, file, |open| open.write_at(range.start, &bytes)),
            Edit::PunchHole => {
                self.write_in_mount(path, UPDATE, file, |open| open.punch_hole(range.start, range.len()))
            }
            Edit::AppendInLibrary => {
                let remote = self.path(path);
                let append = self.client.append(Source::bytes(bytes), &remote, AppendOptions::default());
                let is_accepted = self.library(async { append.await.map_err(|error| error.source) });
                if is_accepted {
                    self.change_in_mount(|mount| mount.set_attributes(path, time_of(file)).map(drop)).unwrap();
                }
                is_accepted
            }
        }
    }

    /// Records a write that reaches all hard links of `key`.
    pub(super) fn record_at_all_names(&mut self, key: &str, file: &File, is_accepted: bool) {
        let names = self.model.names_of(key);
        if !is_accepted {
            return self.check_refusal(names.len() * file.size);
        }
        let links = self.model.links.clone();
        let history = block_on(self.client.versions().list_below(&self.path(""), None).all()).unwrap();
        for name in &names {
            if file.is_edited() {
                self.model.sharing.extend(self.model.current(name).unwrap().version);
            }
            let old = self.model.current(name).unwrap();
            // Only a version that has grown may be superseded. Whether it is also depends on its age.
            if old.has_grown && file.has_grown && history.iter().all(|it| Some(it.version.get()) != old.version) {
                self.model.delete_version(name, 0);
            }
            self.record(name, file.clone(), true);
        }
        self.model.links = links;
    }
}

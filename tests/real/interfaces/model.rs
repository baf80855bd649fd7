//! The expected state of a bucket: a map of keys, and a set of directories.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use proto::objects::{alias, is_name, split_key};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct File {
    /// Each write fills its range with one byte. The rest of the content is zeros.
    pub(super) writes: Vec<(Range<usize>, u8)>,
    pub(super) size: usize,
    /// The last write began at or after the end.
    pub(super) has_grown: bool,
    /// Identifies the declared content type, the user metadata, the Cache-Control header and the tag.
    pub(super) content_type: Option<u64>,
    pub(super) metadata: Option<u64>,
    pub(super) header_and_tag: Option<u64>,
    pub(super) modified_seconds: Option<u64>,
    /// The servers choose the next two fields. They are `None` until the first check.
    pub(super) version: Option<u64>,
    pub(super) written_millis: Option<u64>,
}

impl File {
    pub(super) fn content(&self) -> Vec<u8> {
        let mut content = vec![0; self.size];
        self.writes.iter().for_each(|(range, fill)| content[range.start..range.end.min(self.size)].fill(*fill));
        content
    }

    pub(super) const fn is_edited(&self) -> bool {
        self.writes.len() > 1
    }

    pub(super) fn without_version(&self) -> Self {
        Self { version: None, ..self.clone() }
    }

    pub(super) fn copy(&self) -> Self {
        Self { version: None, written_millis: None, ..self.clone() }
    }
}

/// The versions of a key, newest first. `None` is a delete marker.
pub(super) type Versions = Vec<Option<File>>;

#[derive(Clone, Default)]
pub(super) struct Model {
    pub(super) is_versioned: bool,
    pub(super) quota: Option<usize>,
    /// From the first snapshot on, the trash and the snapshots may fill the quota.
    pub(super) had_snapshots: bool,
    pub(super) keys: BTreeMap<String, Versions>,
    /// The current files with the same number are hard links of each other.
    pub(super) links: BTreeMap<String, u64>,
    /// The keys that the last step has restored. Each may have joined the hard links that it had.
    pub(super) restored: BTreeSet<String>,
    /// Each directory, and whether a user has created it explicitly.
    pub(super) directories: BTreeMap<String, bool>,
    /// The key and the file of each version that went to the trash by itself.
    pub(super) trash: BTreeMap<u64, (String, File)>,
    /// The versions that were changed in place or appended to. They share bytes with the next version.
    pub(super) sharing: BTreeSet<u64>,
}

fn ancestors(key: &str) -> impl DoubleEndedIterator<Item = String> {
    let names = split_key(key).0;
    (1..=names.len()).map(move |count| names[..count].join("/"))
}

impl Model {
    pub(super) fn current(&self, key: &str) -> Option<&File> {
        self.keys.get(key)?[0].as_ref()
    }

    pub(super) fn files(&self) -> impl Iterator<Item = (&String, &File)> {
        self.keys.iter().filter_map(|(key, versions)| Some((key, versions[0].as_ref()?)))
    }

    /// All hard links of the file at `key`.
    pub(super) fn names_of(&self, key: &str) -> Vec<String> {
        let Some(group) = self.links.get(key) else { return vec![key.to_owned()] };
        self.links.iter().filter(|(_, other)| *other == group).map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn has_parent(&self, path: &str) -> bool {
        path.rsplit_once('/').is_none_or(|(parent, _)| self.directories.contains_key(parent))
    }

    pub(super) fn is_marker(&self, key: &str) -> bool {
        split_key(key).1.is_empty() && self.current(key).is_some_and(|file| file.size == 0)
    }

    /// The path of `key` below the bucket.
    pub(super) fn path(&self, key: &str) -> String {
        match split_key(key).1 {
            rest if is_name(rest) && !self.directories.contains_key(key) => key.to_owned(),
            rest => format!("{}{}", key.strip_suffix(rest).unwrap(), alias(rest, 0)),
        }
    }

    /// Whether an ancestor of `key` is a file, so that only S3 can write the key.
    pub(super) fn is_below_file(&self, key: &str) -> bool {
        ancestors(key).any(|above| self.current(&above).is_some() && !self.directories.contains_key(&above))
    }

    /// Whether a write to the path of `key` writes that key.
    pub(super) fn has_path(&self, key: &str) -> bool {
        !self.is_marker(key) && (self.current(key).is_some() || (self.path(key) == key && !self.is_below_file(key)))
    }

    /// The paths of all files and directories. A directory has no file.
    pub(super) fn tree(&self) -> BTreeMap<String, Option<&File>> {
        let files =
            self.files().filter(|(key, _)| !self.is_marker(key)).map(|(key, file)| (self.path(key), Some(file)));
        files.chain(self.directories.keys().map(|path| (path.clone(), None))).collect()
    }

    /// The bytes that no write may purge.
    pub(super) fn held_bytes(&self) -> usize {
        self.keys.values().flatten().flatten().map(|file| file.size).sum()
    }

    /// The least that the quota charges for [`Self::held_bytes`].
    pub(super) fn unshared_bytes(&self) -> usize {
        let earlier = self.keys.values().flat_map(|versions| versions[1..].iter().flatten());
        let sharing = earlier.filter(|file| file.version.is_some_and(|version| self.sharing.contains(&version)));
        self.held_bytes() - sharing.map(|file| file.size).sum::<usize>()
    }

    pub(super) fn create_parents(&mut self, key: &str, is_explicit: bool) {
        for above in ancestors(key) {
            self.directories.entry(above).or_insert(is_explicit);
        }
    }

    /// Writes a file, or deletes it if `new` is `None`.
    pub(super) fn write(&mut self, key: &str, new: Option<File>) {
        self.links.remove(key);
        if new.is_some() {
            self.create_parents(key, false);
        }
        if !self.is_versioned && self.keys.contains_key(key) {
            self.delete_version(key, 0);
        }
        if new.is_some() || self.is_versioned {
            self.keys.entry(key.to_owned()).or_default().insert(0, new);
        }
    }

    pub(super) fn delete_version(&mut self, key: &str, index: usize) {
        if index == 0 {
            self.links.remove(key);
        }
        let versions = self.keys.get_mut(key).unwrap();
        if let Some(file) = versions.remove(index) {
            self.trash.insert(file.version.unwrap(), (key.to_owned(), file));
        }
        match versions.first() {
            None => drop(self.keys.remove(key)),
            Some(Some(_)) => self.create_parents(key, false),
            Some(None) => {}
        }
    }

    pub(super) fn move_file(&mut self, from: &str, to: &str) {
        let group = self.links.remove(from);
        let file = self.take(from);
        self.write(to, Some(file));
        self.links.extend(group.map(|group| (to.to_owned(), group)));
    }

    /// Removes a file that is about to move. A key with a history keeps the version, and a copy moves.
    fn take(&mut self, key: &str) -> File {
        if self.keys[key].len() == 1 {
            return self.keys.remove(key).unwrap().remove(0).unwrap();
        }
        let copy = self.current(key).unwrap().without_version();
        self.write(key, None);
        copy
    }

    pub(super) fn keys_below(&self, directory: &str) -> Vec<String> {
        self.files().map(|(key, _)| key.clone()).filter(|key| key.starts_with(&format!("{directory}/"))).collect()
    }

    /// Removes `directory` and the directories below it. Returns them with the rest of their paths.
    pub(super) fn take_directories(&mut self, directory: &str) -> Vec<(String, bool)> {
        let is_within = |path: &String, _: &mut bool| format!("{path}/").starts_with(&format!("{directory}/"));
        let taken = self.directories.extract_if(.., is_within);
        taken.map(|(path, is_explicit)| (path[directory.len()..].to_owned(), is_explicit)).collect()
    }

    /// Makes the directory `prefix`, which is empty or ends in a slash, equal to that of `snapshot`.
    pub(super) fn restore(&mut self, snapshot: &Self, prefix: &str) {
        let before = self.clone();
        for key in before.keys.keys().chain(snapshot.keys.keys()).collect::<BTreeSet<_>>() {
            let [old, new] = [&before, snapshot].map(|model| model.current(key).map(File::without_version));
            let order = before.path(key).cmp(&snapshot.path(key));
            if !key.starts_with(prefix) || (old == new && (old.is_none() || order.is_eq())) {
                continue;
            }
            // A restore works in order of paths, so a file that gets an alias is deleted first.
            if old.is_some() && new.is_some() && order.is_lt() {
                self.write(key, None);
            }
            self.write(key, new);
            self.restored.insert(key.clone());
        }
        let is_within = |path: &str| format!("{path}/").starts_with(prefix);
        self.directories.retain(|path, _| !is_within(path));
        self.directories.extend(snapshot.directories.clone().into_iter().filter(|(path, _)| is_within(path)));
    }

    /// Removes the directories that the deletion of `key` through S3 has left empty.
    pub(super) fn prune(&mut self, key: &str) {
        for above in ancestors(key).rev() {
            let prefix = format!("{above}/");
            let has_directories = self.directories.keys().any(|path| path.starts_with(&prefix));
            if has_directories || !self.keys_below(&above).is_empty() || (self.directories[&above] && key != prefix) {
                return;
            }
            self.directories.remove(&above);
        }
    }
}

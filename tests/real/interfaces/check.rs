//! Compares what each interface shows with the model.

use std::collections::BTreeMap;

use client::download::{DownloadOptions, Sink};
use client::names::{Entry, ListOptions};
use proto::metadata::{CONTENT_TYPE, MODIFIED_NANOS};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

use super::Bucket;
use super::model::{File, Versions};
use super::s3::elements;
use crate::mount::driver::block_on;

fn text(number: Option<u64>, prefix: &str, suffix: &str) -> String {
    number.map(|number| format!("{prefix}{number}{suffix}")).unwrap_or_default()
}

impl Bucket {
    /// Checks all listings, and reads the keys that `is_changed` selects.
    pub(super) fn check(&mut self, is_changed: impl Fn(&String, &Versions) -> bool) {
        let keys = self.model.keys.iter();
        let changed: Vec<String> = keys.filter(|(key, all)| is_changed(key, all)).map(|(key, _)| key.clone()).collect();
        self.check_history();
        self.check_listings();
        for key in &changed {
            self.check_key(key);
        }
    }

    /// Also records the version and the time that the servers chose for each new file.
    fn check_history(&mut self) {
        let mut pages = self.client.versions().list_below(&self.path(""), None);
        let listed = block_on(pages.next_page()).unwrap().unwrap_or_default();
        let shown: Vec<_> =
            listed.iter().map(|it| (&it.key, it.latest, (!it.delete_marker).then_some(it.size.get()))).collect();
        let expected = self.model.keys.iter().flat_map(|(key, versions)| {
            versions
                .iter()
                .enumerate()
                .map(move |(index, file)| (key, index == 0, file.as_ref().map(|it| it.size as u64)))
        });
        assert_eq!(shown, expected.collect::<Vec<_>>());
        for (version, file) in listed.iter().zip(self.model.keys.values_mut().flatten()) {
            let Some(File { version: id, written_millis, .. }) = file else { continue };
            assert_eq!(*id.get_or_insert(version.version.get()), version.version.get(), "{version:?}");
            assert_eq!(*written_millis.get_or_insert(version.modified.as_millis()), version.modified.as_millis());
        }
        let xml = self.s3.get("?versions").text();
        let id = |version: u64| if self.model.is_versioned { version.to_string() } else { "null".to_owned() };
        let mut expected: Vec<_> = listed.iter().map(|it| (it.key.clone(), id(it.version.get()))).collect();
        let mut shown: Vec<_> = elements(&xml, "Key").into_iter().zip(elements(&xml, "VersionId")).collect();
        expected.sort();
        shown.sort();
        assert_eq!(shown, expected);
        assert_eq!(elements(&xml, "DeleteMarker").len(), listed.iter().filter(|it| it.delete_marker).count());
    }

    /// Later patches and folds must not have changed them.
    pub(super) fn check_earlier_versions(&self) {
        for (key, versions) in &self.model.keys {
            for file in versions[1..].iter().flatten() {
                let target = format!("{key}?versionId={}", file.version.unwrap());
                assert!(self.s3.get(&target).body == file.content(), "{target}");
            }
        }
    }

    pub(super) fn check_listings(&self) {
        let keys: Vec<_> = self.model.files().map(|(key, _)| key.clone()).collect();
        assert_eq!(elements(&self.s3.get("").text(), "Key"), keys);

        let options = ListOptions { recursive: true, directories: true, ..ListOptions::default() };
        let listed = block_on(self.client.list(&self.path(""), options).next_page()).unwrap();
        let listed: BTreeMap<_, _> = listed.into_iter().flatten().map(|entry| (entry.path.clone(), entry)).collect();
        let expected: BTreeMap<_, _> =
            self.model.tree().into_iter().map(|(path, file)| (self.path(&path), file)).collect();
        assert_eq!(listed.keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>());
        listed.values().zip(expected.values()).for_each(|(entry, file)| check_entry(entry, *file));

        let items = self.rest.get(&format!("/api/v1/list?recursive=true&path=/{}", self.name)).expect(200).json();
        let mut items: Vec<Value> = items["items"].as_array().unwrap().clone();
        let mut files: Vec<Value> = listed.values().filter(|entry| entry.is_file()).map(|entry| json!(entry)).collect();
        for all in [&mut items, &mut files] {
            all.sort_by_key(|item| item["path"].to_string());
        }
        assert_eq!(items, files);
    }

    pub(super) fn check_mount_listing(&self) {
        let mut listed = self.list_mount("");
        listed.sort();
        assert_eq!(listed, self.model.tree().into_keys().collect::<Vec<_>>());
        let keys = self.model.files().map(|(key, _)| key).filter(|key| !self.model.is_marker(key));
        let files: Vec<_> = keys.map(|key| (key, self.mount.stat(&self.model.path(key)).unwrap())).collect();
        for (key, file) in &files {
            let names: Vec<_> =
                files.iter().filter(|(_, it)| it.number == file.number).map(|(key, _)| key.as_str()).collect();
            assert_eq!(names, self.model.names_of(key), "the names with one inode number");
            let is_snapshot = self.name.contains('@');
            assert_eq!(file.links as usize, if is_snapshot { 1 } else { names.len() }, "{key}");
        }
    }

    /// The paths below `directory` in the mount. `directory` is empty, or ends in a slash.
    fn list_mount(&self, directory: &str) -> Vec<String> {
        let names = self.mount.list(directory.trim_end_matches('/')).unwrap();
        let mut paths: Vec<_> = names.iter().map(|name| format!("{directory}{name}")).collect();
        for path in paths.clone() {
            if self.mount.stat(&path).unwrap().kind == mount::Kind::Directory {
                paths.extend(self.list_mount(&format!("{path}/")));
            }
        }
        paths
    }

    fn check_in_mount(&self, path: &str, file: &File) {
        assert!(self.mount.read(path).unwrap() == file.content(), "{path}");
        let note = self.mount.xattr(path, "user.note").unwrap_or_default();
        assert_eq!(note, text(file.metadata, "", "").as_bytes(), "{path}");
        let millis = file.modified_seconds.map(|seconds| seconds * 1000).or(file.written_millis).unwrap();
        assert_eq!(self.mount.stat(path).unwrap().modified, millis.cast_signed() * 1_000_000, "{path}");
    }

    pub(super) fn check_key(&self, key: &str) {
        let Some(file) = self.model.current(key) else {
            self.s3.send("GET", key, &[], b"").expect(404);
            return;
        };
        let object = self.s3.get(key);
        assert!(object.body == file.content(), "{key}");
        for (header, expected) in [
            ("content-type", text(file.content_type, "test/", "")),
            ("cache-control", text(file.header_and_tag, "max-age=", "")),
            ("x-amz-meta-note", text(file.metadata, "", "")),
            ("x-amz-meta-mtime", text(file.modified_seconds, "", "")),
        ] {
            assert_eq!(object.header(header), expected, "{header} of {key}");
        }
        let tags = elements(&self.s3.get(&format!("{key}?tagging")).text(), "Value");
        assert_eq!(tags.concat(), text(file.header_and_tag, "", ""), "{key}");
        if self.model.is_marker(key) {
            return;
        }
        self.check_in_mount(&self.model.path(key), file);
        let path = self.path(&self.model.path(key));
        let escaped = path.as_str().replace('%', "%25");
        let reply = self.rest.get(&format!("/api/v1/files{escaped}")).expect(200);
        assert!(reply.body == file.content(), "{path}");
        for header in ["content-type", "last-modified"] {
            assert_eq!(reply.header(header), object.header(header), "{header} of {path}");
        }
        let history = self.rest.get(&format!("/api/v1/versions?path={escaped}")).expect(200).json();
        let shown = history["items"].as_array().unwrap().iter();
        let shown: Vec<_> = shown.map(|it| it["version"].as_u64().filter(|_| it["delete_marker"] == false)).collect();
        assert_eq!(shown, self.model.keys[key].iter().map(|file| file.as_ref()?.version).collect::<Vec<_>>());

        let ((writer, mut reader), mut content) = (tokio::io::duplex(1 << 20), Vec::new());
        block_on(self.client.download(&path, Sink::writer(writer), DownloadOptions::default())).unwrap();
        block_on(reader.read_to_end(&mut content)).unwrap();
        assert!(content == file.content(), "{path}");
    }
}

/// `file` is `None` for a directory.
fn check_entry(entry: &Entry, file: Option<&File>) {
    assert_eq!(entry.version().map(|id| id.get()), file.and_then(|file| file.version), "{entry:?}");
    let Some(file) = file else { return };
    if !(file.is_edited() && entry.has_patches()) {
        assert_eq!(entry.digest().unwrap().bytes(), blake3::hash(&file.content()).as_bytes(), "{entry:?}");
    }
    assert_eq!(Some(entry.modified.as_millis()), file.written_millis, "{entry:?}");
    for (key, expected) in [
        (CONTENT_TYPE, text(file.content_type, "test/", "")),
        ("note", text(file.metadata, "", "")),
        (MODIFIED_NANOS, text(file.modified_seconds, "", "000000000")),
    ] {
        assert_eq!(entry.metadata.get(key).cloned().unwrap_or_default(), expected, "{entry:?}");
    }
}

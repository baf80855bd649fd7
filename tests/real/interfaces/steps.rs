//! The random changes. Each one changes the bucket and the model, or does nothing if it does not apply.

use std::collections::BTreeMap;
use std::fmt::Debug;

use client::copy::CopyOptions;
use client::names::DeleteOptions;
use client::upload::{Source, UploadOptions};
use common::ids::VersionId;
use mount::{AttributeChange, Errno, OpenMode, Time};
use proto::error::ErrorCode;
use proto::metadata::{CONTENT_TYPE, MODIFIED_NANOS};
use proto::objects::{key_of_path, split_key};
use serde_json::{Value, json};

use super::Bucket;
use super::model::File;
use crate::gateway::web::Reply;
use crate::mount::driver::{OpenFile, REPLACE, block_on};

/// Some keys collide with a directory, and some are not valid paths.
pub(super) const KEYS: [&str; 10] = ["a", "d/", "d//b", "d/k", "d/k/x", "d/k/y.txt", "e/", "e/a", "e/k", "e/k/x"];
const DIRECTORIES: [&str; 4] = ["d", "e", "d/k", "e/k"];
const SIZES: [usize; 4] = [0, 10, 5000, 20_000];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Interface {
    Library,
    S3,
    Rest,
    /// Stands for the library in the changes that a mount cannot make.
    Mount,
}

/// Returns false if the quota refused the change.
fn accepted(reply: &Reply) -> bool {
    let is_over_quota =
        reply.status >= 400 && ["QuotaExceeded", "E_QUOTA"].iter().any(|code| reply.text().contains(code));
    assert!(reply.status < 300 || is_over_quota, "{} {}", reply.status, reply.text());
    !is_over_quota
}

/// Like [`accepted`], for a call in the mount.
pub(super) fn is_within_quota(outcome: Result<(), Errno>) -> bool {
    outcome.inspect_err(|errno| assert_eq!(*errno, Errno::DQUOT)).is_ok()
}

/// The change that sets the modification time of `file`.
pub(super) fn time_of(file: &File) -> AttributeChange {
    let modified = file.modified_seconds.map(|seconds| Time::At(seconds.cast_signed() * 1_000_000_000));
    AttributeChange { modified, ..AttributeChange::default() }
}

impl Bucket {
    pub(super) fn step(&mut self) {
        let interface = self.pick([Interface::Library, Interface::S3, Interface::Rest, Interface::Mount]).unwrap();
        let (key, directory) = (self.pick(KEYS).unwrap(), self.pick(DIRECTORIES).unwrap());
        let existing = self.pick(self.model.files().map(|(key, _)| key.clone()));
        let action = self.random.below(20);
        println!("action {action} through {interface:?}: {existing:?}, {key}, {directory}");
        match (action, existing) {
            (0..3, Some(existing)) if interface == Interface::Mount => self.update(interface, &existing),
            (0..6, _) | (_, None) => self.put(interface, key),
            (6, Some(existing)) => self.update(interface, &existing),
            (7..9, Some(existing)) => self.copy(interface, &existing, key, directory),
            (9..11, Some(existing)) => self.move_file(interface, &existing, key, directory),
            (11, _) => self.move_directory(interface, directory),
            (12..15, Some(existing)) => self.delete(interface, &existing),
            (15, _) if interface == Interface::Library => self.make_directory(directory),
            (15, _) => self.delete_directory(directory),
            (16..18, _) if self.model.is_versioned => self.restore_version(interface),
            (_, _) if self.model.is_versioned => self.delete_version(interface),
            (_, _) => self.restore_from_trash(interface),
        }
    }

    pub(super) fn pick<T>(&self, choices: impl IntoIterator<Item = T>) -> Option<T> {
        let mut choices: Vec<T> = choices.into_iter().collect();
        (!choices.is_empty()).then(|| choices.swap_remove(self.random.below(choices.len() as u64) as usize))
    }

    pub(super) fn library<T: Debug>(&self, call: impl Future<Output = Result<T, client::Error>>) -> bool {
        let result = block_on(call);
        assert!(result.as_ref().err().is_none_or(|error| error.error_code() == ErrorCode::Quota), "{result:?}");
        result.is_ok()
    }

    fn post(&self, route: &str, body: &Value) -> bool {
        let web = self.rest.with("content-type", "application/json");
        accepted(&web.send("POST", &format!("/api/v1/{route}"), body.to_string()))
    }

    fn url(&self, key: &str) -> String {
        format!("/api/v1/files{}", self.path(&self.model.path(key)).as_str().replace('%', "%25"))
    }

    pub(super) fn record(&mut self, key: &str, file: File, is_accepted: bool) {
        let size = file.size;
        if !is_accepted {
            return self.check_refusal(size);
        }
        self.model.write(key, Some(file));
        let fits = self.model.quota.is_none_or(|quota| self.model.unshared_bytes() <= quota);
        assert!(size == 0 || fits, "the quota was exceeded");
    }

    /// Without snapshots, the trash must never make a write of `size` bytes fail.
    pub(super) fn check_refusal(&self, size: usize) {
        let is_full = |quota| self.model.had_snapshots || self.model.held_bytes() + size > quota;
        assert!(self.model.quota.is_some_and(is_full), "a write that fits was refused");
    }

    pub(super) fn new_file(&self) -> File {
        let (number, size) = (self.random.below(1_000_000), self.pick(SIZES).unwrap());
        let modified_seconds = Some(1_600_000_000 + number);
        File {
            writes: vec![(0..size, number as u8)],
            size,
            content_type: Some(number),
            modified_seconds,
            ..File::default()
        }
    }

    fn put(&mut self, interface: Interface, key: &str) {
        let mut file = self.new_file();
        let (number, seconds) = (file.content_type.unwrap(), file.modified_seconds.unwrap());
        let content_type = format!("test/{number}");
        let is_accepted = if interface == Interface::S3 || !self.model.has_path(key) {
            (file.metadata, file.header_and_tag) = (Some(number), Some(number));
            if key.ends_with('/') {
                file.size = 0;
                file.writes = vec![(0..0, 0)];
            }
            let headers = [
                ("content-type", content_type),
                ("cache-control", format!("max-age={number}")),
                ("x-amz-tagging", format!("tag={number}")),
                ("x-amz-meta-note", number.to_string()),
                ("x-amz-meta-mtime", seconds.to_string()),
            ];
            accepted(&self.s3.send("PUT", key, &headers, &file.content()))
        } else if interface == Interface::Rest {
            file.modified_seconds = None;
            accepted(&self.rest.with("content-type", content_type).send("PUT", &self.url(key), file.content()))
        } else {
            file.metadata = Some(number);
            let entries = [
                (CONTENT_TYPE, content_type),
                ("note", number.to_string()),
                (MODIFIED_NANOS, format!("{seconds}000000000")),
            ];
            let options = UploadOptions {
                metadata: entries.map(|(key, value)| (key.to_owned(), value)).into(),
                ..Default::default()
            };
            self.library(self.client.upload(Source::bytes(file.content()), &self.path(&self.model.path(key)), options))
        };
        self.record(key, file, is_accepted);
    }

    /// Sends the old metadata back with a new time, as `dbfs update` does, or rewrites the file in the mount.
    fn update(&mut self, interface: Interface, key: &str) {
        if self.model.is_marker(key) {
            return;
        }
        let File { writes, size, modified_seconds, .. } = self.new_file();
        let file = File { writes, size, has_grown: false, modified_seconds, ..self.model.current(key).unwrap().copy() };
        // Truncating an empty file makes no new version.
        if interface == Interface::Mount && file.size + self.model.current(key).unwrap().size > 0 {
            let is_accepted =
                self.write_in_mount(&self.model.path(key), REPLACE, &file, |open| open.write_at(0, &file.content()));
            return self.record_at_all_names(key, &file, is_accepted);
        }
        let path = self.path(&self.model.path(key));
        let mut metadata = block_on(self.client.stat(&path)).unwrap().metadata;
        metadata.insert(MODIFIED_NANOS.to_owned(), format!("{}000000000", modified_seconds.unwrap()));
        let options = UploadOptions { metadata, ..UploadOptions::default() };
        let is_accepted = self.library(self.client.update(Source::bytes(file.content()), &path, None, options));
        self.record(key, file, is_accepted);
    }

    /// Returns false if the quota refused the content.
    pub(super) fn write_in_mount(
        &self,
        path: &str,
        mode: OpenMode,
        file: &File,
        write: impl Fn(&OpenFile) -> Result<(), Errno>,
    ) -> bool {
        is_within_quota(self.change_in_mount(|mount| {
            let open = mount.open(path, mode).unwrap();
            let written = write(&open).map(|()| open.set_attributes(time_of(file)).unwrap());
            written.and(open.close())
        }))
    }

    /// The key and the path of a copy by path. A file with an alias keeps that name, and any other becomes `key`.
    fn target(&self, from: &str, key: &str, directory: &str) -> Option<(String, String)> {
        let path = self.model.path(from);
        if path == from {
            return (key != from && self.model.has_path(key)).then(|| (key.to_owned(), self.model.path(key)));
        }
        let key = format!("{directory}/{}", split_key(from).1);
        let is_possible = key != from && !self.model.is_marker(from) && !self.model.is_below_file(&key);
        is_possible.then(|| (key, format!("{directory}/{}", path.rsplit('/').next().unwrap())))
    }

    fn copy(&mut self, interface: Interface, from: &str, key: &str, directory: &str) {
        let file = self.model.current(from).unwrap().copy();
        if interface == Interface::S3 && key != from && !key.ends_with('/') {
            let source = [("x-amz-copy-source", format!("{}/{from}", self.name))];
            let is_accepted = accepted(&self.s3.send("PUT", key, &source, b""));
            self.record(key, file, is_accepted);
        } else if let Some((key, to)) = self.target(from, key, directory) {
            let (from, to) = (self.path(&self.model.path(from)), self.path(&to));
            let is_accepted = self.library(self.client.files().copy(&from, &to, CopyOptions::default()));
            self.record(&key, file, is_accepted);
        }
    }

    fn rename(&mut self, interface: Interface, from: &str, to: &str) {
        // A mount creates no missing directories.
        let has_parent = self.model.has_parent(to);
        if interface == Interface::Mount && has_parent {
            self.change_in_mount(|mount| mount.rename(from, to)).unwrap();
            self.touch_parent(from);
            return self.touch_parent(to);
        }
        let (from, to) = (self.path(from), self.path(to));
        let dav = |path: &common::path::RemotePath| format!("/dav{}", path.as_str().replace('%', "%25"));
        assert!(match interface {
            // S3 cannot move, so WebDAV takes its turn.
            Interface::S3 if has_parent =>
                accepted(&self.rest.with("destination", dav(&to)).send("MOVE", &dav(&from), "")),
            Interface::Rest => self.post("move", &json!({"from": from.as_str(), "to": to.as_str(), "replace": true})),
            _ => self.library(self.client.rename(&from, &to, true)),
        });
    }

    fn move_file(&mut self, interface: Interface, from: &str, key: &str, directory: &str) {
        let Some((key, to)) = self.target(from, key, directory) else { return };
        // POSIX leaves two names of one file as they are.
        if interface == Interface::Mount && self.model.names_of(from).contains(&key) {
            return;
        }
        self.rename(interface, &self.model.path(from), &to);
        self.model.move_file(from, &key);
    }

    fn move_directory(&mut self, interface: Interface, from: &str) {
        let model = &self.model;
        let is_free = |to: &&str| model.current(to).is_none() && model.has_path(to) && !to.starts_with(from);
        let to = self.pick(DIRECTORIES.into_iter().chain(["m", "n"]).filter(is_free));
        let Some(to) = to.filter(|_| model.directories.contains_key(from)) else { return };
        self.rename(interface, from, to);
        let directories = self.model.take_directories(from);
        self.model.create_parents(to, false);
        self.model
            .directories
            .extend(directories.into_iter().map(|(rest, is_explicit)| (format!("{to}{rest}"), is_explicit)));
        for key in self.model.keys_below(from) {
            self.model.move_file(&key, &key.replacen(from, to, 1));
        }
    }

    fn make_directory(&mut self, directory: &str) {
        let inside = format!("{directory}/");
        if !self.model.is_below_file(&inside) {
            assert!(self.library(self.client.make_directory(&self.path(directory), BTreeMap::new())));
            self.model.create_parents(&inside, true);
            self.model.directories.insert(directory.to_owned(), true);
        }
    }

    fn delete(&mut self, interface: Interface, key: &str) {
        let is_s3 = interface == Interface::S3 || self.model.is_marker(key);
        assert!(match interface {
            _ if is_s3 => accepted(&self.s3.send("DELETE", key, &[], b"")),
            Interface::Rest => accepted(&self.rest.send("DELETE", &self.url(key), "")),
            Interface::Mount =>
                self.change_in_mount(|mount| mount.remove(&self.model.path(key))).map(|()| true).unwrap(),
            _ => self.library(self.client.delete(&self.path(&self.model.path(key)), DeleteOptions::default())),
        });
        if interface == Interface::Mount && !is_s3 {
            self.touch_parent(&self.model.path(key));
        }
        // Like a rename, the removal of one of several names begins no history.
        if interface == Interface::Mount && self.model.names_of(key).len() > 1 && self.model.keys[key].len() == 1 {
            return self.model.delete_version(key, 0);
        }
        self.model.write(key, None);
        if is_s3 {
            self.model.prune(key);
        }
    }

    fn delete_directory(&mut self, directory: &str) {
        if !self.model.directories.contains_key(directory) {
            return;
        }
        let (path, keys) = (self.path(directory), self.model.keys_below(directory));
        let deletion = self.client.delete(&path, DeleteOptions { recursive: true, ..DeleteOptions::default() });
        let files = keys.iter().filter(|key| !self.model.is_marker(key)).count();
        assert_eq!(block_on(deletion).unwrap().files, files as u64);
        keys.iter().for_each(|key| self.model.write(key, None));
        self.model.take_directories(directory);
    }

    /// A key, and the index and the file of one of its versions.
    fn pick_version(&self) -> Option<(String, usize, File)> {
        self.pick(self.model.keys.iter().flat_map(|(key, versions)| {
            versions.iter().enumerate().filter_map(|(index, file)| Some((key.clone(), index, file.clone()?)))
        }))
    }

    /// Whether the path of `key` identifies the key in the history and the trash.
    fn is_restorable(&self, key: &str) -> bool {
        let is_collision = self.model.directories.contains_key(key) || self.model.is_below_file(key);
        !is_collision && !key.ends_with('/')
    }

    fn restore_version(&mut self, interface: Interface) {
        let Some((key, _, file)) = self.pick_version() else { return };
        let (path, version) = (self.path(&self.model.path(&key)), file.version.unwrap());
        let is_accepted = if interface == Interface::S3 || !self.is_restorable(&key) {
            let source = [("x-amz-copy-source", format!("{}/{key}?versionId={version}", self.name))];
            accepted(&self.s3.send("PUT", &key, &source, b""))
        } else if interface == Interface::Rest {
            self.post("versions/restore", &json!({"path": path.as_str(), "version": version}))
        } else {
            self.library(self.client.versions().restore(&path, VersionId::new(version)))
        };
        self.record(&key, file.copy(), is_accepted);
        self.model.restored.insert(key);
    }

    fn delete_version(&mut self, interface: Interface) {
        let Some((key, index, file)) = self.pick_version() else { return };
        let version = file.version.unwrap();
        assert!(if interface == Interface::Library && self.is_restorable(&key) {
            let path = self.path(&self.model.path(&key));
            self.library(self.client.versions().delete(&path, VersionId::new(version)))
        } else {
            accepted(&self.s3.send("DELETE", &format!("{key}?versionId={version}"), &[], b""))
        });
        self.model.delete_version(&key, index);
        if index == 0 {
            self.model.prune(&key);
        }
    }

    fn restore_from_trash(&mut self, interface: Interface) {
        let items = block_on(self.client.trash().list(&self.path("")).next_page()).unwrap().unwrap_or_default();
        let restorable = items.iter().filter_map(|item| {
            let (key, file) = self.model.trash[&item.version?.get()].clone();
            assert!(!key.ends_with('/'), "the trash shows a directory marker");
            let has_alias = key_of_path(&item.path) != key;
            let is_possible = self.is_restorable(&key) || (has_alias && !self.model.is_below_file(&key));
            (is_possible && self.model.current(&key).is_none()).then_some((item.id, key, file))
        });
        let Some((id, key, file)) = self.pick(restorable) else { return };
        assert!(match interface {
            Interface::Rest => self.post("trash/restore", &json!({"id": id})),
            _ => self.library(self.client.trash().restore(id, None)),
        });
        self.model.write(&key, Some(file));
        self.model.restored.insert(key);
    }
}

//! Patches are folded into chunks, and survive failures, restores and salvage, with real processes.

mod bases;
mod disk_cache;
mod faults;
mod recovery;
mod space;

use std::collections::BTreeMap;

use client::Client;
use client::upload::{Source, UploadOptions};
use common::path::RemotePath;
use common::random::Random;
use dbfs_tests::{Installation, Ran, Shape, eventually, transient, until};
use proto::mounts::v1 as mounts;
use proto::names::v1::PatchRange;
use proto::objects::{Purpose, v1 as objects};

use crate::clients::connect;
use crate::settings::SMALL_SEGMENTS;
use crate::shared_cache::read_whole;

/// Also the chunk size of the files in these tests.
const MIB: usize = 1 << 20;
const FILE: &str = "/admin/file";
/// Three full chunks and a short one.
const LENGTH: usize = 3 * MIB + 70_001;

/// Patches need three supernodes.
const fn shape(clusters: u32, nodes: u32) -> Shape {
    Shape { supernodes: 3, clusters, nodes }
}

fn remote(path: &str) -> RemotePath {
    path.parse().unwrap()
}

struct FoldFixture {
    installation: Installation,
    client: Client,
    /// The acknowledged content of each file, by path.
    files: BTreeMap<String, Vec<u8>>,
    random: Random,
}

impl FoldFixture {
    async fn start(shape: Shape, overrides: &[(&str, &str)]) -> Self {
        let installation = Installation::start_with(shape, &[SMALL_SEGMENTS, overrides].concat());
        let client = connect(&installation).await;
        Self { installation, client, files: BTreeMap::new(), random: Random::seeded(1) }
    }

    /// Repeats a command until it succeeds.
    fn run(&self, line: &str) -> Ran {
        until(line, || self.installation.try_run(line.split_whitespace()))
    }

    fn generate(&self, length: usize) -> Vec<u8> {
        let mut content = vec![0; length];
        self.random.fill(&mut content);
        content
    }

    async fn upload(&mut self, path: &str, length: usize) {
        let content = self.generate(length);
        self.client.upload(Source::bytes(content.clone()), &remote(path), UploadOptions::default()).await.unwrap();
        self.files.insert(path.to_owned(), content);
    }

    /// Stores `/admin/KEY` as a multipart upload.
    async fn upload_parts(&mut self, key: &str, lengths: &[usize]) {
        use objects::change::Action;
        let path = format!("/admin/{key}");
        let change = |action| {
            let action = Some(action);
            self.client.objects().change(objects::Change {
                bucket: "admin".into(),
                key: key.into(),
                action,
                ..Default::default()
            })
        };
        let multipart_id = change(Action::CreateMultipart(Default::default())).await.unwrap().version;
        let contents = Vec::from_iter(lengths.iter().map(|length| self.generate(*length)));
        let mut parts = Vec::new();
        for (part_number, content) in (1..).zip(contents.clone()) {
            let part = objects::PartWrite { key: key.into(), multipart_id, part_number, digests: None };
            let options = UploadOptions { purpose: Some(Box::new(Purpose::Part(part))), ..UploadOptions::default() };
            parts
                .push(self.client.upload(Source::bytes(content), &remote(&path), options).await.unwrap().version.get());
        }
        change(Action::CompleteMultipart(objects::CompleteMultipart { multipart_id, parts, digests: None }))
            .await
            .unwrap();
        self.files.insert(path, contents.concat());
    }

    async fn rename(&mut self, from: &str, to: &str) {
        self.client.rename(&remote(from), &remote(to), false).await.unwrap();
        let content = self.files.remove(from).unwrap();
        self.files.insert(to.to_owned(), content);
    }

    /// Changes `path` through a new hard link, with a fold between two patches, and then removes `path`. Returns the
    /// path of the link.
    async fn replace_with_link(&mut self, path: &str) -> String {
        let (from, node) = self.look_up(path).await;
        let to = mounts::Place { directory: from.directory, name: format!("{}.link", from.name) };
        let request = mounts::Link { from: Some(from), number: node.inode.unwrap().number, to: Some(to) };
        self.change(mounts::change::Action::Link(request)).await;
        let link = format!("{path}.link");
        let content = self.files.remove(path).unwrap();
        self.files.insert(link.clone(), content);
        self.write(&link, 7, 10).await;
        assert_eq!(self.fold(&link).await, MIB, "one fold serves both names");
        self.write(&link, MIB + 7, 10).await;
        assert!(read_whole(&self.client, &remote(path)).await == self.files[&link], "{path}");
        self.run(&format!("rm --yes {path}"));
        self.run("trash empty --yes /admin");
        link
    }

    async fn look_up(&self, path: &str) -> (mounts::Place, mounts::Node) {
        let mut place = mounts::Place::default();
        let mut node = mounts::Node::default();
        for name in path.split('/').skip(1) {
            place = mounts::Place { directory: node.inode.map_or(1, |inode| inode.number), name: name.to_owned() };
            let request = mounts::LookupRequest { place: Some(place.clone()), in_place: true, ..Default::default() };
            node = self.client.mounts().lookup(request).await.unwrap().node.unwrap();
        }
        (place, node)
    }

    /// Applies `patch` to the current version of `path`.
    async fn send(&self, path: &str, patch: mounts::Patch) {
        let (place, node) = self.look_up(path).await;
        let entry = node.entry.unwrap();
        let target =
            mounts::Target { place: Some(place), inode: node.inode, if_digest: entry.digest, ..Default::default() };
        let patch = mounts::Patch { target: Some(target), base_version: entry.version, ..patch };
        self.change(mounts::change::Action::Patch(patch)).await;
    }

    async fn change(&self, action: mounts::change::Action) {
        let change = mounts::Change { action: Some(action), ..Default::default() };
        let request = mounts::ChangeFilesRequest { changes: vec![change], in_place: true, ..Default::default() };
        let key = self.client.upload_key().await.unwrap();
        self.client.mounts().change(key, request).await.unwrap().remove(0).unwrap();
    }

    async fn write(&mut self, path: &str, offset: usize, length: usize) {
        self.replace_range(path, offset, length, self.generate(length)).await;
    }

    async fn punch(&mut self, path: &str, offset: usize, length: usize) {
        self.replace_range(path, offset, length, Vec::new()).await;
    }

    async fn replace_range(&mut self, path: &str, offset: usize, length: usize, content: Vec<u8>) {
        let file = self.files.get_mut(path).unwrap();
        file.resize(file.len().max(offset + length), 0);
        file[offset..][..length].fill(0);
        file[offset..][..content.len()].copy_from_slice(&content);
        let ranges = vec![PatchRange { offset: offset as u64, length: length as u64, content: content.into() }];
        let size = file.len() as u64;
        self.send(path, mounts::Patch { ranges, size, ..Default::default() }).await;
    }

    async fn resize(&mut self, path: &str, size: usize) {
        let file = self.files.get_mut(path).unwrap();
        let truncated_to = (size < file.len()).then_some(size as u64);
        file.resize(size, 0);
        self.send(path, mounts::Patch { truncated_to, size: size as u64, ..Default::default() }).await;
    }

    /// Resolves `path` as a client does that knows no patches. That starts a fold, and waits for it for a while.
    fn demand_fold(&self, path: &str) -> impl Future<Output = Option<()>> + use<> {
        let client = self.client.clone();
        let bucket = remote(path).bucket().unwrap().to_owned();
        let request =
            objects::GetObjectRequest { bucket, path: path.into(), read_offset: Some(0), ..Default::default() };
        async move { transient(client.objects().get(request).await).map(drop) }
    }

    async fn is_folded(&self, path: &str) -> bool {
        let digest = self.client.stat(&remote(path)).await.unwrap().digest().unwrap();
        digest.bytes() == blake3::hash(&self.files[path]).as_bytes()
    }

    /// Folds `path`, checks its digest and its content, and returns how many bytes the leaders wrote for that.
    async fn fold(&self, path: &str) -> usize {
        let before = self.metric_sum("dbfs_fold_written_bytes_total");
        eventually(&format!("the fold of {path}"), async || self.demand_fold(path).await).await;
        assert!(self.is_folded(path).await, "{path}");
        self.assert_readable(path).await;
        self.metric_sum("dbfs_fold_written_bytes_total") - before
    }

    async fn assert_readable(&self, path: &str) {
        assert!(read_whole(&self.client, &remote(path)).await == self.files[path], "{path}");
    }

    fn clusters_of(&self, path: &str) -> Vec<String> {
        serde_json::from_value(self.run(&format!("stat --json {path}")).json()["clusters"].take()).unwrap()
    }

    /// The sum of `metric` over the running nodes.
    fn metric_sum(&self, metric: &str) -> usize {
        self.installation.metric_sum(metric) as usize
    }
}

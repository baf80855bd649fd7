//! A running installation as the target. Files are ordinary uploads by an administrator.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{self, Poll};
use std::{fmt, io};

use bytes::Bytes;
use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use client::Client;
use client::names::{self, Role};
use client::upload::{Condition, Source, UploadOptions};
use common::error::Kind;
use common::ids::{Digest, VersionId};
use common::path::RemotePath;
use common::shutdown::Shutdown;
use proto::error::ErrorCode;
use proto::metadata::MODIFIED_NANOS;
use proto::mounts::v1 as mounts;
use proto::objects::v1::change::Action;
use proto::objects::v1::{
    self as wire, Attributes, Change, CompleteMultipart, Description, Digests, GetObjectRequest, ListObjectsRequest,
    Object, ObjectWrite, Pair, PartWrite, Retention, SetRetention,
};
use proto::objects::{KEY_BYTES_MAX, Purpose, key_of_path, path_of_key};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::file::{Comparison, FileContent, FileReader};
use super::locks::Lock;
use super::report::Origin;
use super::tree::Entry;

/// The largest file that is buffered in memory for its upload. Larger files are streamed.
const BUFFERED_BYTES_MAX: u64 = 4 << 20;
/// The maximum number of concurrent streams. Each stream holds whole chunks in memory (P10).
const STREAMS_MAX: usize = 2;

/// A listing of one key also returns the keys that continue it, so its pages are small.
const VERSIONS_PER_PAGE: u32 = 64;

/// An S3 key and its bucket.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) bucket: String,
    pub(super) name: String,
}

impl Key {
    /// The key of the file at `path`. `rest` is as in [`Entry`].
    pub(super) fn of(path: &RemotePath, rest: Option<&str>) -> Self {
        let key = key_of_path(path);
        let name = match (rest, key.strip_suffix(path.name().unwrap_or_default())) {
            (Some(rest), Some(directory)) => format!("{directory}{rest}"),
            _ => key,
        };
        Self { bucket: path.bucket().unwrap_or_default().to_owned(), name }
    }

    fn request(&self, version: Option<u64>) -> GetObjectRequest {
        GetObjectRequest { bucket: self.bucket.clone(), key: self.name.clone(), version, ..Default::default() }
    }

    fn change(&self, action: Action) -> Change {
        Change { bucket: self.bucket.clone(), key: self.name.clone(), action: Some(action), ..Change::default() }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "/{}/{}", self.bucket, self.name)
    }
}

pub(super) struct Installation {
    pub(super) client: Client,
    /// The administrator who runs the salvage.
    pub(super) user: String,
    /// Whether the target's feature level lets an upload name its owner.
    accepts_owners: bool,
    runtime: Handle,
    streams: Semaphore,
    shutdown: Shutdown,
}

impl Installation {
    pub(super) async fn connect(context: &Context, profile: Option<&str>) -> Result<Self, Failure> {
        let client = context.connection(profile).await?.client;
        let user = client.users().whoami().await?;
        if user.role != Role::Admin {
            return Err(Failure::of(ErrorCode::Denied, "only an administrator can salvage into an installation")
                .hint("log in as an administrator, or salvage to a local directory"));
        }
        let (streams, shutdown) = (Semaphore::new(STREAMS_MAX), context.shutdown.clone());
        let accepts_owners = client.objects().remembers_imports().await?;
        Ok(Self { client, user: user.name, accepts_owners, runtime: Handle::current(), streams, shutdown })
    }

    /// Blocks until a request of [`Installation::client`] completes.
    pub(super) fn wait<T>(&self, request: impl Future<Output = Result<T, client::Error>>) -> Result<T, Failure> {
        Ok(self.runtime.block_on(request)?)
    }

    /// Like [`Installation::wait`], but returns `None` if the object of the request does not exist.
    pub(super) fn find<T>(
        &self,
        request: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<Option<T>, Failure> {
        match self.runtime.block_on(request) {
            Err(error) if error.kind() == Kind::NotFound => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    pub(super) fn stat(&self, path: &RemotePath) -> Result<Option<names::Entry>, Failure> {
        self.find(self.client.stat(path))
    }

    /// Whether `path` has a directory, or a file that is not lost.
    pub(super) fn has_intact(&self, path: &RemotePath) -> Result<bool, Failure> {
        Ok(self.stat(path)?.is_some_and(|found| !found.is_lost()))
    }

    /// One version of the file at `path`. `rest` is as in [`Entry`].
    pub(super) fn object(&self, path: &RemotePath, rest: Option<&str>, version: VersionId) -> Result<Object, Failure> {
        let version = Some(version.get());
        let request = match rest {
            Some(_) => Key::of(path, rest).request(version),
            None => GetObjectRequest { path: path.to_string(), version, ..Default::default() },
        };
        self.wait(self.client.objects().get(request))?.object.ok_or_else(|| client::Error::content_lost(path).into())
    }

    /// The digest of `version`, which may be in the trash; `None` if it does not exist or is damaged.
    pub(super) fn digest_of(&self, path: &RemotePath, version: VersionId) -> Result<Option<Digest>, Failure> {
        match self.find(self.client.open_reader(path, Some(version))) {
            Err(failure) if failure.exit == Exit::Integrity => Ok(None),
            reader => Ok(reader?.and_then(|reader| reader.entry().digest())),
        }
    }

    /// The versions and delete markers of `key`, newest first.
    pub(super) fn versions(&self, key: &Key) -> Result<Vec<Object>, Failure> {
        let mut request = ListObjectsRequest {
            bucket: key.bucket.clone(),
            prefix: key.name.clone(),
            limit: VERSIONS_PER_PAGE,
            versions: true,
            ..ListObjectsRequest::default()
        };
        let mut versions = Vec::new();
        while let Some(page) = self.find(self.client.objects().list(request.clone()))? {
            versions.extend(page.objects.into_iter().filter(|object| object.key == key.name));
            if !page.truncated || page.next_key > key.name {
                break;
            }
            request.after_key = page.next_key;
            request.after_version = page.next_version;
        }
        Ok(versions)
    }

    /// Changes `version` of `key`. Returns the id of the version or the upload that was changed or created.
    pub(super) fn change(&self, key: &Key, version: Option<u64>, action: Action) -> Result<u64, Failure> {
        Ok(self.wait(self.client.objects().change(Change { version, ..key.change(action) }))?.version)
    }

    /// Compares the file that `entry` would become at `path` with `content`.
    pub(super) fn compare(
        &self,
        path: &RemotePath,
        entry: &Entry,
        content: &FileContent,
    ) -> Result<Comparison, Failure> {
        let found = match entry.rest.as_deref() {
            Some(rest) => self.stat_key(&Key::of(path, Some(rest)))?,
            None => self.stat(path)?,
        };
        let Some(found) = found else { return Ok(Comparison::Absent) };
        match found.digest().filter(|_| found.size().get() == content.size()) {
            Some(digest) if content.has_digest(digest.bytes(), &self.shutdown)? => {
                Ok(found.version().filter(|_| found.is_lost()).map_or(Comparison::Same, Comparison::Lost))
            }
            _ => Ok(Comparison::Different),
        }
    }

    fn stat_key(&self, key: &Key) -> Result<Option<names::Entry>, Failure> {
        let object = self.find(self.client.objects().get(key.request(None)))?.and_then(|reply| reply.object);
        let found = object.filter(|object| !object.delete_marker).and_then(|object| object.entry);
        Ok(found.map(names::Entry::try_from).transpose()?)
    }

    pub(super) fn make_directory(&self, path: &RemotePath, entry: &Entry) -> Result<(), Failure> {
        let metadata = Self::decline_inheritance(entry.metadata.clone());
        // The salvage has created the bucket without the attributes of its directory.
        if path.components().count() == 1
            && self.stat(path)?.is_some_and(|bucket| bucket.metadata.keys().all(|key| key == MODIFIED_NANOS))
        {
            return self.wait(self.client.make_directory(path, metadata)).map(drop);
        }
        self.wait(self.client.files().ensure_directory(path, metadata)).map(drop)
    }

    /// 0 if nothing is at `path`.
    pub(super) fn inode_number(&self, path: &RemotePath) -> Result<u64, Failure> {
        let request = mounts::LookupRequest { path: path.to_string(), in_place: true, ..Default::default() };
        let node = self.wait(self.client.mounts().lookup(request))?.node;
        Ok(node.and_then(|node| node.inode).unwrap_or_default().number)
    }

    /// Gives the file `from` the further name `to`, as a mount does.
    pub(super) fn link(&self, from: &RemotePath, to: &RemotePath) -> Result<(), Failure> {
        let link =
            mounts::Link { from: Some(self.place(from)?), number: self.inode_number(from)?, to: Some(self.place(to)?) };
        self.change_file(mounts::change::Action::Link(link))
    }

    /// Marks `version`, the copy of `entry`, as incomplete if `entry` is (P15). Only a current version can be marked.
    fn carry_mark(&self, path: &RemotePath, entry: &Entry, version: u64) -> Result<(), Failure> {
        if !entry.is_incomplete || !self.client.mounts().fences_writes() {
            return Ok(());
        }
        let copy = self.stat(path)?.filter(|found| found.version() == Some(VersionId::new(version)));
        let Some(digest) = copy.and_then(|copy| copy.digest()) else { return Ok(()) };
        self.change_file(mounts::change::Action::SetAttributes(mounts::SetAttributes {
            place: Some(self.place(path)?),
            number: self.inode_number(path)?,
            incomplete_digest: digest.bytes().to_vec().into(),
            ..Default::default()
        }))
    }

    fn place(&self, path: &RemotePath) -> Result<mounts::Place, Failure> {
        let directory = self.inode_number(&path.parent().unwrap_or_else(RemotePath::root))?;
        Ok(mounts::Place { directory, name: path.name().unwrap_or_default().to_owned() })
    }

    fn change_file(&self, action: mounts::change::Action) -> Result<(), Failure> {
        let change = mounts::Change { action: Some(action), ..Default::default() };
        let request = mounts::ChangeFilesRequest { changes: vec![change], in_place: true, ..Default::default() };
        let outcomes = self.wait(self.client.mounts().change(self.wait(self.client.upload_key())?, request))?;
        Ok(outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?)
    }

    /// Keeps an entry that had no owner or mode from taking those of its directory.
    fn decline_inheritance(metadata: BTreeMap<String, String>) -> BTreeMap<String, String> {
        proto::metadata::OF_ACCESS.into_iter().map(|key| (key.to_owned(), String::new())).chain(metadata).collect()
    }

    /// Writes a file with its S3 key, headers, tags and ETag (P13). An imported file also keeps its id and time.
    pub(super) fn write(
        &self,
        path: &RemotePath,
        entry: &Entry,
        content: &FileContent,
        condition: Condition,
    ) -> Result<(), Failure> {
        let key = Key::of(path, entry.rest.as_deref());
        let may_import = entry.origin == Origin::Tree && key.name.len() <= KEY_BYTES_MAX;
        let origin = entry.attributes.origin.clone().filter(|origin| may_import && !origin.source.is_empty());
        let by_path = (entry.rest.is_none() && origin.is_none()).then_some(path);
        let attributes = Attributes { origin, ..Attributes::default() };
        let version = self.write_version(&key, by_path, entry, content, attributes, condition)?;
        self.carry_mark(path, entry, version)
    }

    /// Writes a version with its lock, at the position in `origin`. Returns its number.
    pub(super) fn import(
        &self,
        key: &Key,
        entry: &Entry,
        content: &FileContent,
        origin: wire::Origin,
    ) -> Result<u64, Failure> {
        let attributes = Attributes {
            origin: Some(Box::new(origin)),
            retention: entry.attributes.retention.map(|retention| Retention { until_millis: 0, ..retention }),
            legal_hold: entry.attributes.legal_hold,
            ..Attributes::default()
        };
        let version = self.write_version(key, None, entry, content, attributes, Condition::Any)?;
        self.carry_mark(&entry.path, entry, version).map(|()| version)
    }

    /// Adds the owner, headers, tags and digests of `entry` to `attributes`. Writes it at `by_path`, or else at `key`.
    fn write_version(
        &self,
        key: &Key,
        by_path: Option<&RemotePath>,
        entry: &Entry,
        content: &FileContent,
        attributes: Attributes,
        condition: Condition,
    ) -> Result<u64, Failure> {
        // Pre-release builds did not reserve any metadata keys. If this build refuses an entry, prefix its key.
        let rename = |(key, value): (&String, &String)| {
            let prefix = if proto::metadata::is_allowed(key, value) { "" } else { "salvaged." };
            (format!("{prefix}{key}"), value.clone())
        };
        let metadata = Self::decline_inheritance(entry.metadata.iter().map(rename).collect());
        let Attributes { digests, headers, tags, parts, .. } = entry.attributes.clone();
        let owner = entry.owner.clone().filter(|owner| self.accepts_owners && *owner != self.user).unwrap_or_default();
        let mut attributes = Attributes { headers, tags, owner, ..attributes };
        if parts > 0 && !content.has_patches() && key.name.len() <= KEY_BYTES_MAX {
            let metadata = metadata.into_iter().map(|(name, value)| Pair::new(name, value)).collect();
            let description = Description { metadata, attributes: Some(attributes) };
            return self.write_parts(key, description, digests, condition, content);
        }
        attributes.digests = digests.filter(|_| parts == 0);
        let Some(path) = by_path else {
            let object = ObjectWrite { key: key.name.clone(), attributes: Some(attributes), ..ObjectWrite::default() };
            let path = path_of_key(&key.bucket, &key.name)?;
            return self.upload(&path, Some(Purpose::Object(object)), metadata, condition, content);
        };
        let purpose = (attributes != Attributes::default()).then_some(Purpose::File(attributes));
        self.upload(path, purpose, metadata, condition, content)
    }

    /// Locks `version` of `key`, or else its current version. Never weakens a lock that it already has.
    pub(super) fn lock(&self, key: &Key, version: Option<u64>, lock: Lock) -> Result<(), Failure> {
        let found =
            self.wait(self.client.objects().get(key.request(version)))?.object.and_then(|object| object.attributes);
        let present = found.unwrap_or_default();
        let earlier = Retention { until_millis: 0, ..present.retention.unwrap_or_default() };
        let stronger = |wanted: Retention| Retention {
            compliance: wanted.compliance || earlier.compliance,
            until_wall_millis: wanted.until_wall_millis.max(earlier.until_wall_millis),
            until_millis: 0,
        };
        let retention = lock.retention.map(stronger).filter(|retention| *retention != earlier);
        let actions = [
            (lock.legal_hold && !present.legal_hold).then_some(Action::SetLegalHold(true)),
            retention.is_some().then_some(Action::SetRetention(SetRetention { retention })),
        ];
        actions.into_iter().flatten().try_for_each(|action| self.change(key, version, action).map(drop))
    }

    /// Repeats a multipart upload, because its ETag depends on the parts.
    fn write_parts(
        &self,
        key: &Key,
        description: Description,
        digests: Option<Digests>,
        condition: Condition,
        content: &FileContent,
    ) -> Result<u64, Failure> {
        let path = path_of_key(&key.bucket, &key.name)?;
        let is_import = description.attributes.as_ref().is_some_and(|attributes| attributes.origin.is_some());
        let create = if is_import { Action::ImportMultipart } else { Action::CreateMultipart };
        let multipart_id = self.change(key, None, create(description))?;
        let put = |(part_number, part): (u32, FileContent)| {
            let purpose = Purpose::Part(PartWrite { key: key.name.clone(), multipart_id, part_number, digests: None });
            self.upload(&path, Some(purpose), BTreeMap::new(), Condition::default(), &part)
        };
        let completed = (1..).zip(content.parts()).map(put).collect::<Result<_, _>>().and_then(|parts| {
            let change = key.change(Action::CompleteMultipart(CompleteMultipart { multipart_id, parts, digests }));
            self.wait(self.client.objects().change(Change { condition: Some(condition.into()), ..change }))
        });
        if completed.is_err() {
            // An upload that cannot be aborted expires.
            let _ = self.change(key, None, Action::AbortMultipart(multipart_id));
        }
        Ok(completed?.version)
    }

    /// Returns the id of the new version.
    fn upload(
        &self,
        path: &RemotePath,
        purpose: Option<Purpose>,
        metadata: BTreeMap<String, String>,
        condition: Condition,
        content: &FileContent,
    ) -> Result<u64, Failure> {
        let (size, mut reader, shutdown) = (content.size(), content.open(&self.shutdown)?, self.shutdown.clone());
        let purpose = purpose.map(Box::new);
        let options = UploadOptions { condition, metadata, purpose, shutdown, ..UploadOptions::default() };
        let failure = Arc::new(OnceLock::new());
        let (source, _permit) = if size <= BUFFERED_BYTES_MAX {
            let blocks: Vec<_> = std::iter::from_fn(|| reader.read().transpose()).collect::<Result<_, _>>()?;
            (Source::bytes(blocks.concat()), None)
        } else {
            let stream = Stream { reader, unread: Bytes::new(), failure: Arc::clone(&failure) };
            (Source::stream(stream), Some(self.runtime.block_on(self.streams.acquire())))
        };
        let uploaded = self.wait(self.client.upload(source, path, options));
        uploaded.map(|receipt| receipt.version.get()).map_err(|other| failure.get().cloned().unwrap_or(other))
    }
}

/// A file as the source of an upload. If the file cannot be verified, the stream fails and the upload is aborted.
struct Stream {
    reader: FileReader,
    unread: Bytes,
    failure: Arc<OnceLock<Failure>>,
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut task::Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            let read = tokio::task::block_in_place(|| self.reader.read());
            let read = read.map_err(|failure| io::Error::other(self.failure.get_or_init(|| failure).clone()))?;
            self.unread = read.unwrap_or_default().into();
        }
        let length = self.unread.len().min(out.remaining());
        out.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

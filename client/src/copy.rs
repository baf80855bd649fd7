//! Copies files. Within a bucket, the supernodes create a version that shares the source's content, and no bytes move.
//! Between buckets, the content streams through this process from a download into an upload.
//!
//! Invariant (P3): the upload sees the end of its input only after the download has verified the whole source, so a
//! failed download never publishes a partial copy.

use std::io;

use bytes::Bytes;
use common::error::Kind;
use common::ids::{Digest, VersionId};
use common::path::RemotePath;
use common::shutdown::Shutdown;
use common::units::ByteCount;
use futures::future::{BoxFuture, Either};
use futures::{FutureExt, TryFutureExt};
use proto::metadata::{EXECUTABLE, MODE, NT_ACL, OF_ACCESS, OF_ACLS, for_copy};
use proto::objects::v1::{self as wire, change::Action};
use proto::objects::{Purpose, alias, is_name, key_of_copy, path_of_key, remainder_of_alias};
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::io::StreamReader;
use utoipa::ToSchema;

use crate::client::Client;
use crate::describe::{describe, describe_source};
use crate::download::Sink;
use crate::error::Error;
use crate::handles::Files;
use crate::json;
use crate::names::Entry;
use crate::progress::Progress;
use crate::snapshots::{check_writable, live_bucket};
use crate::upload::{Condition, FAILOVERS_MAX, SendScope, Source, UploadOptions, UploadReceipt};

/// The buffer between the download and the upload. A file up to this size is uploaded from memory, so that the
/// supernodes can store it inline.
const PIPE_BYTES: usize = 1 << 20;
/// How far the download may run ahead of the upload.
const DOWNLOAD_WINDOW: ByteCount = ByteCount::mib(16);

/// The options of a copy. The default copies the current version, and creates or replaces the target.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CopyOptions {
    /// The version of the source; `None` for the current one.
    pub version: Option<VersionId>,
    /// The precondition on the target.
    pub condition: Condition,
    /// The counters that a copy between buckets updates.
    pub progress: Progress,
    /// Aborts a copy between buckets when it fires.
    pub shutdown: Shutdown,
    /// The chunk size of a copy between buckets, a power of two of at least 1 MiB. The copy then holds at most three
    /// chunks and 1 MiB in memory. `None` for the largest size.
    pub chunk_size_max: Option<ByteCount>,
}

/// The version that a copy has created.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = RestoredVersion)]
#[non_exhaustive]
pub struct Copied {
    /// The path of the copy.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The new version.
    #[schema(value_type = u64)]
    pub version: VersionId,
    /// The length of the content.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
}

impl Entry {
    /// Whether this file stands for its directory in S3. Only [`Files::list_with_markers`] lists such files.
    pub fn is_marker(&self) -> bool {
        self.is_file() && self.size().get() == 0 && self.path.name() == Some(&alias("", 0))
    }

    /// Whether the name may be the alias of an S3 key that collides with a directory. Copy such a file last, or it
    /// takes the directory's name.
    pub fn may_collide(&self) -> bool {
        let name = self.path.name().unwrap_or_default();
        // The alias of a long name is truncated, and does not reveal its key.
        remainder_of_alias(name).map_or(name.len() > 200 && name.contains('~'), |rest| is_name(&rest))
    }
}

impl Client {
    /// Whether the content of `file` has the BLAKE3 `digest`. If the file [has parts](Entry::has_parts), reads it to
    /// compute the digest. A [lost](Entry::is_lost) file has no content.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use common::ids::Digest;
    /// let expected = Digest::new(*blake3::hash(b"hello").as_bytes());
    /// let is_expected: bool = client.has_content(&client.stat(&path).await?, expected).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The same as for [`Client::download`].
    pub fn has_content<'a>(&'a self, file: &'a Entry, digest: Digest) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move { Ok(!file.is_lost() && self.files().content_digest(file).await? == Some(digest)) })
    }
}

impl<'a> Files<'a> {
    /// Copies the file `from` with its metadata, S3 headers and tags to `to`, and creates missing directories. The copy
    /// appears atomically, and counts against quotas with its full size. If both paths end in the same alias, the copy
    /// keeps the S3 key, so its path may differ from `to`. A copy between buckets uses 17 MiB more memory than an
    /// upload from a stream.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Full`, `Conflict` if the condition is false. `E_INCOMPLETE` if a write of the source was
    /// refused, and the copy would replace a file or be in another bucket.
    /// Between buckets, the errors of [`Client::download`] and [`Client::upload`].
    pub fn copy(
        self,
        from: &'a RemotePath,
        to: &'a RemotePath,
        options: CopyOptions,
    ) -> BoxFuture<'a, Result<Copied, Error>> {
        Box::pin(async move {
            check_writable(to)?;
            if live_bucket(from) == to.bucket() {
                let outcome = self.0.objects().change(copy_change(from, to, &options)?).await;
                return self.finish_copy(to, options.condition, outcome).await;
            }
            // The upload cannot repeat a long stream in another cluster, but the source can be read again.
            for _ in 0..FAILOVERS_MAX {
                match Box::pin(self.stream_copy(from, to, options.clone())).await {
                    Err(error) if error.is_cluster_unreachable() => {
                        self.0.0.waits.report_restart(to, &options.progress, &error);
                    }
                    outcome => return outcome,
                }
            }
            Box::pin(self.stream_copy(from, to, options)).await
        })
    }

    /// Like [`Files::copy`], but batches many (source, target) pairs into few requests. The two paths of a pair must
    /// be in one bucket; the source may be in a snapshot of it. Returns the result of each pair.
    ///
    /// # Errors
    /// A whole request failed. Some files may have been copied.
    pub async fn copy_within_bucket(
        self,
        pairs: &[(RemotePath, RemotePath)],
        options: &CopyOptions,
    ) -> Result<Vec<Result<Copied, Error>>, Error> {
        let changes = pairs.iter().map(|(from, to)| copy_change(from, to, options)).collect::<Result<_, _>>()?;
        let outcomes = self.0.objects().change_all(changes).await?;
        let mut results = Vec::new();
        for ((_, to), outcome) in pairs.iter().zip(outcomes) {
            results.push(self.finish_copy(to, options.condition, outcome).await);
        }
        Ok(results)
    }

    /// The result of a copy within a bucket.
    async fn finish_copy(
        self,
        to: &RemotePath,
        condition: Condition,
        outcome: Result<wire::Outcome, Error>,
    ) -> Result<Copied, Error> {
        match outcome {
            Ok(outcome) => Ok(parse_copied(to, &outcome)),
            Err(error) => Err(condition.explain_failure(&self.0.0, to, error).await),
        }
    }

    /// Returns the entry of one version of the file at `path`. Needs the right `read`.
    ///
    /// # Errors
    /// `NotFound`, `NotAFile`.
    pub async fn stat_version(self, path: &RemotePath, version: VersionId) -> Result<Entry, Error> {
        Ok(self.0.objects().resolve(path, Some(version)).await?.0)
    }

    /// Whether two files have the same content. If a file [has parts](Entry::has_parts), its digest may
    /// not be enough to decide. This method then reads that file. A [lost](Entry::is_lost) file equals no other.
    ///
    /// # Errors
    /// The errors of [`Client::download`].
    fn have_same_content(self, one: &'a Entry, other: &'a Entry) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            if !one.is_file() || !other.is_file() || one.size() != other.size() || one.is_lost() || other.is_lost() {
                return Ok(false);
            }
            Ok(one.digest() == other.digest() || self.content_digest(one).await? == self.content_digest(other).await?)
        })
    }

    /// Whether `target` has the content and the attributes that a copy of `source` would have. Reads content only if
    /// the digests differ, and a file [has parts](Entry::has_parts).
    ///
    /// # Errors
    /// The errors of [`Client::download`].
    pub fn is_copy_of(self, target: &'a Entry, source: &'a Entry) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            // Within a bucket, copying again is cheaper than reading a multipart object to compare it.
            let may_read =
                (source.has_parts() || target.has_parts()) && live_bucket(&source.path) != target.path.bucket();
            let is_lost = source.is_lost() || target.is_lost();
            if is_lost || source.size() != target.size() || (source.digest() != target.digest() && !may_read) {
                return Ok(false);
            }
            let has_attributes = match self.has_attributes_of(target, source).await {
                // A caller who may only list the target sees nothing but its metadata.
                Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Denied) => true,
                compared => compared?,
            };
            Ok(has_attributes && self.have_same_content(source, target).await?)
        })
    }

    /// Whether `target` has the metadata, the S3 headers, the tags and the key that a copy of `source` would have.
    ///
    /// # Errors
    /// `NotFound` if the caller may not read both files.
    fn has_attributes_of(self, target: &'a Entry, source: &'a Entry) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            if !has_metadata_of(target, source) {
                return Ok(false);
            }
            let object = |file: &'a Entry| describe(&self.0.0, &file.path, file.version());
            let (original, copy) = tokio::try_join!(object(source), object(target))?;
            let has_key = key_of_copy(&original.key, &source.path, &target.path).is_none_or(|key| key == copy.key);
            let [original, copy] = [original, copy].map(|object| object.attributes.unwrap_or_default());
            Ok(has_key && (original.headers, original.tags) == (copy.headers, copy.tags))
        })
    }

    /// The BLAKE3 digest of the content of `file`.
    async fn content_digest(self, file: &Entry) -> Result<Option<Digest>, Error> {
        if !file.has_parts() {
            return Ok(file.digest());
        }
        let (_, content) = self.0.objects().resolve(&file.path, file.version()).await?;
        let (writer, mut reader) = tokio::io::duplex(PIPE_BYTES);
        let hashing = async {
            let (mut hasher, mut buffer) = (blake3::Hasher::new(), vec![0; PIPE_BYTES]);
            // Reading from a pipe in memory cannot fail.
            while let Ok(count @ 1..) = reader.read(&mut buffer).await {
                hasher.update(buffer.get(..count).unwrap_or_default());
            }
            Ok(Digest::new(*hasher.finalize().as_bytes()))
        };
        let download = self.0.objects().read(content, None, Sink::writer_with_window(writer, DOWNLOAD_WINDOW));
        Ok(Some(tokio::try_join!(download, hashing)?.1))
    }

    async fn stream_copy(self, from: &RemotePath, to: &RemotePath, options: CopyOptions) -> Result<Copied, Error> {
        let CopyOptions { version, condition, progress, shutdown, chunk_size_max } = options;
        let resolving = async {
            let (source, content) = self.0.objects().resolve(from, version).await?;
            source.require_content()?;
            let object = match describe_source(&self.0.0, from, source.version()).await {
                // An append has superseded the version, and has kept its key, its headers and its tags.
                Err(error) if error.kind() == Kind::NotFound && version.is_none() => {
                    without_digests(describe_source(&self.0.0, from, None).await?)
                }
                object => object?,
            };
            Ok((source, content, object))
        };
        let (source, content, object) = shutdown.guard(resolving).await.unwrap_or(Err(Error::Interrupted))?;
        let purpose = purpose_of_copy(object, from, to).map(Box::new);
        let key = match purpose.as_deref() {
            Some(Purpose::Object(object)) => Some(object.key.clone()),
            _ => None,
        };
        let bucket = bucket_of(to)?;
        let of_key = key.as_ref().map(|key| path_of_key(&bucket, key)).transpose();
        let of_key = of_key.map_err(|error| Error::Invalid(error.to_string()))?;
        let to = of_key.as_ref().unwrap_or(to);
        let metadata = for_copy(source.metadata.clone());
        let options = UploadOptions { condition, metadata, purpose, progress, shutdown, ..UploadOptions::default() };
        let (writer, mut reader) = tokio::io::duplex(PIPE_BYTES);
        let window = chunk_size_max.map_or(DOWNLOAD_WINDOW, |chunk_size| chunk_size.min(DOWNLOAD_WINDOW));
        let download = self.0.objects().read(content, None, Sink::writer_with_window(writer, window));
        let receipt = if source.size().get() <= PIPE_BYTES as u64 {
            options.shutdown.guard(download).await.unwrap_or(Err(Error::Interrupted))?;
            let mut bytes = Vec::new();
            reader.read_to_end(&mut bytes).await.map_err(|error| Error::local("read", "the source", error))?;
            self.0.upload(Source::bytes(bytes), to, options).await?
        } else {
            let scope = chunk_size_max.map_or(SendScope::WholeFile, |size| SendScope::InChunksOf(size.get()));
            self.upload_from_pipe(download, reader, to, options, scope).await?
        };
        if receipt.size != source.size() || (!source.has_parts() && Some(receipt.digest) != source.digest()) {
            return Err(Error::WrongDigest { path: to.clone() });
        }
        let mut path = receipt.path;
        if let Some(key) = key {
            // Only the supernodes know whether the key has an alias. The copy exists even if the caller may not ask.
            let found = self.0.objects().get(wire::GetObjectRequest { bucket, key, ..Default::default() }).await;
            path = found.ok().and_then(|reply| reply.object?.entry?.path.parse().ok()).unwrap_or(path);
        }
        Ok(Copied { path, version: receipt.version, size: receipt.size })
    }

    /// Uploads the bytes that `download` writes to `pipe`.
    async fn upload_from_pipe(
        self,
        download: BoxFuture<'_, Result<(), Error>>,
        pipe: impl AsyncRead + Send + 'static,
        to: &RemotePath,
        options: UploadOptions,
        scope: SendScope,
    ) -> Result<UploadReceipt, Error> {
        let (verified, verdict) = tokio::sync::oneshot::channel::<Bytes>();
        let end = StreamReader::new(verdict.map_err(io::Error::other).into_stream());
        let source = Source::restartable_stream(pipe.chain(end));
        let upload = self.0.run_upload(source, to, options, scope, None).map_ok(|it| it.receipt);
        match futures::future::select(upload, download).await {
            Either::Left((uploaded, _)) => uploaded,
            Either::Right((Ok(()), upload)) => {
                // The receiver is gone if the upload has already failed.
                let _ = verified.send(Bytes::new());
                upload.await
            }
            Either::Right((Err(error), upload)) => {
                drop(verified);
                // The upload now fails to read its input, and aborts. A write error in the download means that the
                // upload failed first and closed the pipe.
                match (upload.await, &error) {
                    (Err(cause), Error::Local { .. }) => Err(cause),
                    _ => Err(error),
                }
            }
        }
    }
}

/// Ignores the mode, the ACL and the owner that a copy takes from its directory, or from the file that it replaces.
fn has_metadata_of(target: &Entry, source: &Entry) -> bool {
    let wanted = for_copy(source.metadata.clone());
    let mut found = for_copy(target.metadata.clone());
    let keeps_mode = found.contains_key(MODE) && !wanted.contains_key(MODE);
    let is_kept = |key: &str| {
        OF_ACCESS.contains(&key) || key == NT_ACL || (keeps_mode && (key == EXECUTABLE || OF_ACLS.contains(&key)))
    };
    found.retain(|key, _| wanted.contains_key(key) || !is_kept(key));
    found == wanted
}

fn without_digests(mut object: wire::Object) -> wire::Object {
    if let Some(digests) = object.attributes.as_mut().and_then(|attributes| attributes.digests.as_mut()) {
        *digests = wire::Digests::default();
    }
    object
}

/// Carries the key and the attributes of `source` to its copy. Returns `None` if the path alone says everything.
fn purpose_of_copy(source: wire::Object, from: &RemotePath, to: &RemotePath) -> Option<Purpose> {
    let wire::Attributes { digests, headers, tags, parts, .. } = source.attributes.unwrap_or_default();
    // The copy has no parts, so the digests of a multipart object do not describe it.
    let digests = digests.map(|digests| if parts == 0 { digests } else { wire::Digests::default() });
    let attributes = wire::Attributes { digests, headers, tags, ..Default::default() };
    match key_of_copy(&source.key, from, to) {
        Some(key) => {
            Some(Purpose::Object(wire::ObjectWrite { key, attributes: Some(attributes), ..Default::default() }))
        }
        None if attributes == wire::Attributes::default() => None,
        None => Some(Purpose::File(attributes)),
    }
}

pub(crate) fn bucket_of(path: &RemotePath) -> Result<String, Error> {
    path.bucket().map(str::to_owned).ok_or_else(|| Error::Invalid("/ is not in a bucket".to_owned()))
}

fn copy_change(from: &RemotePath, to: &RemotePath, options: &CopyOptions) -> Result<wire::Change, Error> {
    let from_version = options.version.map(VersionId::get);
    let copy = wire::CopyFile { from: from.to_string(), from_version, to: to.to_string() };
    Ok(wire::Change {
        bucket: bucket_of(to)?,
        condition: Some(options.condition.into()),
        action: Some(Action::CopyFile(copy)),
        ..wire::Change::default()
    })
}

fn parse_copied(to: &RemotePath, outcome: &wire::Outcome) -> Copied {
    Copied {
        path: outcome.path.parse().ok().filter(|_| !outcome.path.is_empty()).unwrap_or_else(|| to.clone()),
        version: VersionId::new(outcome.version),
        size: ByteCount::new(outcome.size),
    }
}

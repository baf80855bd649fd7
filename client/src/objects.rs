//! The calls of `objects.proto`, on which the S3 gateway is built.

use bytes::Bytes;
use common::ids::VersionId;
use common::path::RemotePath;
use futures::future::BoxFuture;
use prost::Message;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::error::RpcError;
use proto::names::v1::{ResolveReply, ResolveRequest};
use proto::objects::v1 as wire;

use crate::download::{self, ByteRange, DownloadOptions, Sink};
use crate::error::Error;
use crate::handles::Objects;
use crate::names::Entry;
use crate::routing::CallSpec;
use crate::upload::{SendScope, Source, UploadOptions, UploadReceipt};

/// Changes are combined into requests of up to this size.
const BATCH_BYTES_MAX: usize = 32 << 10;

type Reply<'a, T> = BoxFuture<'a, Result<T, Error>>;

impl<'a> Objects<'a> {
    /// Verifies a signature. Only a gateway may call this.
    pub fn authenticate(self, request: wire::AuthenticateRequest) -> Reply<'a, wire::AuthenticateReply> {
        Box::pin(self.0.read("verify signature", request))
    }

    /// Returns the CORS rules of `bucket`. Only a gateway may call this.
    pub fn cors_rules(self, bucket: &str) -> Reply<'a, wire::CorsRules> {
        let request = wire::GetCorsRulesRequest { bucket: bucket.to_owned() };
        Box::pin(self.0.read("get CORS rules", request))
    }

    /// Returns the settings of a bucket.
    pub fn bucket_settings(self, request: wire::GetBucketSettingsRequest) -> Reply<'a, wire::GetBucketSettingsReply> {
        let (router, of_leader) = (&self.0.0, request.with_encryption);
        let spec = CallSpec { of_leader, ..CallSpec::any("get bucket settings", router.supernodes()) };
        Box::pin(router.ask(spec, request))
    }

    /// Returns one version of a key. With `read_offset`, set `patch_bytes_max` to [`download::FIRST_WINDOW_BYTES`], or
    /// the call waits until the patches of the version are folded.
    pub fn get(self, request: wire::GetObjectRequest) -> Reply<'a, wire::GetObjectReply> {
        self.0.0.get_object(request)
    }

    /// Like [`crate::Client::upload`], but stores `content` as one chunk, and commits nothing before its publication.
    pub fn put(self, content: Bytes, to: &'a RemotePath, options: UploadOptions) -> Reply<'a, UploadReceipt> {
        let upload = self.0.run_upload(Source::bytes(content), to, options, SendScope::OneChunk, None);
        Box::pin(async move { Ok(upload.await?.receipt) })
    }

    /// Whether the supernodes remember imports, and answer [`Objects::find_import`].
    pub fn remembers_imports(self) -> Reply<'a, bool> {
        Box::pin(self.0.0.has_new_level())
    }

    /// Admin: tells whether a key has ever imported a version.
    pub fn find_import(self, request: wire::FindImportRequest) -> Reply<'a, wire::FindImportReply> {
        Box::pin(self.0.read("find import", request))
    }

    /// Resolves the current version of the file at `path`, or else `version`, for [`Objects::read`]. Unlike the id in
    /// an entry, the result stays readable when appends supersede the version.
    pub fn resolve(self, path: &'a RemotePath, version: Option<VersionId>) -> Reply<'a, (Entry, ResolveReply)> {
        Box::pin(async move {
            let request = ResolveRequest {
                path: path.to_string(),
                version: version.map(VersionId::get),
                takes_content: true,
                part_offset: Some(0),
                patch_bytes_max: download::FIRST_WINDOW_BYTES,
                ..ResolveRequest::default()
            };
            let reply = Box::pin(self.0.0.resolve(request)).await?;
            let entry =
                Entry::try_from(reply.entry.clone().ok_or_else(|| Error::protocol("a file without an entry"))?)?;
            if entry.is_file() { Ok((entry, reply)) } else { Err(Error::NotAFile(path.clone())) }
        })
    }

    /// Like [`crate::Client::download`], but reads `content`, a version that [`Objects::get`] has already resolved.
    pub fn read(self, content: ResolveReply, range: Option<ByteRange>, sink: Sink) -> Reply<'a, ()> {
        Box::pin(async move {
            let path = content.entry.as_ref().and_then(|entry| entry.path.parse::<RemotePath>().ok());
            let path = path.ok_or_else(|| Error::protocol("an object without a path"))?;
            let options = DownloadOptions { range, ..DownloadOptions::default() };
            download::run(&self.0.0, &path, Some(content), sink, options).await.map(drop)
        })
    }

    /// Returns one page of keys or versions.
    pub fn list(self, request: wire::ListObjectsRequest) -> Reply<'a, wire::ListObjectsReply> {
        Box::pin(self.0.read("list objects", request))
    }

    /// Returns one page of unfinished multipart uploads.
    pub fn list_multipart_uploads(
        self,
        request: wire::ListMultipartUploadsRequest,
    ) -> Reply<'a, wire::ListMultipartUploadsReply> {
        Box::pin(self.0.read("list multipart uploads", request))
    }

    /// Returns one page of parts.
    pub fn list_parts(self, request: wire::ListPartsRequest) -> Reply<'a, wire::ListPartsReply> {
        Box::pin(self.0.read("list parts", request))
    }

    /// Applies one change.
    pub fn change(self, change: wire::Change) -> Reply<'a, wire::Outcome> {
        Box::pin(async move {
            let outcome = self.change_all(vec![change]).await?.pop();
            outcome.unwrap_or_else(|| Err(Error::protocol("a change without an outcome")))
        })
    }

    /// Applies `changes` in order, in as few requests as possible, and returns the result of each. If the call as a
    /// whole fails, some changes may have been applied.
    pub fn change_all(self, changes: Vec<wire::Change>) -> Reply<'a, Vec<Result<wire::Outcome, Error>>> {
        const CALL: &str = "change objects";
        Box::pin(async move {
            let mut results = Vec::with_capacity(changes.len());
            for request in pack_requests(changes) {
                let count = request.changes.len();
                let reply = self.0.change(CALL, request).await?;
                if reply.outcomes.len() != count {
                    return Err(Error::protocol("a batch reply with the wrong number of results"));
                }
                results.extend(reply.outcomes.into_iter().map(|mut outcome| match outcome.refusal.take() {
                    Some(refusal) => Err(Error::Call { call: CALL, source: Box::new(RpcError::from(refusal)) }),
                    None => Ok(outcome),
                }));
            }
            Ok(results)
        })
    }

    /// Deletes a bucket that has no files and no history, together with its trash and unfinished multipart uploads.
    pub fn delete_bucket(self, bucket: &str) -> Reply<'a, ()> {
        let action = Some(wire::change::Action::DeleteBucket(wire::Unit {}));
        let change = wire::Change { bucket: bucket.to_owned(), action, ..wire::Change::default() };
        Box::pin(async move {
            while self.change(change.clone()).await?.more {}
            Ok(())
        })
    }
}

/// Packs `changes` into requests that stay within the servers' limits.
fn pack_requests(changes: Vec<wire::Change>) -> Vec<wire::ChangeObjectsRequest> {
    let (mut requests, mut bytes) = (Vec::<wire::ChangeObjectsRequest>::new(), 0);
    for change in changes {
        let length = change.encoded_len();
        match requests.last_mut() {
            Some(last) if last.changes.len() < ITEMS_PER_REQUEST_MAX && bytes + length <= BATCH_BYTES_MAX => {
                last.changes.push(change);
                bytes += length;
            }
            _ => {
                requests.push(wire::ChangeObjectsRequest { changes: vec![change] });
                bytes = length;
            }
        }
    }
    requests
}

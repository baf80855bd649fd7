//! The calls of `mounts.proto`, on which the mount is built.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::ids::VersionId;
use common::path::RemotePath;
use futures::future::BoxFuture;

use proto::load::v1::{GetUnixNamesRequest, ReportUnixUsersRequest};
use proto::mounts::v1 as wire;
use proto::names::v1::ResolveReply;

use crate::disk_cache::DiskCache;
use crate::download::{CachedFile, Reader};
use crate::error::Error;
use crate::handles::Mounts;
use crate::routing::CallSpec;
use crate::upload::{self, UploadKey};

type Reply<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// Sorts the mounts of all pages. A supernode of release 0.4.0 ignores the token, so a mount may appear twice.
fn merge_pages(mut mounts: Vec<wire::MountStatus>) -> Vec<wire::MountStatus> {
    mounts.sort_by_cached_key(|status| (status.mount.as_ref().map(|mount| mount.path.clone()), status.mount_id));
    mounts.dedup_by_key(|status| status.mount_id);
    mounts
}

impl<'a> Mounts<'a> {
    /// Returns one file or directory.
    pub fn lookup(self, request: wire::LookupRequest) -> Reply<'a, wire::LookupReply> {
        upload::look_up_node(&self.0.0, request)
    }

    /// Returns one page of a directory.
    pub fn read_directory(self, request: wire::ReadDirectoryRequest) -> Reply<'a, wire::ReadDirectoryReply> {
        Box::pin(self.0.read("read directory", request))
    }

    /// Returns the space that writes to the directory with this inode number may use.
    pub fn space(self, directory: u64) -> Reply<'a, wire::Space> {
        self.space_with(wire::GetSpaceRequest { directory, ..Default::default() })
    }

    /// Like [`Mounts::space`], with all options.
    pub fn space_with(self, request: wire::GetSpaceRequest) -> Reply<'a, wire::Space> {
        Box::pin(self.0.read("get space", request))
    }

    /// Registers, renews or removes a mount. From then on, the load of this client counts for that mount.
    pub fn register(self, request: wire::RegisterRequest) -> Reply<'a, wire::RegisterReply> {
        if request.mount.as_ref().is_some_and(|mount| mount.lock.is_none()) {
            self.0.0.mount_id.store(request.mount_id, Ordering::Relaxed);
        }
        let spec = CallSpec::leader("register mount", self.0.0.supernodes());
        Box::pin(async move {
            // A mount that runs through an upgrade learns of the new level here.
            self.0.0.has_new_level().await?;
            match request.step() {
                // A renewal is idempotent. With a key, the supernodes would store a reply for each one.
                wire::Step::Renew => self.0.0.ask(spec, request).await,
                wire::Step::Begin | wire::Step::End => self.0.change_with(spec, request).await,
            }
        })
    }

    /// Reports the Unix users of a mount. A retry could count them twice, so there is none. Supernodes of release 0.4.0
    /// get no request.
    pub fn report_unix_users(self, request: ReportUnixUsersRequest) -> Reply<'a, ()> {
        let spec = CallSpec::leader("report Unix users", self.0.0.supernodes());
        let spec = CallSpec { give_up_after: Some(Duration::ZERO), of_group: false, ..spec };
        Box::pin(async move {
            if self.0.0.has_seen_new_level() {
                self.0.0.ask(spec, request).await?;
            }
            Ok(())
        })
    }

    /// Returns the names of Unix users, by id, that the live mounts of `user` have reported. Only administrators learn
    /// those of another user's mounts. If the supernodes cannot tell, there are none.
    pub fn unix_names(self, user: &str) -> BoxFuture<'a, BTreeMap<u32, String>> {
        let request = GetUnixNamesRequest { user: user.to_owned() };
        Box::pin(async move {
            let reply = self.0.ask_leader("get the names of Unix users", request).await;
            let reply = reply.inspect_err(|error| tracing::debug!(%error, "cannot get the names of Unix users"));
            reply.unwrap_or_default().users.into_iter().map(|user| (user.uid, user.name)).collect()
        })
    }

    /// Returns the WebDAV locks of all users that cover `path`, and with `below` those below it.
    pub fn path_locks(self, path: &RemotePath, below: bool) -> Reply<'a, Vec<wire::MountStatus>> {
        let request = wire::ListMountsRequest { locks_at: path.to_string(), below, ..Default::default() };
        Box::pin(async move {
            let reply: wire::ListMountsReply = self.0.read("list locks", request).await?;
            Ok(reply.mounts)
        })
    }

    /// Returns all mounts to an administrator, in order of path. Any other caller gets their own.
    pub fn list(self) -> Reply<'a, Vec<wire::MountStatus>> {
        Box::pin(async move {
            let mut mounts = Vec::new();
            let mut page_token = String::new();
            loop {
                let request = wire::ListMountsRequest { page_token, ..Default::default() };
                let page = self.0.ask_leader("list mounts", request).await?;
                mounts.extend(page.mounts);
                page_token = page.next_page_token;
                if page_token.is_empty() {
                    return Ok(merge_pages(mounts));
                }
            }
        })
    }

    /// Ends the lease and the locks of a mount.
    pub fn break_lease(self, mount_id: u64) -> Reply<'a, ()> {
        Box::pin(async move { self.0.change("break lease", wire::BreakLeaseRequest { mount_id }).await.map(drop) })
    }

    /// Asks for a delegation.
    pub fn delegate(self, request: wire::DelegateRequest) -> Reply<'a, wire::DelegateReply> {
        Box::pin(self.0.ask_leader("delegate", request))
    }

    /// Renews the delegations of a mount, and waits for a recall. `trust` is the period that the last reply has named.
    pub fn poll_delegations(
        self,
        request: wire::PollDelegationsRequest,
        trust: Duration,
    ) -> Reply<'a, wire::PollDelegationsReply> {
        let spec = CallSpec { server_wait: trust / 3, ..CallSpec::leader("poll delegations", self.0.0.supernodes()) };
        Box::pin(self.0.0.ask(spec, request))
    }

    /// Lowers or ends delegations.
    pub fn return_delegations(self, request: wire::ReturnDelegationsRequest) -> Reply<'a, ()> {
        Box::pin(async move { self.0.ask_leader("return delegations", request).await.map(drop) })
    }

    /// How long a call may have to wait for another mount's delegation. Zero unless a call is waiting for one now.
    pub fn recall_wait(self) -> Duration {
        self.0.0.supernodes().recall_wait(self.0.0.settings.seams.clock.now())
    }

    /// Applies the changes in order, and returns the result of each. If the call as a whole fails, they may have been
    /// applied: repeat it with the same `key`, which comes from [`crate::Client::upload_key`].
    pub fn change(
        self,
        key: UploadKey,
        request: wire::ChangeFilesRequest,
    ) -> Reply<'a, Vec<Result<wire::Outcome, Error>>> {
        upload::change_files(&self.0.0, key, request)
    }

    /// Stores `bytes` in a cluster, for a patch that appends them to the file at `path`. Changes no file, so the call
    /// may be repeated.
    pub fn upload_blob(self, path: &'a RemotePath, bytes: Bytes) -> Reply<'a, wire::AppendedBlob> {
        upload::upload_blob(&self.0.0, path, bytes)
    }

    /// Whether the supernodes accept `Target.continued_version`, as of the last [registration](Mounts::register).
    pub fn continues_versions(self) -> bool {
        self.0.0.has_seen_new_level()
    }

    /// Whether the supernodes accept `SetLock.new_epoch` and `SetAttributes.incomplete_digest`, as last reported.
    pub fn fences_writes(self) -> bool {
        self.0.0.has_seen_new_level()
    }

    /// Whether the supernodes accept `Rename.is_acknowledged` and `MountDescription.quota_refusal`, as last reported.
    pub fn limits_directories(self) -> bool {
        self.0.0.has_seen_new_level()
    }

    /// The size limit of files that the supernodes store inline, as last reported.
    pub fn inline_bytes_max(self) -> u64 {
        self.0.0.small_file_bytes_max()
    }

    /// Finds a small file in `cache`, without any request or I/O. `digest` is the stable digest of the version's entry.
    pub fn cached_file(self, cache: &DiskCache, version: VersionId, digest: &[u8], size: u64) -> Option<CachedFile> {
        CachedFile::find(&self.0.0, cache, version, digest, size)
    }

    /// Like [`crate::Client::open_reader`], for a version that [`Mounts::lookup`] has already resolved.
    ///
    /// # Errors
    /// `NotAFile`, or `content` is malformed.
    pub fn reader(self, content: ResolveReply) -> Result<Reader, Error> {
        Reader::from_content(&self.0.0, &content)
    }
}

//! Translates each FUSE request into a call of the file system, and its outcome into a reply.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use fuser::{
    BsdFileFlags, FileHandle, FopenFlags, Generation, INodeNo, InitFlags, KernelConfig, LockOwner, OpenFlags,
    RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyLock, ReplyOpen,
    ReplyStatfs, ReplyWrite, ReplyXattr, Request, TimeOrNow, WriteFlags,
};
use rustix::fs::{FallocateFlags, XattrFlags};

use super::caller::has_descriptor;
use super::convert::{self, errno};
use super::dispatch::{Dispatcher, Patience};
use crate::attributes::{AttributeChange, Attributes, Kind, NewEntry};
use crate::calls::xattrs::XattrMode;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::state::handles::{HandleId, OpenMode};
use crate::state::lock_table::{Lock, LockKind};
use crate::state::node::{Entry, EntryName, NodeId};
use crate::state::tree::TRUSTED_TTL;

/// No two files share an inode number, so no node needs a generation.
const GENERATION: Generation = Generation(0);
const WRITE_BYTES_MAX: u32 = 1 << 20;
const BACKGROUND_REQUESTS_MAX: u16 = 64;
const STATFS_BLOCK_BYTES: u32 = 4096;
/// A listing begins with `.` and `..`.
const DOT_ENTRIES: u64 = 2;
/// A closure that sends an outcome through `$reply`.
macro_rules! answer {
    ($reply:ident, |$value:pat_param| $send:expr) => {
        move |outcome| match outcome {
            Ok($value) => $send,
            Err(error) => $reply.error(errno(error)),
        }
    };
}

fn send_entry(reply: ReplyEntry, Entry { id, attributes }: Entry) {
    let (entry, valid_for) = convert::entry(id, &attributes);
    reply.entry_with_ttls(&valid_for, &attributes.valid_for, &entry, GENERATION);
}

fn send_xattr(reply: ReplyXattr, room: u32, value: &[u8]) {
    match room {
        0 => reply.size(value.len() as u32),
        _ if value.len() > room as usize => {
            reply.error(errno(Error::new(Errno::RANGE, "the caller's buffer is too small")))
        }
        _ => reply.data(value),
    }
}

impl Dispatcher {
    /// Runs a call that changes something and has no result.
    fn change<F>(&self, request: &Request, reply: ReplyEmpty, call: impl FnOnce(Filesystem) -> F)
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        self.run(request, Patience::Write, call, answer!(reply, |()| reply.ok()));
    }

    fn add_entry(&self, request: &Request, parent: INodeNo, name: &OsStr, new: NewEntry, reply: ReplyEntry) {
        let name = convert::name(name);
        let call = |it: Filesystem| async move { it.create(NodeId(parent.0), &name?, new).await };
        self.run(request, Patience::Write, call, answer!(reply, |entry| send_entry(reply, entry)));
    }

    fn remove(&self, request: &Request, parent: INodeNo, name: &OsStr, is_directory: bool, reply: ReplyEmpty) {
        let name = convert::name(name);
        self.change(request, reply, |it| async move { it.remove(NodeId(parent.0), &name?, is_directory).await });
    }

    fn lock(&self, request: &Request, node: INodeNo, lock: Lock, waits: bool, reply: ReplyEmpty) {
        if waits && lock.kind != LockKind::Unlock {
            let call = |it: Filesystem| async move { it.wait_for_lock(NodeId(node.0), lock).await };
            return self.run(request, Patience::Lock, call, answer!(reply, |()| reply.ok()));
        }
        self.change(request, reply, |it| async move { it.set_lock(NodeId(node.0), lock).await });
    }

    /// FUSE settles this once for the whole mount, so it cannot depend on a directory's policy.
    fn kernel_handles_locks(&self) -> bool {
        self.filesystem.options.exclusive
    }

    /// The kernel keeps a file's pages until the mount says that they are out of date. Where it also handles the locks,
    /// the `close` of a reader needs no request.
    fn open_flags(&self, mode: OpenMode) -> FopenFlags {
        let skips_flush = self.kernel_handles_locks() && !mode.writes && !mode.truncates;
        FopenFlags::FOPEN_KEEP_CACHE | if skips_flush { FopenFlags::FOPEN_NOFLUSH } else { FopenFlags::empty() }
    }
}

impl fuser::Filesystem for Dispatcher {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> std::io::Result<()> {
        let mut required = InitFlags::FUSE_ATOMIC_O_TRUNC | InitFlags::FUSE_DO_READDIRPLUS;
        if !self.kernel_handles_locks() {
            required |= InitFlags::FUSE_POSIX_LOCKS | InitFlags::FUSE_FLOCK_LOCKS;
        }
        // Without `KILLPRIV_V2`, the kernel asks for `security.capability` before every write.
        let optional =
            InitFlags::FUSE_PARALLEL_DIROPS | InitFlags::FUSE_CACHE_SYMLINKS | InitFlags::FUSE_HANDLE_KILLPRIV_V2;
        let lacks = |missing| std::io::Error::other(format!("the kernel's FUSE lacks {missing:?}"));
        config.add_capabilities(required | optional & config.capabilities()).map_err(lacks)?;
        config.set_max_write(WRITE_BYTES_MAX).ok();
        config.set_max_background(BACKGROUND_REQUESTS_MAX).ok();
        Ok(())
    }

    fn interrupt(&self, _: &Request, id: fuser::RequestId) -> Result<(), fuser::Errno> {
        self.interrupt_call(id);
        Ok(())
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let Ok(name) = convert::name(name) else { return reply.error(errno(Error::ABSENT)) };
        let policy = self.filesystem.policy(NodeId(parent.0));
        let call = |it: Filesystem| async move { it.lookup(NodeId(parent.0), &name).await };
        self.run(request, Patience::Read, call, move |outcome| match outcome {
            Ok(Some(entry)) => send_entry(reply, entry),
            Ok(None) if policy.trusts_cache() => reply.entry(&TRUSTED_TTL, &convert::placeholder(0), GENERATION),
            failed => reply.error(errno(failed.err().unwrap_or(Error::ABSENT))),
        });
    }

    fn forget(&self, _: &Request, node: INodeNo, count: u64) {
        let _runtime = self.runtime.enter();
        self.filesystem.forget(NodeId(node.0), count);
    }

    fn getattr(&self, request: &Request, node: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let call = |it: Filesystem| async move { it.attributes(NodeId(node.0)).await };
        self.run(request, Patience::Read, call, answer!(reply, |found| send_attributes(reply, &found)));
    }

    fn setattr(
        &self,
        request: &Request,
        node: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        accessed: Option<TimeOrNow>,
        modified: Option<TimeOrNow>,
        _: Option<SystemTime>,
        handle: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        drops_privileges: bool,
        reply: ReplyAttr,
    ) {
        let accessed = accessed.map(convert::time);
        let modified = modified.map(convert::time);
        let change = AttributeChange { mode, uid, gid, size, accessed, modified, drops_privileges };
        let call = |it: Filesystem| async move { it.set_attributes(NodeId(node.0), change, handle.is_some()).await };
        self.run(request, Patience::Write, call, answer!(reply, |found| send_attributes(reply, &found)));
    }

    fn readlink(&self, request: &Request, node: INodeNo, reply: ReplyData) {
        let call = |it: Filesystem| async move { it.read_link(NodeId(node.0)).await };
        self.run(request, Patience::Read, call, answer!(reply, |target| send_data(reply, &target)));
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        device: u32,
        owner: fuser::Owner,
        reply: ReplyEntry,
    ) {
        let new = NewEntry { device, ..NewEntry::new(convert::kind_of_mode(mode), mode, convert::owner(owner)) };
        self.add_entry(request, parent, name, new, reply);
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        owner: fuser::Owner,
        reply: ReplyEntry,
    ) {
        self.add_entry(request, parent, name, NewEntry::new(Kind::Directory, mode, convert::owner(owner)), reply);
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: fuser::Owner,
        reply: ReplyEntry,
    ) {
        let link = target.as_os_str().as_bytes().to_vec();
        let new = NewEntry { link, ..NewEntry::new(Kind::Symlink, 0o777, convert::owner(owner)) };
        self.add_entry(request, parent, name, new, reply);
    }

    fn link(&self, _: &Request, _: INodeNo, _: INodeNo, _: &OsStr, reply: ReplyEntry) {
        reply.error(errno(Error::new(Errno::PERM, "hard links are not supported")));
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove(request, parent, name, false, reply);
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove(request, parent, name, true, reply);
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<fuser::Owner>,
        reply: ReplyEmpty,
    ) {
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            return reply.error(errno(Error::new(Errno::INVAL, "only the flag RENAME_NOREPLACE is supported")));
        }
        let name = convert::name(name);
        let new_name = convert::name(new_name);
        self.change(request, reply, |it| async move {
            it.rename(
                &EntryName::new(NodeId(parent.0), name?),
                &EntryName::new(NodeId(new_parent.0), new_name?),
                flags.is_empty(),
            )
            .await
        });
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        flags: i32,
        _: bool,
        owner: fuser::Owner,
        reply: ReplyCreate,
    ) {
        let name = convert::name(name);
        let new = NewEntry::new(Kind::File, mode, convert::owner(owner));
        let must_be_new = flags.cast_unsigned() & rustix::fs::OFlags::EXCL.bits() != 0;
        let mode = convert::open_mode(flags);
        let open_flags = self.open_flags(convert::open_mode(flags));
        let call = |it: Filesystem| async move {
            let parent = NodeId(parent.0);
            let name = name?;
            match it.create_and_open(parent, &name, new, mode).await {
                // Another client has just created the file. The kernel looks it up, and opens it.
                Err(error) if error.errno == Errno::EXIST && !must_be_new => {
                    Err(it.refuse_as_stale(&mut it.state.lock(), EntryName::new(parent, name), error))
                }
                created => created,
            }
        };
        let send = move |reply: ReplyCreate, Entry { id, attributes }, handle: HandleId| {
            let (entry, valid_for) = convert::entry(id, &attributes);
            reply.created(&valid_for, &entry, GENERATION, FileHandle(handle.0), open_flags);
        };
        self.run(request, Patience::Write, call, answer!(reply, |(entry, handle)| send(reply, entry, handle)));
    }

    fn open(&self, request: &Request, node: INodeNo, flags: OpenFlags, drops_privileges: bool, reply: ReplyOpen) {
        let mode = convert::open_mode(flags.0);
        let id = NodeId(node.0);
        let open_flags = self.open_flags(mode);
        let call = |it: Filesystem| async move {
            let handle = it.open(id, mode).await?;
            if drops_privileges {
                it.drop_privileges(id)?;
            }
            Ok(handle.0)
        };
        self.run(request, Patience::Read, call, answer!(reply, |handle| reply.opened(FileHandle(handle), open_flags)));
    }

    fn read(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let call = |it: Filesystem| async move { it.read(HandleId(handle.0), offset, size.into()).await };
        self.run(request, Patience::Read, call, answer!(reply, |bytes| send_data(reply, &bytes)));
    }

    fn write(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        offset: u64,
        bytes: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let filesystem = self.filesystem.clone();
        let handle = HandleId(handle.0);
        let id = NodeId(node.0);
        let length = bytes.len();
        // The kernel appends at the size that it knows, which another client may have changed.
        let appends = convert::open_mode(flags.0).appends && !write_flags.contains(WriteFlags::FUSE_WRITE_CACHE);
        let write = move |filesystem: &Filesystem, bytes: &[u8]| {
            if write_flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) {
                filesystem.drop_privileges(id)?;
            }
            if filesystem.write(handle, (!appends).then_some(offset), bytes)? != offset {
                drop(filesystem.notify_kernel(move |kernel| kernel.forget_content(id)));
            }
            Ok(())
        };
        let send = answer!(reply, |()| reply.written(length as u32));
        let mut room: futures::future::BoxFuture<'static, Result<Filesystem>> = Box::pin(async move {
            // The kernel would drop the refused pages of a mapping.
            if !write_flags.contains(WriteFlags::FUSE_WRITE_CACHE) {
                filesystem.check_write(handle, (!appends).then_some(offset), length as u64).await?;
            }
            filesystem.wait_for_room(handle).await.map(|()| filesystem)
        });
        match self.poll_once(&mut room) {
            Poll::Ready(room) => {
                let _runtime = self.runtime.enter();
                send(room.and_then(|filesystem| write(&filesystem, bytes)));
            }
            Poll::Pending => {
                let bytes = bytes.to_vec();
                self.wait(
                    request,
                    Patience::Write,
                    Box::pin(async move { write(&room.await?, &bytes) }),
                    Box::new(send),
                );
            }
        }
    }

    fn fallocate(
        &self,
        request: &Request,
        node: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        // Space cannot be reserved. Without this, `posix_fallocate` would write one byte into every block.
        if mode.cast_unsigned() & !FallocateFlags::KEEP_SIZE.bits() != 0 {
            return reply.error(errno(Error::new(Errno::OPNOTSUPP, "fallocate can only extend a file")));
        }
        self.change(request, reply, |it| async move {
            let id = NodeId(node.0);
            let size = offset.saturating_add(length);
            if mode == 0 && size > it.attributes(id).await?.size {
                it.set_attributes(id, AttributeChange { size: Some(size), ..AttributeChange::default() }, true).await?;
            }
            Ok(())
        });
    }

    fn flush(&self, request: &Request, node: INodeNo, handle: FileHandle, owner: LockOwner, reply: ReplyEmpty) {
        let thread = request.pid();
        let call = |it: Filesystem| async move {
            let number = || it.state.lock().tree.node(NodeId(node.0)).map_or(node.0, |node| node.number);
            let has_others = || {
                let number = number();
                has_descriptor(thread, number) || (number != node.0 && has_descriptor(thread, node.0))
            };
            it.flush(HandleId(handle.0), owner.0, has_others).await
        };
        self.run(request, Patience::Close, call, answer!(reply, |()| reply.ok()));
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        owner: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let _runtime = self.runtime.enter();
        self.filesystem.release(HandleId(handle.0), owner.map(|owner| owner.0));
        reply.ok();
    }

    fn fsync(&self, request: &Request, _: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        self.change(request, reply, |it| async move { it.fsync(HandleId(handle.0)).await });
    }

    fn opendir(&self, _: &Request, node: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let _runtime = self.runtime.enter();
        match self.filesystem.open_directory(NodeId(node.0)) {
            Ok(handle) => reply.opened(FileHandle(handle.0), FopenFlags::empty()),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn readdirplus(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        offset: u64,
        reply: ReplyDirectoryPlus,
    ) {
        let reply = std::sync::Arc::new(parking_lot::Mutex::new(Some(reply)));
        let shared = std::sync::Arc::clone(&reply);
        let call = |it: Filesystem| async move {
            let add = |next: u64, name: &str, entry: fuser::FileAttr, attributes_ttl: Duration, name_ttl: Duration| {
                let mut reply = shared.lock();
                reply.as_mut().is_some_and(|it| {
                    !it.add_with_ttls(entry.ino, next, name, &attributes_ttl, &name_ttl, &entry, GENERATION)
                })
            };
            let parent = it.state.lock().tree.node(NodeId(node.0))?.parent.0;
            for (next, name, number) in
                [(1, ".", node.0), (DOT_ENTRIES, "..", parent)].into_iter().skip(offset.min(2) as usize)
            {
                add(next, name, convert::placeholder(number), Duration::ZERO, Duration::ZERO);
            }
            let add_entry = |next, name: &str, id, attributes: &Attributes| {
                let (entry, valid_for) = convert::entry(id, attributes);
                add(next + DOT_ENTRIES, name, entry, valid_for, attributes.valid_for)
            };
            it.read_directory(HandleId(handle.0), offset.saturating_sub(DOT_ENTRIES), add_entry).await
        };
        self.run(request, Patience::Read, call, move |outcome| match (reply.lock().take(), outcome) {
            (Some(reply), Ok(())) => reply.ok(),
            (Some(reply), Err(error)) => reply.error(errno(error)),
            (None, _) => {}
        });
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        let _runtime = self.runtime.enter();
        self.filesystem.release_directory(HandleId(handle.0));
        reply.ok();
    }

    fn fsyncdir(&self, request: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.change(request, reply, |it| async move { it.sync_directory().await });
    }

    fn statfs(&self, request: &Request, _: INodeNo, reply: ReplyStatfs) {
        let send = |reply: ReplyStatfs, space: crate::report::Space| {
            let [total, free] = [space.total_bytes, space.free_bytes].map(|it| it / u64::from(STATFS_BLOCK_BYTES));
            let block = STATFS_BLOCK_BYTES;
            let name = common::path::COMPONENT_BYTES_MAX as u32;
            reply.statfs(total, free, free, space.total_entries, space.free_entries, block, name, block);
        };
        self.run(request, Patience::Read, |it| async move { it.space().await }, answer!(reply, |it| send(reply, it)));
    }

    fn setxattr(
        &self,
        request: &Request,
        node: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: i32,
        _: u32,
        reply: ReplyEmpty,
    ) {
        let name = convert::name(name);
        let value = value.to_vec();
        let flags = XattrFlags::from_bits_retain(flags.cast_unsigned());
        let mode = match (flags.contains(XattrFlags::CREATE), flags.contains(XattrFlags::REPLACE)) {
            (true, _) => XattrMode::Create,
            (_, true) => XattrMode::Replace,
            _ => XattrMode::Any,
        };
        self.change(request, reply, |it| async move { it.set_xattr(NodeId(node.0), &name?, Some(&value), mode).await });
    }

    fn removexattr(&self, request: &Request, node: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = convert::name(name);
        self.change(
            request,
            reply,
            |it| async move { it.set_xattr(NodeId(node.0), &name?, None, XattrMode::Any).await },
        );
    }

    fn getxattr(&self, request: &Request, node: INodeNo, name: &OsStr, room: u32, reply: ReplyXattr) {
        let name = convert::name(name).map_err(|error| error.with_errno(Errno::NODATA));
        let call = |it: Filesystem| async move { it.xattr(NodeId(node.0), &name?).await };
        self.run(request, Patience::Read, call, answer!(reply, |value| send_xattr(reply, room, Vec::as_slice(&value))));
    }

    fn listxattr(&self, request: &Request, node: INodeNo, room: u32, reply: ReplyXattr) {
        let call = |it: Filesystem| async move {
            Ok(it
                .xattr_names(NodeId(node.0))
                .await?
                .into_iter()
                .map(|name| name + "\0")
                .collect::<String>()
                .into_bytes())
        };
        self.run(request, Patience::Read, call, answer!(reply, |names| send_xattr(reply, room, Vec::as_slice(&names))));
    }

    fn getlk(
        &self,
        request: &Request,
        node: INodeNo,
        _: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        kind: i32,
        pid: u32,
        reply: ReplyLock,
    ) {
        let lock = Lock { owner: owner.0, is_flock: false, kind: convert::lock_kind(kind), first, last, pid };
        let call = |it: Filesystem| async move {
            Ok(it.test_lock(NodeId(node.0), lock).await?.unwrap_or(Lock { kind: LockKind::Unlock, ..lock }))
        };
        let send = |reply: ReplyLock, it: Lock| reply.locked(it.first, it.last, convert::lock_type(it.kind), it.pid);
        self.run(request, Patience::Read, call, answer!(reply, |found| send(reply, found)));
    }

    fn setlk(
        &self,
        request: &Request,
        node: INodeNo,
        _: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        kind: i32,
        pid: u32,
        waits: bool,
        reply: ReplyEmpty,
    ) {
        let lock = Lock { owner: owner.0, is_flock: false, kind: convert::lock_kind(kind), first, last, pid };
        self.lock(request, node, lock, waits, reply);
    }

    fn flock(
        &self,
        request: &Request,
        node: INodeNo,
        _: FileHandle,
        owner: LockOwner,
        kind: i32,
        _: u32,
        waits: bool,
        reply: ReplyEmpty,
    ) {
        self.lock(request, node, Lock::whole_file(owner.0, true, convert::lock_kind(kind)), waits, reply);
    }
}

fn send_attributes(reply: ReplyAttr, attributes: &Attributes) {
    reply.attr(&attributes.valid_for, &convert::attributes(attributes));
}

fn send_data(reply: ReplyData, bytes: &bytes::Bytes) {
    reply.data(bytes);
}

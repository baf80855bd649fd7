//! Translates each FUSE request into a call of the file system.
//!
//! Invariant: every request about a node begins a [`Call`] and is answered through it, so that the log is complete.

use std::convert::Infallible;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::SystemTime;

use fuser::{
    BsdFileFlags, FileHandle, FopenFlags, INodeNo, InitFlags, KernelConfig, LockOwner, OpenFlags, RenameFlags,
    ReplyAttr, ReplyCreate, ReplyData, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyLock, ReplyLseek, ReplyOpen,
    ReplyStatfs, ReplyWrite, ReplyXattr, Request, TimeOrNow, WriteFlags,
};
use rustix::fs::{FallocateFlags, OFlags, XattrFlags};

use super::call::Call;
use super::caller::{has_descriptor, has_group, session_of};
use super::convert::{self, errno};
use super::dispatch::{Dispatcher, Patience};
use super::read::ReadRequest;
use super::replies::{self, check_room};
use crate::attributes::access::AclKind;
use crate::attributes::{AttributeChange, Kind, NewEntry};
use crate::calls::write::{Allocation, WriteRequest};
use crate::calls::xattrs::XattrMode;
use crate::error::{Errno, Error, Result};
use crate::files::seek::Sought;
use crate::filesystem::Filesystem;
use crate::locks::held::{Lock, LockKind};
use crate::state::handles::{CreatedFile, HandleId, OpenMode};
use crate::state::node::{EntryName, NodeId};

const WRITE_BYTES_MAX: u32 = 1 << 20;
const BACKGROUND_REQUESTS_MAX: u16 = 64;
const SEEK_DATA: i32 = 3;

/// Answers requests with `ENOSYS` as `fuser` would, but logs them. The parentheses list the unused parameters.
macro_rules! unsupported {
    ($($operation:ident($($unused:ty),*) -> $reply:ty;)*) => {$(
        fn $operation(&self, request: &Request, node: INodeNo, $(_: $unused,)* reply: $reply) {
            let error = Error::new(Errno::NOSYS, "the mount leaves this call to the kernel");
            let call = self.begin(request, stringify!($operation), node);
            call.finish(Err(error), |Err(error): Result<Infallible>| reply.error(errno(error)));
        }
    )*};
}

/// Sets an ACL, or without a value removes it.
struct AclChange {
    kind: AclKind,
    value: Option<Vec<u8>>,
}

impl Dispatcher {
    /// Runs a call that changes something and has no result.
    fn change<F>(&self, call: Call, reply: ReplyEmpty, work: impl FnOnce(Filesystem) -> F)
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        self.run(call, Patience::Write, work, replies::empty(reply));
    }

    fn add_entry(&self, call: Call, parent: INodeNo, name: &OsStr, new: NewEntry, reply: ReplyEntry) {
        let name = convert::name(name);
        let work = |it: Filesystem| async move { it.create(NodeId(parent.0), &name?, new).await };
        self.run(call, Patience::Write, work, replies::entry(reply));
    }

    fn remove(&self, call: Call, parent: INodeNo, name: &OsStr, is_directory: bool, reply: ReplyEmpty) {
        let name = convert::name(name);
        self.change(call, reply, |it| async move { it.remove(NodeId(parent.0), &name?, is_directory).await });
    }

    fn set_acl(&self, call: Call, request: &Request, node: INodeNo, acl: AclChange, reply: ReplyEmpty) {
        let is_root = request.uid() == Some(0);
        let own_group = request.gid();
        let thread = request.pid();
        let is_in_group = move |group| is_root || Some(group) == own_group || has_group(thread, group);
        let id = NodeId(node.0);
        self.change(call, reply, |it| async move { it.set_acl(id, acl.kind, acl.value.as_deref(), is_in_group).await });
    }

    fn lock(&self, call: Call, node: INodeNo, lock: Lock, waits: bool, reply: ReplyEmpty) {
        if waits && lock.kind != LockKind::Unlock {
            let work = |it: Filesystem| async move { it.wait_for_lock(NodeId(node.0), lock).await };
            return self.run(call, Patience::Lock, work, replies::empty(reply));
        }
        self.change(call, reply, |it| async move { it.set_lock(NodeId(node.0), lock).await });
    }

    /// FUSE settles this once for the whole mount, so it cannot depend on a directory's policy.
    fn kernel_handles_locks(&self) -> bool {
        self.filesystem.context.options.exclusive
    }

    /// The kernel keeps a file's pages until the mount says that they are out of date. Where it also handles the locks,
    /// the `close` of a reader needs no request.
    fn open_flags(&self, mode: OpenMode) -> FopenFlags {
        let mut flags = FopenFlags::FOPEN_KEEP_CACHE;
        flags.set(FopenFlags::FOPEN_NOFLUSH, self.kernel_handles_locks() && !mode.writes && !mode.truncates);
        flags.set(FopenFlags::FOPEN_DIRECT_IO, self.is_direct(mode));
        flags
    }
}

impl fuser::Filesystem for Dispatcher {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> std::io::Result<()> {
        let mut required = InitFlags::FUSE_ATOMIC_O_TRUNC | InitFlags::FUSE_DO_READDIRPLUS;
        // The kernel enforces ACLs. The mount applies the umask, because a default ACL overrides it.
        required |= InitFlags::FUSE_POSIX_ACL | InitFlags::FUSE_DONT_MASK;
        if !self.kernel_handles_locks() {
            required |= InitFlags::FUSE_POSIX_LOCKS | InitFlags::FUSE_FLOCK_LOCKS;
        }
        // `ReadAround` relies on the absence of `WRITEBACK_CACHE`, with which the kernel may read part of a folio.
        // Without `KILLPRIV_V2`, the kernel asks for `security.capability` before every write.
        let optional = InitFlags::FUSE_PARALLEL_DIROPS
            | InitFlags::FUSE_CACHE_SYMLINKS
            | InitFlags::FUSE_HANDLE_KILLPRIV_V2
            | InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP;
        self.maps_direct_handles = config.capabilities().contains(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP);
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
        let call = self.begin(request, "lookup", parent).with_name(name);
        let name = convert::name(name).map_err(|error| error.with_errno(Errno::NOENT));
        let parent = NodeId(parent.0);
        self.filesystem.names.record_lookup(request.pid());
        let work = |it: Filesystem| async move { it.lookup(parent, &name?).await?.ok_or(Error::ABSENT) };
        self.run(call, Patience::Read, work, replies::lookup(reply, self.filesystem.context.options.exclusive));
    }

    fn forget(&self, request: &Request, node: INodeNo, count: u64) {
        let call = self.begin_uncounted(request, "forget", node);
        let _runtime = self.runtime.enter();
        self.filesystem.forget(NodeId(node.0), count);
        call.finish(Ok(()), drop);
    }

    fn getattr(&self, request: &Request, node: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let call = self.begin(request, "getattr", node);
        let work = |it: Filesystem| async move { it.attributes(NodeId(node.0)).await };
        self.run(call, Patience::Read, work, replies::attributes(reply));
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
        let call = self.begin(request, "setattr", node);
        if let Some(uid) = uid {
            self.filesystem.unix_users.record_owner(uid);
        }
        let accessed = accessed.map(convert::time);
        let modified = modified.map(convert::time);
        let change = AttributeChange { mode, uid, gid, size, accessed, modified, drops_privileges };
        let work = |it: Filesystem| async move { it.set_attributes(NodeId(node.0), change, handle.is_some()).await };
        self.run(call, Patience::Write, work, replies::attributes(reply));
    }

    fn readlink(&self, request: &Request, node: INodeNo, reply: ReplyData) {
        let call = self.begin(request, "readlink", node);
        let work = |it: Filesystem| async move { it.read_link(NodeId(node.0)).await };
        self.run(call, Patience::Read, work, replies::data(reply));
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        device: u32,
        owner: fuser::Owner,
        reply: ReplyEntry,
    ) {
        let call = self.begin(request, "mknod", parent).with_name(name);
        let new = NewEntry { device, umask, ..NewEntry::new(convert::kind_of_mode(mode), mode, convert::owner(owner)) };
        self.add_entry(call, parent, name, new, reply);
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        owner: fuser::Owner,
        reply: ReplyEntry,
    ) {
        let call = self.begin(request, "mkdir", parent).with_name(name);
        let new = NewEntry { umask, ..NewEntry::new(Kind::Directory, mode, convert::owner(owner)) };
        self.add_entry(call, parent, name, new, reply);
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
        let call = self.begin(request, "symlink", parent).with_name(name);
        let link = target.as_os_str().as_bytes().to_vec();
        let new = NewEntry { link, ..NewEntry::new(Kind::Symlink, 0o777, convert::owner(owner)) };
        self.add_entry(call, parent, name, new, reply);
    }

    fn link(&self, request: &Request, node: INodeNo, new_parent: INodeNo, new_name: &OsStr, reply: ReplyEntry) {
        let call = self.begin(request, "link", node).with_destination(new_parent, new_name);
        let to = convert::name(new_name).map(|name| EntryName::new(NodeId(new_parent.0), name));
        let work = |it: Filesystem| async move { it.link(NodeId(node.0), &to?).await };
        self.run(call, Patience::Write, work, replies::entry(reply));
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let call = self.begin(request, "unlink", parent).with_name(name);
        self.remove(call, parent, name, false, reply);
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let call = self.begin(request, "rmdir", parent).with_name(name);
        self.remove(call, parent, name, true, reply);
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
        let call = self.begin(request, "rename", parent).with_name(name).with_destination(new_parent, new_name);
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            let error = Error::new(Errno::INVAL, "only the flag RENAME_NOREPLACE is supported");
            return call.finish(Err(error), replies::empty(reply));
        }
        let name = convert::name(name);
        let new_name = convert::name(new_name);
        self.change(call, reply, |it| async move {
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
        umask: u32,
        flags: i32,
        _: bool,
        owner: fuser::Owner,
        reply: ReplyCreate,
    ) {
        let call = self.begin(request, "create", parent).with_name(name);
        let name = convert::name(name);
        let new = NewEntry { umask, ..NewEntry::new(Kind::File, mode, convert::owner(owner)) };
        let must_be_new = flags.cast_unsigned() & OFlags::EXCL.bits() != 0;
        let mode = convert::open_mode(flags);
        let open_flags = self.open_flags(mode);
        let work = |it: Filesystem| async move {
            let entry = EntryName::new(NodeId(parent.0), name?);
            if must_be_new {
                it.create_and_open(entry.parent, &entry.name, new, mode).await
            } else {
                it.create_or_open(&entry, new, mode).await
            }
        };
        let reply = self.with_opener(request.uid(), |it: &CreatedFile| it.handle, replies::created(reply, open_flags));
        self.run(call, Patience::Write, work, reply);
    }

    fn open(&self, request: &Request, node: INodeNo, flags: OpenFlags, drops_privileges: bool, reply: ReplyOpen) {
        let call = self.begin(request, "open", node);
        let mode = convert::open_mode(flags.0);
        let id = NodeId(node.0);
        let open_flags = self.open_flags(mode);
        let thread = request.pid();
        let work = |it: Filesystem| async move {
            let it = if mode.writes || mode.truncates { it.in_session(session_of(thread)) } else { it };
            let handle = it.open_in_thread(id, mode, thread).await?;
            if drops_privileges {
                it.files.drop_privileges(id)?;
            }
            Ok(handle)
        };
        let reply = self.with_opener(request.uid(), |handle: &HandleId| *handle, replies::opened(reply, open_flags));
        self.run(call, Patience::Read, work, reply);
    }

    fn read(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        flags: OpenFlags,
        owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let call = self.begin_uncounted(request, "read", node).with_range(offset, size.into());
        let read = ReadRequest { handle: HandleId(handle.0), offset, length: size.into(), flags, owner };
        self.run_or_decline_read(call, &read, reply);
    }

    /// The kernel sends only `SEEK_DATA` and `SEEK_HOLE`. A negative offset lies beyond the end of every file.
    fn lseek(&self, request: &Request, node: INodeNo, handle: FileHandle, offset: i64, whence: i32, reply: ReplyLseek) {
        let call = self.begin(request, "lseek", node).with_range(offset.cast_unsigned(), 0);
        let sought = if whence == SEEK_DATA { Sought::Data } else { Sought::Hole };
        let work = |it: Filesystem| async move { it.seek(HandleId(handle.0), offset.cast_unsigned(), sought).await };
        self.run(call, Patience::Write, work, replies::position(reply));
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
        let call = self.begin_uncounted(request, "write", node).with_range(offset, bytes.len() as u64);
        let handle = HandleId(handle.0);
        let flags = OFlags::from_bits_retain(flags.0.cast_unsigned());
        let write = WriteRequest {
            handle,
            route: self.route_of_write(handle, write_flags),
            offset,
            appends: flags.contains(OFlags::APPEND),
            is_synchronous: flags.intersects(OFlags::DSYNC | OFlags::SYNC),
            drops_privileges: write_flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID),
        };
        self.run_write(call, write, bytes, reply);
    }

    fn fallocate(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let call = self.begin(request, "fallocate", node).with_range(offset, length);
        let flags = FallocateFlags::from_bits_retain(mode.cast_unsigned());
        let zeroing = FallocateFlags::PUNCH_HOLE | FallocateFlags::ZERO_RANGE;
        if !(zeroing | FallocateFlags::KEEP_SIZE).contains(flags) {
            let error = Error::new(Errno::OPNOTSUPP, "fallocate can only extend a file and zero a range");
            return call.finish(Err(error), replies::empty(reply));
        }
        let mode =
            Allocation { zeroes: flags.intersects(zeroing), extends: !flags.contains(FallocateFlags::KEEP_SIZE) };
        let range = offset..offset.saturating_add(length);
        self.change(call, reply, |it| async move { it.allocate(HandleId(handle.0), range, mode).await });
    }

    fn flush(&self, request: &Request, node: INodeNo, handle: FileHandle, owner: LockOwner, reply: ReplyEmpty) {
        let call = self.begin(request, "flush", node);
        let thread = request.pid();
        let work = |it: Filesystem| async move {
            let number = || it.context.state().tree.node(NodeId(node.0)).map_or(node.0, |node| node.number);
            let has_others = || {
                let number = number();
                has_descriptor(thread, number) || (number != node.0 && has_descriptor(thread, node.0))
            };
            it.flush(HandleId(handle.0), owner.0, has_others).await
        };
        self.run(call, Patience::Close, work, replies::empty(reply));
    }

    fn release(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let call = self.begin_uncounted(request, "release", node);
        let _runtime = self.runtime.enter();
        self.filesystem.release(HandleId(handle.0));
        self.filesystem.unix_users.record_release(HandleId(handle.0));
        call.finish(Ok(()), replies::empty(reply));
    }

    fn fsync(&self, request: &Request, node: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        let call = self.begin(request, "fsync", node);
        self.change(call, reply, |it| async move { it.fsync(HandleId(handle.0)).await });
    }

    fn opendir(&self, request: &Request, node: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let call = self.begin(request, "opendir", node);
        self.run_at_once(call, |it| it.open_directory(NodeId(node.0)), replies::opened(reply, FopenFlags::empty()));
    }

    fn readdirplus(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        offset: u64,
        reply: ReplyDirectoryPlus,
    ) {
        let call = self.begin(request, "readdirplus", node);
        self.run_listing(call, NodeId(node.0), HandleId(handle.0), offset, reply);
    }

    fn releasedir(&self, request: &Request, node: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        let call = self.begin_uncounted(request, "releasedir", node);
        let _runtime = self.runtime.enter();
        self.filesystem.release_directory(HandleId(handle.0));
        call.finish(Ok(()), replies::empty(reply));
    }

    fn fsyncdir(&self, request: &Request, node: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let call = self.begin(request, "fsyncdir", node);
        self.change(call, reply, |it| async move { it.sync_directory().await });
    }

    fn statfs(&self, request: &Request, node: INodeNo, reply: ReplyStatfs) {
        let call = self.begin(request, "statfs", node);
        self.run(call, Patience::Read, |it| async move { it.space_at(NodeId(node.0)).await }, replies::space(reply));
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
        let call = self.begin(request, "setxattr", node).with_attribute(name);
        if let Some(kind) = AclKind::of_xattr(name.as_bytes()) {
            return self.set_acl(call, request, node, AclChange { kind, value: Some(value.to_vec()) }, reply);
        }
        let name = convert::name(name);
        let value = value.to_vec();
        let flags = XattrFlags::from_bits_retain(flags.cast_unsigned());
        let mode = match (flags.contains(XattrFlags::CREATE), flags.contains(XattrFlags::REPLACE)) {
            (true, _) => XattrMode::Create,
            (_, true) => XattrMode::Replace,
            _ => XattrMode::Any,
        };
        self.change(call, reply, |it| async move { it.set_xattr(NodeId(node.0), &name?, Some(&value), mode).await });
    }

    fn removexattr(&self, request: &Request, node: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let call = self.begin(request, "removexattr", node).with_attribute(name);
        if let Some(kind) = AclKind::of_xattr(name.as_bytes()) {
            return self.set_acl(call, request, node, AclChange { kind, value: None }, reply);
        }
        let name = convert::name(name);
        self.change(call, reply, |it| async move { it.set_xattr(NodeId(node.0), &name?, None, XattrMode::Any).await });
    }

    fn getxattr(&self, request: &Request, node: INodeNo, name: &OsStr, room: u32, reply: ReplyXattr) {
        let call = self.begin(request, "getxattr", node).with_attribute(name);
        if let Some(kind) = AclKind::of_xattr(name.as_bytes()) {
            let work = |it: &Filesystem| check_room(it.acl(NodeId(node.0), kind)?, room);
            return self.run_at_once(call, work, replies::xattr(reply, room));
        }
        let name = convert::name(name).map_err(|error| error.with_errno(Errno::NODATA));
        let work = |it: Filesystem| async move { check_room(it.xattr(NodeId(node.0), &name?).await?, room) };
        self.run(call, Patience::Read, work, replies::xattr(reply, room));
    }

    fn listxattr(&self, request: &Request, node: INodeNo, room: u32, reply: ReplyXattr) {
        let call = self.begin(request, "listxattr", node);
        let work = |it: Filesystem| async move {
            let names: String = it.xattr_names(NodeId(node.0)).await?.into_iter().map(|name| name + "\0").collect();
            check_room(names.into_bytes(), room)
        };
        self.run(call, Patience::Read, work, replies::xattr(reply, room));
    }

    fn getlk(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        kind: i32,
        pid: u32,
        reply: ReplyLock,
    ) {
        let call = self.begin(request, "getlk", node);
        let handle = HandleId(handle.0);
        let lock = Lock { handle, owner: owner.0, is_flock: false, kind: convert::lock_kind(kind), first, last, pid };
        let work = |it: Filesystem| async move {
            Ok(it.test_lock(NodeId(node.0), lock).await?.unwrap_or(Lock { kind: LockKind::Unlock, ..lock }))
        };
        self.run(call, Patience::Read, work, replies::lock(reply));
    }

    fn setlk(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        kind: i32,
        pid: u32,
        waits: bool,
        reply: ReplyEmpty,
    ) {
        let call = self.begin(request, "setlk", node);
        let handle = HandleId(handle.0);
        let lock = Lock { handle, owner: owner.0, is_flock: false, kind: convert::lock_kind(kind), first, last, pid };
        self.lock(call, node, lock, waits, reply);
    }

    fn flock(
        &self,
        request: &Request,
        node: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        kind: i32,
        _: u32,
        waits: bool,
        reply: ReplyEmpty,
    ) {
        let call = self.begin(request, "flock", node);
        self.lock(
            call,
            node,
            Lock::whole_file(HandleId(handle.0), owner.0, true, convert::lock_kind(kind)),
            waits,
            reply,
        );
    }

    unsupported! {
        statx(Option<FileHandle>, u32, fuser::StatxMask) -> fuser::ReplyStatx;
        ioctl(FileHandle, fuser::IoctlFlags, u32, &[u8], u32) -> fuser::ReplyIoctl;
        poll(FileHandle, fuser::PollNotifier, fuser::PollEvents, fuser::PollFlags) -> fuser::ReplyPoll;
        copy_file_range(FileHandle, u64, INodeNo, FileHandle, u64, u64, fuser::CopyFileRangeFlags) -> ReplyWrite;
        tmpfile(u32, u32, i32, bool, fuser::Owner) -> ReplyCreate;
        syncfs() -> ReplyEmpty;
    }
}

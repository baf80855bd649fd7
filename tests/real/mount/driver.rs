//! Makes the calls on a [`Filesystem`] that the kernel makes for a program, without FUSE.
//!
//! Like the kernel, it caches names, repeats a call once with fresh names after `ESTALE`, and closes a file with a
//! flush and a release. Unlike the kernel, it keeps names until they are stale or dropped, caches no pages, and leaves
//! it to the caller to pass entries of the right kind.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use client::Client;
use common::path::RemotePath;
use futures::FutureExt;
use mount::{
    AttributeChange, Attributes, EntryName, Errno, Filesystem, HandleId, Kind, Lock, LockKind, NewEntry, NodeId,
    OpenMode, Options, Owner, Report, SessionId, XattrMode,
};
use parking_lot::Mutex;
use tempfile::TempDir;

use super::Mode;
use super::machine::Machine;

pub(crate) const READ: OpenMode = OpenMode { reads: true, writes: false, appends: false, truncates: false };
pub(crate) const UPDATE: OpenMode = OpenMode { writes: true, ..READ };
pub(crate) const APPEND: OpenMode = OpenMode { appends: true, ..UPDATE };
pub(crate) const REPLACE: OpenMode = OpenMode { truncates: true, ..UPDATE };

pub(super) const OWNER: Owner = Owner { uid: 1000, gid: 1000 };
/// The size of the kernel's largest read or write.
const REQUEST_BYTES: usize = 1 << 20;
/// The number of entries that fit into one reply to `readdir`.
const REPLY_ENTRIES: usize = 300;

type Result<T, E = Errno> = std::result::Result<T, E>;

static SHARED: LazyLock<Arc<Machine>> = LazyLock::new(|| Machine::new(2));

/// Runs `future` on the machine that most drivers share.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    SHARED.block_on(future)
}

fn run<T>(
    machine: &Machine,
    filesystem: &Filesystem,
    call: impl Future<Output = Result<T, mount::Error>>,
) -> Result<T> {
    machine.block_on(filesystem.while_progressing(Box::pin(call))).map_err(|error| error.errno)
}

/// A mount. Paths are relative to its root, which is the empty path.
pub(crate) struct Driver {
    pub(crate) filesystem: Filesystem,
    /// Each name holds a reference to its node.
    names: Mutex<HashMap<EntryName, NodeId>>,
    /// The references of names that were replaced or removed.
    unnamed: Mutex<Vec<NodeId>>,
    is_closed: bool,
    pub(crate) machine: Arc<Machine>,
    state: TempDir,
}

impl Driver {
    /// `client` must have been created in [`block_on`].
    pub(crate) fn attach(
        client: &Client,
        path: RemotePath,
        mode: Mode,
        configure: impl FnOnce(&mut Options),
    ) -> Result<Self, client::Error> {
        Self::attach_on(SHARED.clone(), client, path, mode, configure)
    }

    /// `client` must have been created on `machine`.
    pub(crate) fn attach_on(
        machine: Arc<Machine>,
        client: &Client,
        path: RemotePath,
        mode: Mode,
        configure: impl FnOnce(&mut Options),
    ) -> Result<Self, client::Error> {
        let state = tempfile::tempdir().unwrap();
        let mut options = Options::new(path, "/mnt/test".into(), state.path().to_owned());
        options.exclusive = mode == Mode::Exclusive;
        options.write_back = mode == Mode::WriteBack;
        options.delegations = mode != Mode::NoDelegations;
        options.owner = OWNER;
        // On a busy machine, a write must still wait for the answer about its limits.
        options.outage_timeout *= 3;
        // A test decides when its files are stored.
        options.flush_interval = std::time::Duration::ZERO;
        configure(&mut options);
        let filesystem = machine.block_on(Filesystem::attach(client.clone(), options))?.in_session(SessionId::new(1));
        Ok(Self { filesystem, names: Mutex::default(), unnamed: Mutex::default(), is_closed: false, machine, state })
    }

    /// Ends the mount. The recovery directory stays until the driver is dropped.
    pub(crate) fn close(&mut self) -> Report {
        self.is_closed = true;
        self.machine.block_on(self.filesystem.close())
    }

    /// Stops a mount that has its own machine, as if it were killed.
    pub(super) fn abandon(&mut self) {
        self.is_closed = true;
        self.machine.cut_off();
    }

    /// Ends a mount that must not have lost anything.
    #[track_caller]
    pub(crate) fn unmount(mut self) {
        assert_eq!(self.close(), Report::default());
    }

    /// Ends the mount, and returns the names and the contents of the files in its recovery directory.
    pub(super) fn unmount_and_read_unsaved(mut self) -> Vec<(String, Vec<u8>)> {
        let report = self.close();
        let all = walkdir::WalkDir::new(self.recovery_directory()).sort_by_file_name().into_iter().flatten();
        let read =
            |it: walkdir::DirEntry| (it.file_name().to_str().unwrap().to_owned(), std::fs::read(it.path()).unwrap());
        let files: Vec<_> = all.filter(|it| it.file_type().is_file()).map(read).collect();
        assert_eq!((report.failure, report.unsaved_files), (None, files.len() as u64));
        files
    }

    pub(super) fn recovery_directory(&self) -> PathBuf {
        self.state.path().join("unsaved")
    }

    /// Forgets all nodes, as the kernel does under memory pressure.
    pub(crate) fn drop_caches(&self) {
        let _runtime = self.machine.enter();
        let (names, unnamed) = (std::mem::take(&mut *self.names.lock()), std::mem::take(&mut *self.unnamed.lock()));
        names.into_values().chain(unnamed).for_each(|id| self.filesystem.forget(id, 1));
    }

    fn run<T>(&self, call: impl Future<Output = Result<T, mount::Error>>) -> Result<T> {
        run(&self.machine, &self.filesystem, call)
    }

    fn repeat_if_stale<T>(&self, call: impl Fn() -> Result<T>) -> Result<T> {
        match call() {
            Err(Errno::STALE) => {
                self.unnamed.lock().extend(self.names.lock().drain().map(|(_, id)| id));
                call()
            }
            outcome => outcome,
        }
    }

    fn set_name(&self, place: &EntryName, id: Option<NodeId>) {
        let mut names = self.names.lock();
        let old = if let Some(id) = id { names.insert(place.clone(), id) } else { names.remove(place) };
        drop(names);
        self.unnamed.lock().extend(old);
    }

    fn child(&self, place: &EntryName) -> Result<Option<NodeId>> {
        if let Some(id) = self.names.lock().get(place) {
            return Ok(Some(*id));
        }
        let found = self.run(self.filesystem.lookup(place.parent, &place.name))?;
        let id = found.map(|entry| entry.id);
        self.set_name(place, id);
        if found.is_some_and(|entry| entry.attributes.valid_for.is_zero()) {
            self.set_name(place, None);
        }
        Ok(id)
    }

    fn place(&self, path: &str) -> Result<EntryName> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        Ok(EntryName::new(self.node(directory)?, name))
    }

    pub(super) fn node(&self, path: &str) -> Result<NodeId> {
        if path.is_empty() { Ok(NodeId::ROOT) } else { self.child(&self.place(path)?)?.ok_or(Errno::NOENT) }
    }

    /// Whether the mount answers the lookup of an unused name from its cache.
    pub(crate) fn knows_absent_names(&self, directory: &str) -> bool {
        let _runtime = self.machine.enter();
        let id = self.node(directory).unwrap();
        Box::pin(self.filesystem.lookup(id, "absent")).now_or_never().is_some()
    }

    fn with_node<T, F: Future<Output = Result<T, mount::Error>>>(
        &self,
        path: &str,
        call: impl Fn(NodeId) -> F,
    ) -> Result<T> {
        self.repeat_if_stale(|| self.run(call(self.node(path)?)))
    }

    pub(crate) fn stat(&self, path: &str) -> Result<Attributes> {
        self.with_node(path, |id| self.filesystem.attributes(id))
    }

    pub(crate) fn set_attributes(&self, path: &str, change: AttributeChange) -> Result<Attributes> {
        self.with_node(path, |id| self.filesystem.set_attributes(id, change, false))
    }

    pub(super) fn read_link(&self, path: &str) -> Result<Vec<u8>> {
        self.with_node(path, |id| self.filesystem.read_link(id)).map(Vec::from)
    }

    pub(crate) fn xattr(&self, path: &str, name: &str) -> Result<Vec<u8>> {
        self.with_node(path, |id| self.filesystem.xattr(id, name))
    }

    pub(super) fn xattr_names(&self, path: &str) -> Result<Vec<String>> {
        self.with_node(path, |id| self.filesystem.xattr_names(id))
    }

    pub(super) fn set_xattr(&self, path: &str, name: &str, value: Option<&[u8]>) -> Result<()> {
        self.with_node(path, |id| self.filesystem.set_xattr(id, name, value, XattrMode::Any))
    }

    fn add(&self, path: &str, new: &NewEntry) -> Result<()> {
        self.repeat_if_stale(|| {
            let place = &self.place(path)?;
            let mount::Entry { id, .. } = self.run(self.filesystem.create(place.parent, &place.name, new.clone()))?;
            self.set_name(place, Some(id));
            Ok(())
        })
    }

    pub(crate) fn make_directory(&self, path: &str) -> Result<()> {
        self.add(path, &NewEntry::new(Kind::Directory, 0o755, OWNER))
    }

    pub(super) fn symlink(&self, target: &[u8], path: &str) -> Result<()> {
        self.add(path, &NewEntry { link: target.to_vec(), ..NewEntry::new(Kind::Symlink, 0o777, OWNER) })
    }

    pub(crate) fn link(&self, from: &str, to: &str) -> Result<()> {
        self.repeat_if_stale(|| {
            let place = &self.place(to)?;
            let mount::Entry { id, attributes } = self.run(self.filesystem.link(self.node(from)?, place))?;
            self.set_name(place, Some(id));
            if attributes.valid_for.is_zero() {
                self.set_name(place, None);
            }
            Ok(())
        })
    }

    /// Removes a file or an empty directory.
    pub(crate) fn remove(&self, path: &str) -> Result<()> {
        self.repeat_if_stale(|| {
            let is_directory = self.run(self.filesystem.attributes(self.node(path)?))?.kind == Kind::Directory;
            let place = &self.place(path)?;
            self.run(self.filesystem.remove(place.parent, &place.name, is_directory))?;
            self.set_name(place, None);
            Ok(())
        })
    }

    pub(crate) fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.repeat_if_stale(|| {
            let from = &self.place(from)?;
            let to = &self.place(to)?;
            let moved = self.child(from)?.ok_or(Errno::NOENT)?;
            if self.child(to)? == Some(moved) {
                return Ok(());
            }
            self.run(self.filesystem.rename(from, to, true))?;
            let id = self.names.lock().remove(from);
            self.set_name(to, id);
            Ok(())
        })
    }

    /// The names in a directory, in order.
    pub(crate) fn list(&self, path: &str) -> Result<Vec<String>> {
        self.list_while(path, |_| {})
    }

    /// Like [`Driver::list`], and calls `visit` for each name before it asks for further names.
    pub(super) fn list_while(&self, path: &str, mut visit: impl FnMut(&str)) -> Result<Vec<String>> {
        let (directory, mut names, mut position) = (self.node(path)?, Vec::new(), 0);
        let handle = self.run(async { self.filesystem.open_directory(directory) })?;
        loop {
            let mut reply = Vec::new();
            self.run(self.filesystem.read_directory(handle, position, |next, name, id, attributes| {
                let fits = reply.len() < REPLY_ENTRIES;
                reply.extend(fits.then(|| (next, name.to_owned(), id, attributes.valid_for)));
                fits
            }))?;
            if reply.is_empty() {
                self.filesystem.release_directory(handle);
                return Ok(names);
            }
            for (next, name, id, valid_for) in reply {
                self.set_name(&EntryName::new(directory, &name), Some(id));
                if valid_for.is_zero() {
                    self.set_name(&EntryName::new(directory, &name), None);
                }
                visit(&name);
                names.push(name);
                position = next;
            }
        }
    }

    /// `fsync` of a directory.
    pub(crate) fn sync(&self) -> Result<()> {
        self.run(self.filesystem.sync_directory())
    }

    /// Opens a file that exists.
    pub(crate) fn open(&self, path: &str, mode: OpenMode) -> Result<OpenFile> {
        let process = new_process();
        self.repeat_if_stale(|| self.open_node(self.node(path)?, mode, process))
    }

    /// Opens a file with `O_CREAT`.
    pub(crate) fn create(&self, path: &str, mode: OpenMode) -> Result<OpenFile> {
        let process = new_process();
        self.repeat_if_stale(|| {
            let place = &self.place(path)?;
            if let Some(id) = self.child(place)? {
                return self.open_node(id, mode, process);
            }
            let new = NewEntry::new(Kind::File, 0o644, OWNER);
            let new = self.run(self.filesystem.create_or_open(place, new, mode))?;
            self.set_name(place, Some(new.entry.id));
            Ok(self.open_file(new.entry.id, new.handle, process))
        })
    }

    fn open_node(&self, id: NodeId, mode: OpenMode, process: u64) -> Result<OpenFile> {
        let handle = self.run(self.filesystem.open(id, mode))?;
        Ok(self.open_file(id, handle, process))
    }

    fn open_file(&self, id: NodeId, handle: HandleId, process: u64) -> OpenFile {
        OpenFile { filesystem: self.filesystem.clone(), id, handle, process, machine: self.machine.clone() }
    }

    pub(crate) fn read(&self, path: &str) -> Result<Vec<u8>> {
        let file = self.open(path, READ)?;
        let content = file.read_all()?;
        file.close().map(|()| content)
    }

    /// Creates or replaces a file, in place.
    pub(crate) fn write(&self, path: &str, content: &[u8]) -> Result<()> {
        let file = self.create(path, REPLACE)?;
        file.write_at(0, content).and(file.close())
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if !self.is_closed {
            self.close();
        }
    }
}

fn new_process() -> u64 {
    static LAST: AtomicU64 = AtomicU64::new(0);
    LAST.fetch_add(1, Ordering::Relaxed) + 1
}

/// An open file. Each belongs to a process of its own.
pub(crate) struct OpenFile {
    filesystem: Filesystem,
    id: NodeId,
    handle: HandleId,
    process: u64,
    machine: Arc<Machine>,
}

impl OpenFile {
    fn run<T>(&self, call: impl Future<Output = Result<T, mount::Error>>) -> Result<T> {
        run(&self.machine, &self.filesystem, call)
    }

    /// The other calls of the driver do not rely on the locks that are taken through the result.
    pub(super) fn in_other_session(mut self) -> Self {
        self.filesystem = self.filesystem.clone().in_session(SessionId::new(2));
        self
    }

    pub(super) fn stat(&self) -> Result<Attributes> {
        self.run(self.filesystem.attributes(self.id))
    }

    pub(crate) fn read_at(&self, offset: usize, length: usize) -> Result<Vec<u8>> {
        self.run(self.filesystem.read(self.handle, offset as u64, length as u64)).map(Vec::from)
    }

    /// Whether the mount answers a read from its memory.
    pub(super) fn is_in_memory(&self) -> bool {
        let _runtime = self.machine.enter();
        Box::pin(self.filesystem.read(self.handle, 0, 1)).now_or_never().is_some()
    }

    pub(super) fn read_all(&self) -> Result<Vec<u8>> {
        let mut content = Vec::new();
        loop {
            let part = self.read_at(content.len(), REQUEST_BYTES)?;
            content.extend_from_slice(&part);
            if part.len() < REQUEST_BYTES {
                return Ok(content);
            }
        }
    }

    fn write(&self, offset: Option<usize>, bytes: &[u8]) -> Result<()> {
        self.run(async {
            for (index, part) in bytes.chunks(REQUEST_BYTES).enumerate() {
                let write = mount::WriteRequest {
                    handle: self.handle,
                    route: mount::WriteRoute::Direct,
                    offset: offset.map_or(0, |it| (it + index * REQUEST_BYTES) as u64),
                    appends: offset.is_none(),
                    is_synchronous: false,
                    drops_privileges: false,
                };
                self.filesystem.admit_write(write, part.len() as u64).await?;
                if let Some(rest) = self.filesystem.apply_write(write, part)? {
                    rest.await?;
                }
            }
            Ok(())
        })
    }

    pub(crate) fn write_at(&self, offset: usize, bytes: &[u8]) -> Result<()> {
        self.write(Some(offset), bytes)
    }

    pub(crate) fn punch_hole(&self, offset: usize, length: usize) -> Result<()> {
        let mode = mount::Allocation { zeroes: true, extends: false };
        self.run(self.filesystem.allocate(self.handle, offset as u64..(offset + length) as u64, mode))
    }

    pub(crate) fn append(&self, bytes: &[u8]) -> Result<()> {
        self.write(None, bytes)
    }

    pub(crate) fn set_attributes(&self, change: AttributeChange) -> Result<()> {
        self.run(self.filesystem.set_attributes(self.id, change, true)).map(drop)
    }

    pub(crate) fn fsync(&self) -> Result<()> {
        self.run(self.filesystem.fsync(self.handle))
    }

    /// An `fsync` whose caller gives up after `wait`.
    pub(super) fn interrupt_fsync(&self, wait: std::time::Duration) {
        self.machine.block_on(async {
            common::time::Clock::real().timeout(wait, Box::pin(self.filesystem.fsync(self.handle))).await
        });
    }

    /// `F_SETLK` on the whole file.
    pub(crate) fn lock(&self, kind: LockKind) -> Result<()> {
        self.run(self.filesystem.set_lock(self.id, Lock::whole_file(self.handle, self.process, false, kind)))
    }

    /// `F_GETLK` on the whole file.
    pub(super) fn test_lock(&self, kind: LockKind) -> Result<Option<LockKind>> {
        let request = Lock::whole_file(self.handle, self.process, false, kind);
        Ok(self.run(self.filesystem.test_lock(self.id, request))?.map(|held| held.kind))
    }

    /// `flock` without `LOCK_NB`.
    pub(super) fn flock(&self, kind: LockKind) -> Result<()> {
        self.run(self.filesystem.wait_for_lock(self.id, Lock::whole_file(self.handle, self.process, true, kind)))
    }

    pub(crate) fn close(self) -> Result<()> {
        self.run(self.filesystem.flush(self.handle, self.process, || false))
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        let _runtime = self.machine.enter();
        self.filesystem.release(self.handle);
    }
}

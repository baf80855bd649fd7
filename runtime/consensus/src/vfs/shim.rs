//! The C interface of the checksum VFS: a table of functions that forward every call to the default VFS, and check or
//! change reads, writes and fsyncs.
//!
//! Safety, for the whole file: SQLite allocates `szOsFile` bytes per open file, aligned for any type. It passes the
//! same pointer to every method between a successful `xOpen` and `xClose`, never from two threads at once. In that
//! memory we place a `ShimFile`, followed by the file structure of the default VFS; [`real`] returns the latter.
//! Neither the default VFS nor ours is ever freed. Buffers that SQLite passes are valid for the stated number of bytes.
//!
//! SQLite writes each frame of the write-ahead log in two calls. We buffer the frames of a transaction and write them
//! in one call (`BufferedFrames`). Buffering never delays data that SQLite relies on. The buffer is flushed before the
//! call returns in three cases: SQLite writes the page of a commit frame, it writes at a non-sequential offset, or it
//! runs any other operation on the file except locking.

use std::cell::RefCell;
use std::ffi::{CStr, OsStr, c_int, c_void};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr;
use std::sync::Once;

use common::encryption::Cipher;
use rusqlite::Connection;
use rusqlite::ffi;

use super::buffer::{BufferedFrames, Step};
use super::frames::{self, Checksum, FRAME_BYTES, FRAME_HEAD_BYTES};
use super::guard::{self, Guard};
use super::layout::Layout;
use super::{CHECKSUM_BYTES, PAGE_BYTES, ballast, is_intact, write_checksum};

/// The name under which the VFS is registered.
pub(super) const NAME: &CStr = c"dbfs-checksum";
/// The variant of the default VFS for a database of one process. It keeps the index of the write-ahead log and the
/// locks between connections in memory.
const EXCLUSIVE: &CStr = c"unix-excl";

/// Offset of the database header field that holds the number of reserved bytes per page.
const RESERVED_AT: usize = 20;

thread_local! {
    /// The cipher for the database that this thread is opening. It is thread-local because SQLite has no way to pass an
    /// argument to `xOpen`. Setting it on the connection would be too late: SQLite reads the database header before it
    /// returns the connection.
    static OPENING: RefCell<Cipher> = const { RefCell::new(Cipher::NONE) };
}

/// Runs `open`, which opens a database that is encrypted with `cipher`.
pub(super) fn with_cipher<T>(cipher: &Cipher, open: impl FnOnce() -> T) -> T {
    OPENING.set(cipher.clone());
    let opened = open();
    OPENING.set(Cipher::NONE);
    opened
}

#[repr(C)]
struct ShimFile {
    base: ffi::sqlite3_file,
    is_main: bool,
    is_poisoned: bool,
    space: SpaceSource,
    /// The cipher of the database that the file belongs to.
    cipher: Cipher,
    /// The buffer; only a write-ahead log has one.
    gathered: Option<BufferedFrames>,
    /// Only a main file has one.
    guard: Option<Guard>,
}

/// Lets a file take space from the ballast when the disk is full.
#[derive(Clone, Copy)]
struct SpaceSource {
    /// The file's name. SQLite keeps it valid until it closes the file.
    name: ffi::sqlite3_filename,
    /// Whether the file may take space from the ballast. This is true only for write-ahead logs and their databases,
    /// and therefore not for a snapshot copy, which has no write-ahead log.
    may_take: bool,
}

impl SpaceSource {
    /// Frees a part of the ballast. Returns whether there was anything to free.
    fn make_room(self) -> bool {
        self.may_take && self.path().is_some_and(ballast::release)
    }

    fn path(&self) -> Option<&Path> {
        // SAFETY: `name` is SQLite's null-terminated name of an open file.
        let name = (!self.name.is_null()).then(|| unsafe { CStr::from_ptr(self.name) })?;
        Some(Path::new(OsStr::from_bytes(name.to_bytes())))
    }
}

/// Registers the VFS once per process.
pub(super) fn register() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        configure();
        // SAFETY: a null name returns the default VFS, which exists and is never freed. Our copy of its table is
        // leaked, so the copy is never freed either. Only `xOpen`, the name and `szOsFile` differ from the original.
        unsafe {
            let default = ffi::sqlite3_vfs_find(ptr::null());
            assert!(!default.is_null(), "SQLite has a default VFS");
            let mut vfs = *default;
            vfs.zName = NAME.as_ptr();
            vfs.pNext = ptr::null_mut();
            vfs.szOsFile = size_of::<ShimFile>() as c_int + (*default).szOsFile;
            vfs.xOpen = Some(open);
            let registered = ffi::sqlite3_vfs_register(Box::leak(Box::new(vfs)), 0);
            assert_eq!(registered, ffi::SQLITE_OK, "SQLite registers a VFS");
        }
    });
}

/// Sets SQLite's process-wide options. This is done at run time, because `cargo install --git` ignores the build flags
/// in `.cargo/config.toml`. It has no effect once SQLite is initialized.
fn configure() {
    // SAFETY: the arguments have the types that SQLite documents for each option. Servers open every database through
    // `register`, so no other thread uses SQLite yet.
    unsafe {
        // Memory statistics take a global lock for every allocation, and nothing reads them.
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_MEMSTATUS, 0 as c_int);
        // By default every temporary table of a statement allocates 20 pages, which dominates the cost of small writes.
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_PAGECACHE, ptr::null_mut::<c_void>(), 0 as c_int, 0 as c_int);
    }
}

/// Reserves the checksum bytes in the pages of a new database. Has no effect on a database that already has pages.
pub(super) fn reserve_checksum_bytes(connection: &Connection) -> rusqlite::Result<()> {
    let mut reserved = CHECKSUM_BYTES as c_int;
    // SAFETY: the handle is valid while `connection` lives; the opcode takes a pointer to an int.
    let code = unsafe {
        ffi::sqlite3_file_control(
            connection.handle(),
            c"main".as_ptr(),
            ffi::SQLITE_FCNTL_RESERVE_BYTES,
            (&raw mut reserved).cast(),
        )
    };
    if code == ffi::SQLITE_OK {
        Ok(())
    } else {
        Err(rusqlite::Error::SqliteFailure(ffi::Error::new(code), Some("reserve checksum bytes".to_owned())))
    }
}

unsafe fn real(file: *mut ffi::sqlite3_file) -> *mut ffi::sqlite3_file {
    // SAFETY: see the top of this file. `ShimFile` is pointer-aligned, and its size is a multiple of that alignment.
    unsafe { file.cast::<u8>().add(size_of::<ShimFile>()).cast() }
}

/// Calls a method of the default VFS's file. Every file of the unix VFS has all methods of version 2.
macro_rules! pass {
    ($file:expr, $method:ident $(, $argument:expr)*) => {{
        // SAFETY: `$file` was opened by this VFS (see the top of this file), so the underlying real file is open.
        unsafe {
            let real = real($file);
            match (*(*real).pMethods).$method {
                Some(method) => method(real $(, $argument)*),
                None => ffi::SQLITE_MISUSE,
            }
        }
    }};
}

unsafe extern "C" fn open(
    _vfs: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    out_flags: *mut c_int,
) -> c_int {
    // SAFETY: `file` points to `szOsFile` bytes for us to initialise. The default VFS gets the bytes after our
    // `ShimFile`. SQLite opens a write-ahead log or a journal through the VFS of its open main file.
    unsafe {
        let shim = file.cast::<ShimFile>();
        let is_main = flags & ffi::SQLITE_OPEN_MAIN_DB != 0;
        let cipher = if flags & (ffi::SQLITE_OPEN_WAL | ffi::SQLITE_OPEN_MAIN_JOURNAL) != 0 {
            (*ffi::sqlite3_database_file_object(name).cast::<ShimFile>()).cipher.clone()
        } else {
            OPENING.with_borrow(Cipher::clone)
        };
        // `pMethods` stays null for now, so that SQLite does not call `xClose` after a failed open.
        shim.write(ShimFile {
            base: ffi::sqlite3_file { pMethods: ptr::null() },
            is_main,
            is_poisoned: false,
            space: SpaceSource { name, may_take: flags & ffi::SQLITE_OPEN_WAL != 0 },
            cipher: Cipher::NONE,
            gathered: None,
            guard: None,
        });
        let default = ffi::sqlite3_vfs_find(ptr::null());
        let Some(real_open) = (*default).xOpen else {
            return ffi::SQLITE_MISUSE;
        };
        let code = real_open(ffi::sqlite3_vfs_find(EXCLUSIVE.as_ptr()), name, real(file), flags, out_flags);
        if code != ffi::SQLITE_OK {
            return code;
        }
        let space = (*shim).space;
        if let Some(path) = space.path().filter(|_| is_main) {
            let Ok(guard) = Guard::open(path) else {
                close_real(file);
                return ffi::SQLITE_CANTOPEN;
            };
            (*shim).guard = Some(guard);
        }
        // Set these fields only after the open has succeeded. After a failed open nothing drops them, so they would
        // leak.
        let frames = || BufferedFrames::new(cipher.clone());
        (*shim).gathered = (flags & ffi::SQLITE_OPEN_WAL != 0).then(frames);
        (*shim).cipher = cipher;
        (*shim).base.pMethods = &raw const METHODS;
        code
    }
}

static METHODS: ffi::sqlite3_io_methods = ffi::sqlite3_io_methods {
    // Version 2: shared memory for the write-ahead log, but no xFetch, which would map pages and bypass our checks.
    iVersion: 2,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(sync),
    xFileSize: Some(file_size),
    xLock: Some(lock),
    xUnlock: Some(unlock),
    xCheckReservedLock: Some(check_reserved_lock),
    xFileControl: Some(file_control),
    xSectorSize: Some(sector_size),
    xDeviceCharacteristics: Some(device_characteristics),
    xShmMap: Some(shm_map),
    xShmLock: Some(shm_lock),
    xShmBarrier: Some(shm_barrier),
    xShmUnmap: Some(shm_unmap),
    xFetch: None,
    xUnfetch: None,
};

/// Writes to the real file. If the disk is full, frees space from the ballast and retries, until the ballast is used
/// up.
fn write_real(
    file: *mut ffi::sqlite3_file,
    space: SpaceSource,
    buffer: *const c_void,
    amount: c_int,
    offset: i64,
) -> c_int {
    loop {
        let code = pass!(file, xWrite, buffer, amount, offset);
        // SQLite reports an exceeded disk quota as an I/O error. It makes no system call after the failed write, so
        // `errno` still holds the cause.
        let is_over_quota = code == ffi::SQLITE_IOERR_WRITE && common::disk::is_full(&io::Error::last_os_error());
        let code = if is_over_quota { ffi::SQLITE_FULL } else { code };
        if code != ffi::SQLITE_FULL || !space.make_room() {
            return code;
        }
    }
}

/// Writes the buffer.
fn flush(file: *mut ffi::sqlite3_file) -> c_int {
    // SAFETY: this VFS opened `file`, and only one thread uses it at a time.
    let shim = unsafe { &mut *file.cast::<ShimFile>() };
    let Some(gathered) = &mut shim.gathered else {
        return ffi::SQLITE_OK;
    };
    flush_before(file, shim.space, gathered, gathered.end)
}

/// Writes the buffer, which ends at the offset `end`.
fn flush_before(file: *mut ffi::sqlite3_file, space: SpaceSource, gathered: &mut BufferedFrames, end: i64) -> c_int {
    if gathered.bytes.is_empty() {
        return ffi::SQLITE_OK;
    }
    let code = match add_checksums(file, gathered, end as u64) {
        Ok(()) => {
            let length = gathered.bytes.len();
            let offset = end.saturating_sub_unsigned(length as u64);
            Layout::Wal.encrypt(&gathered.cipher, offset as u64, &mut gathered.bytes);
            write_real(file, space, gathered.bytes.as_ptr().cast(), length as c_int, offset)
        }
        Err(code) => code,
    };
    // After a failure SQLite abandons the transaction and writes its frames again.
    gathered.bytes.clear();
    code
}

/// Adds the checksums to the pages in the buffer, which ends at the offset `end`. If the buffer starts with a page, it
/// gets the header of that frame too.
fn add_checksums(file: *mut ffi::sqlite3_file, gathered: &mut BufferedFrames, end: u64) -> Result<(), c_int> {
    if gathered.bytes.len() < PAGE_BYTES {
        return Ok(());
    }
    let read = |offset, length| match read_decrypted(file, Layout::Wal, &gathered.cipher, offset, length) {
        (ffi::SQLITE_OK, bytes) => Ok(bytes),
        _ => Err(ffi::SQLITE_IOERR_WRITE),
    };
    let start = end - gathered.bytes.len() as u64;
    let frame = start - start.saturating_sub(frames::HEADER_BYTES as u64) % FRAME_BYTES as u64;
    let previous = read(frames::previous_checksum_at(frame), frames::CHECKSUM_BYTES)?;
    if frame < start {
        let head = read(frame, FRAME_HEAD_BYTES)?;
        gathered.bytes.splice(..0, head);
    }
    frames::write_checksums(&mut gathered.bytes, Checksum::stored_in(&previous));
    Ok(())
}

fn write_wal(
    file: *mut ffi::sqlite3_file,
    space: SpaceSource,
    gathered: &mut BufferedFrames,
    bytes: &[u8],
    offset: i64,
) -> c_int {
    let before = gathered.end;
    let range = offset as u64..offset as u64 + bytes.len() as u64;
    // A part of a page could get no checksum, and a part of any unit could not be encrypted.
    if Layout::Wal.covering_range(range.start, bytes.len()) != range {
        return ffi::SQLITE_IOERR_WRITE;
    }
    match gathered.buffer_write(bytes, offset) {
        Step::Held => ffi::SQLITE_OK,
        Step::Flush => flush_before(file, space, gathered, gathered.end),
        Step::FlushAndPass => match flush_before(file, space, gathered, before) {
            ffi::SQLITE_OK => {
                gathered.bytes.extend_from_slice(bytes);
                flush_before(file, space, gathered, gathered.end)
            }
            code => code,
        },
    }
}

/// Writes the buffer, then forwards the call.
macro_rules! flush_and_pass {
    ($file:expr, $method:ident $(, $argument:expr)*) => {{
        match flush($file) {
            ffi::SQLITE_OK => pass!($file, $method $(, $argument)*),
            code => code,
        }
    }};
}

unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    let flushed = flush(file);
    // SAFETY: this VFS opened `file`, and SQLite does not use it again. The default VFS's part is closed below.
    let shim = unsafe { &mut *file.cast::<ShimFile>() };
    (shim.gathered, shim.cipher) = (None, Cipher::NONE);
    let guard = shim.guard.take();
    let closed = close_real(file);
    drop(guard);
    if closed == ffi::SQLITE_OK { flushed } else { closed }
}

fn close_real(file: *mut ffi::sqlite3_file) -> c_int {
    pass!(file, xClose)
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    buffer: *mut c_void,
    amount: c_int,
    offset: ffi::sqlite3_int64,
) -> c_int {
    let flushed = flush(file);
    if flushed != ffi::SQLITE_OK {
        return flushed;
    }
    // SAFETY: this VFS opened `file`, and only one thread uses it at a time.
    let shim = unsafe { &*file.cast::<ShimFile>() };
    let is_main = shim.is_main;
    let layout = if is_main { Some(Layout::Main) } else { shim.gathered.as_ref().map(|_| Layout::Wal) };
    let code = match layout.filter(|_| shim.cipher.is_active()) {
        None => pass!(file, xRead, buffer, amount, offset),
        Some(layout) => {
            let (code, bytes) = read_decrypted(file, layout, &shim.cipher, offset as u64, amount as usize);
            // SAFETY: both buffers have `amount` bytes.
            unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), buffer.cast::<u8>(), bytes.len()) };
            code
        }
    };
    // SAFETY: the read has filled `amount` bytes of `buffer` (with zeros beyond the end of the file).
    let bytes = unsafe { std::slice::from_raw_parts(buffer.cast::<u8>(), amount as usize) };
    match code {
        ffi::SQLITE_OK if is_main => verify_read(bytes, offset as u64),
        // Fail a read beyond the end of the file, which SQLite would otherwise treat as zeros. An intact database never
        // causes such a read, because the pages that a transaction adds stay in the cache or in the log until they are
        // written to this file.
        ffi::SQLITE_IOERR_SHORT_READ if is_main && !is_header_read(bytes, offset as u64) => ffi::SQLITE_IOERR_DATA,
        code => code,
    }
}

/// Reads the encryption units that cover `length` bytes at `offset`. Returns SQLite's code and only the requested
/// bytes, decrypted.
fn read_decrypted(
    file: *mut ffi::sqlite3_file,
    layout: Layout,
    cipher: &Cipher,
    offset: u64,
    length: usize,
) -> (c_int, Vec<u8>) {
    let units = layout.covering_range(offset, length);
    let mut bytes = vec![0; (units.end - units.start) as usize];
    let code = pass!(file, xRead, bytes.as_mut_ptr().cast(), bytes.len() as c_int, units.start as i64);
    layout.decrypt(cipher, units.start, &mut bytes);
    bytes.drain(..(offset - units.start) as usize);
    bytes.truncate(length);
    (code, bytes)
}

/// Whether a read of `bytes` at `offset` covers only the database header. SQLite reads the whole first page again
/// before it relies on the header.
fn is_header_read(bytes: &[u8], offset: u64) -> bool {
    bytes.len() < PAGE_BYTES && offset.saturating_add(bytes.len() as u64) < PAGE_BYTES as u64
}

/// Checks bytes read from the main file. A whole page must match its checksum, and the header must state the expected
/// number of reserved bytes. Any other read fails, because it cannot be checked.
fn verify_read(bytes: &[u8], offset: u64) -> c_int {
    if offset == 0 && bytes.get(RESERVED_AT).is_some_and(|reserved| *reserved as usize != CHECKSUM_BYTES) {
        return ffi::SQLITE_NOTADB;
    }
    if is_header_read(bytes, offset) || (bytes.len() == PAGE_BYTES && is_intact(bytes, offset)) {
        ffi::SQLITE_OK
    } else {
        ffi::SQLITE_IOERR_DATA
    }
}

unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    buffer: *const c_void,
    amount: c_int,
    offset: ffi::sqlite3_int64,
) -> c_int {
    // SAFETY: this VFS opened `file`, and `buffer` has `amount` readable bytes.
    let (shim, bytes) =
        unsafe { (&mut *file.cast::<ShimFile>(), std::slice::from_raw_parts(buffer.cast::<u8>(), amount as usize)) };
    if shim.is_poisoned {
        return ffi::SQLITE_IOERR_WRITE;
    }
    if let Some(gathered) = &mut shim.gathered {
        return write_wal(file, shim.space, gathered, bytes, offset);
    }
    if !shim.is_main {
        // Refuse to write pages to a rollback journal, because it is not encrypted. SQLite uses the journal only while
        // the database is empty, so it should never have a page to save there.
        if shim.cipher.is_active() && bytes.len() >= PAGE_BYTES {
            return ffi::SQLITE_IOERR_WRITE;
        }
        return pass!(file, xWrite, buffer, amount, offset);
    }
    // Only whole pages may be written to the main file: anything else would have no checksum.
    let Ok(mut page) = <[u8; PAGE_BYTES]>::try_from(bytes) else {
        return ffi::SQLITE_IOERR_WRITE;
    };
    write_checksum(&mut page, offset as u64);
    Layout::Main.encrypt(&shim.cipher, offset as u64, &mut page);
    write_real(file, shim.space, page.as_ptr().cast(), amount, offset)
}

unsafe extern "C" fn sync(file: *mut ffi::sqlite3_file, flags: c_int) -> c_int {
    // SAFETY: this VFS opened `file`, and only one thread uses it at a time.
    let shim = unsafe { &mut *file.cast::<ShimFile>() };
    if shim.is_poisoned {
        return ffi::SQLITE_IOERR_FSYNC;
    }
    let code = flush_and_pass!(file, xSync, flags);
    shim.is_poisoned = code != ffi::SQLITE_OK;
    code
}

unsafe extern "C" fn truncate(file: *mut ffi::sqlite3_file, size: ffi::sqlite3_int64) -> c_int {
    flush_and_pass!(file, xTruncate, size)
}

unsafe extern "C" fn file_size(file: *mut ffi::sqlite3_file, size: *mut ffi::sqlite3_int64) -> c_int {
    flush_and_pass!(file, xFileSize, size)
}

unsafe extern "C" fn lock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    // SAFETY: this VFS opened `file`, and only one thread uses it at a time.
    let guard = unsafe { &mut (*file.cast::<ShimFile>()).guard };
    match guard.as_mut().map_or(Ok(()), Guard::lock) {
        Ok(()) => pass!(file, xLock, level),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => ffi::SQLITE_BUSY,
        Err(_) => ffi::SQLITE_IOERR_LOCK,
    }
}

unsafe extern "C" fn unlock(file: *mut ffi::sqlite3_file, level: c_int) -> c_int {
    pass!(file, xUnlock, level)
}

unsafe extern "C" fn check_reserved_lock(file: *mut ffi::sqlite3_file, out: *mut c_int) -> c_int {
    pass!(file, xCheckReservedLock, out)
}

unsafe extern "C" fn file_control(file: *mut ffi::sqlite3_file, op: c_int, argument: *mut c_void) -> c_int {
    flush_and_pass!(file, xFileControl, op, argument)
}

unsafe extern "C" fn sector_size(file: *mut ffi::sqlite3_file) -> c_int {
    pass!(file, xSectorSize)
}

/// Clears the flag that allows partial page reads. With the flag, SQLite would read overflow pages without checksum
/// verification.
unsafe extern "C" fn device_characteristics(file: *mut ffi::sqlite3_file) -> c_int {
    pass!(file, xDeviceCharacteristics) & !ffi::SQLITE_IOCAP_SUBPAGE_READ
}

unsafe extern "C" fn shm_map(
    file: *mut ffi::sqlite3_file,
    page: c_int,
    size: c_int,
    extend: c_int,
    out: *mut *mut c_void,
) -> c_int {
    // SAFETY: this VFS opened `file`, and only one thread uses it at a time. SQLite shares memory only for a
    // write-ahead log.
    let shim = unsafe { &mut *file.cast::<ShimFile>() };
    shim.space.may_take = true;
    if let Some(path) = shim.space.path().filter(|_| page == 0 && shim.cipher.is_active()) {
        guard::block_wal_index(path);
    }
    pass!(file, xShmMap, page, size, extend, out)
}

unsafe extern "C" fn shm_lock(file: *mut ffi::sqlite3_file, offset: c_int, count: c_int, flags: c_int) -> c_int {
    pass!(file, xShmLock, offset, count, flags)
}

unsafe extern "C" fn shm_barrier(file: *mut ffi::sqlite3_file) {
    // SAFETY: as in `pass`; the barrier returns nothing.
    unsafe {
        let real = real(file);
        if let Some(barrier) = (*(*real).pMethods).xShmBarrier {
            barrier(real);
        }
    }
}

unsafe extern "C" fn shm_unmap(file: *mut ffi::sqlite3_file, delete: c_int) -> c_int {
    // SAFETY: this VFS opened `file`, and only one thread uses it at a time.
    let space = unsafe { (*file.cast::<ShimFile>()).space };
    // SQLite deletes the index only after it has copied the whole log to the database.
    if let Some(path) = space.path().filter(|_| delete != 0) {
        guard::unblock_wal_index(path);
    }
    pass!(file, xShmUnmap, delete)
}

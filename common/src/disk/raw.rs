//! The only unsafe code of the disk interface: page-aligned memory, and the system calls that the standard library
//! lacks. Callers see safe functions only. Keep the file small enough to audit in one sitting.
#![allow(unsafe_code, reason = "aligned memory and system calls, audited in this file alone")]

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd;
use std::ptr::NonNull;

/// The unit of positions, lengths and memory alignment: 4 KiB.
pub const PAGE_BYTES: usize = 4096;

/// The maximum number of parts in one vectored write. Linux allows 1024.
const PARTS_MAX: usize = 256;

/// Zero-initialised memory whose address and length are multiples of [`PAGE_BYTES`].
pub(super) struct Pages {
    start: NonNull<u8>,
    layout: Layout,
}

// SAFETY: `Pages` owns its memory exclusively, like a `Box<[u8]>`; shared references only read it.
unsafe impl Send for Pages {}
// SAFETY: as above.
unsafe impl Sync for Pages {}

impl Pages {
    /// Allocates at least `length` bytes, and at least one page.
    pub(super) fn new(length: usize) -> Self {
        let length = length.max(1).next_multiple_of(PAGE_BYTES);
        let layout = Layout::from_size_align(length, PAGE_BYTES)
            .expect("a page is a power of two and no buffer comes near the address space");
        // SAFETY: the layout is not empty.
        let start = unsafe { alloc_zeroed(layout) };
        match NonNull::new(start) {
            Some(start) => Self { start, layout },
            None => handle_alloc_error(layout),
        }
    }

    pub(super) fn as_slice(&self) -> &[u8] {
        // SAFETY: the memory is owned, initialised (zeroed when allocated), and `layout.size()` bytes long.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.layout.size()) }
    }

    pub(super) fn as_mut_slice(&mut self) -> &mut [u8] {
        // SAFETY: as above, and the exclusive borrow of `self` makes the slice the only access.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), self.layout.size()) }
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with this layout, freed once.
        unsafe { dealloc(self.start.as_ptr(), self.layout) }
    }
}

/// Asks the kernel to back `memory`, which must begin at a page boundary, with huge pages. This affects only speed and
/// the granularity in which untouched memory becomes resident, so a refusal is ignored.
pub fn prefer_huge_pages(memory: &mut [u8]) {
    // SAFETY: the range is borrowed exclusively, and this advice changes neither its content nor its protection.
    unsafe { libc::madvise(memory.as_mut_ptr().cast(), memory.len(), libc::MADV_HUGEPAGE) };
}

/// Writes as many of `parts` at `offset` as one system call accepts; returns the number of bytes written.
pub(super) fn write_vectored_at(file: &File, parts: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
    let count = parts.len().min(PARTS_MAX) as libc::c_int;
    // SAFETY: `IoSlice` has the layout of `iovec`, and describes a live slice, which the kernel only reads. The
    // descriptor is open.
    let written = unsafe { libc::pwritev(file.as_raw_fd(), parts.as_ptr().cast(), count, to_off_t(offset)?) };
    usize::try_from(written).map_err(|_| io::Error::last_os_error())
}

/// Reserves space for `length` bytes at `offset` without changing the file's length.
pub(super) fn allocate(file: &File, offset: u64, length: u64) -> io::Result<()> {
    fallocate(file, libc::FALLOC_FL_KEEP_SIZE, offset, length)
}

/// Frees the space of `length` bytes at `offset`; the range reads as zeros.
pub(super) fn punch(file: &File, offset: u64, length: u64) -> io::Result<()> {
    fallocate(file, libc::FALLOC_FL_KEEP_SIZE | libc::FALLOC_FL_PUNCH_HOLE, offset, length)
}

fn fallocate(file: &File, mode: libc::c_int, offset: u64, length: u64) -> io::Result<()> {
    loop {
        // SAFETY: the descriptor is open; no memory is passed.
        let outcome = unsafe { libc::fallocate(file.as_raw_fd(), mode, to_off_t(offset)?, to_off_t(length)?) };
        if outcome == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}

fn to_off_t(offset: u64) -> io::Result<libc::off_t> {
    libc::off_t::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput.into())
}

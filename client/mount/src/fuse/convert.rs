//! Converts between the types of `fuser` and those of the file system.

use std::ffi::OsStr;
use std::time::{Duration, SystemTime};

use fuser::{FileAttr, FileType, INodeNo, TimeOrNow};
use rustix::fs::OFlags;

use crate::attributes::{Attributes, Kind, Owner, Time};
use crate::error::{Errno, Error, Result};
use crate::locks::held::LockKind;
use crate::state::handles::OpenMode;
use crate::state::node::NodeId;

/// The preferred size of reads and writes. Each is a request, so programs should make large ones.
const IO_BYTES: u32 = 128 << 10;

/// The values of `F_RDLCK`, `F_WRLCK` and `F_UNLCK`.
const LOCK_TYPES: [(LockKind, i32); 3] = [(LockKind::Read, 0), (LockKind::Write, 1), (LockKind::Unlock, 2)];

pub(super) fn errno(error: Error) -> fuser::Errno {
    fuser::Errno::from_i32(error.errno.raw_os_error())
}

pub(super) fn name(name: &OsStr) -> Result<String> {
    name.to_str().map(str::to_owned).ok_or(Error::new(Errno::ILSEQ, "the name is not UTF-8"))
}

pub(super) const fn owner(owner: fuser::Owner) -> Owner {
    Owner { uid: owner.uid, gid: owner.gid }
}

pub(super) fn open_mode(flags: i32) -> OpenMode {
    let flags = OFlags::from_bits_retain(flags.cast_unsigned());
    OpenMode {
        reads: !flags.contains(OFlags::WRONLY),
        writes: flags.intersects(OFlags::WRONLY | OFlags::RDWR),
        appends: flags.contains(OFlags::APPEND),
        truncates: flags.contains(OFlags::TRUNC),
    }
}

/// The kind of file that `mknod` creates for `mode`.
pub(super) fn kind_of_mode(mode: u32) -> Kind {
    match rustix::fs::FileType::from_raw_mode(mode) {
        rustix::fs::FileType::Fifo => Kind::Fifo,
        rustix::fs::FileType::Socket => Kind::Socket,
        rustix::fs::FileType::CharacterDevice => Kind::CharacterDevice,
        rustix::fs::FileType::BlockDevice => Kind::BlockDevice,
        _ => Kind::File,
    }
}

pub(super) fn lock_kind(lock_type: i32) -> LockKind {
    LOCK_TYPES.iter().find(|(_, known)| *known == lock_type).map_or(LockKind::Unlock, |(kind, _)| *kind)
}

pub(super) fn lock_type(kind: LockKind) -> i32 {
    LOCK_TYPES.iter().find(|(known, _)| *known == kind).map_or(0, |(_, lock_type)| *lock_type)
}

/// Times before 1678 and after 2262 are clamped.
pub(super) fn time(time: TimeOrNow) -> Time {
    let TimeOrNow::SpecificTime(time) = time else { return Time::Now };
    let nanos = |span: Duration| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
    Time::At(time.duration_since(SystemTime::UNIX_EPOCH).map_or_else(|before| -nanos(before.duration()), nanos))
}

fn system_time(nanos: i64) -> SystemTime {
    let span = Duration::from_nanos(nanos.unsigned_abs());
    if nanos < 0 { SystemTime::UNIX_EPOCH - span } else { SystemTime::UNIX_EPOCH + span }
}

pub(super) fn attributes(attributes: &Attributes) -> FileAttr {
    FileAttr {
        ino: INodeNo(attributes.number),
        size: attributes.size,
        blocks: attributes.size.div_ceil(512),
        atime: system_time(attributes.accessed),
        mtime: system_time(attributes.modified),
        ctime: system_time(attributes.changed),
        crtime: SystemTime::UNIX_EPOCH,
        kind: match attributes.kind {
            Kind::File => FileType::RegularFile,
            Kind::Directory => FileType::Directory,
            Kind::Symlink => FileType::Symlink,
            Kind::Fifo => FileType::NamedPipe,
            Kind::Socket => FileType::Socket,
            Kind::CharacterDevice => FileType::CharDevice,
            Kind::BlockDevice => FileType::BlockDevice,
        },
        perm: attributes.mode as u16,
        // For a directory, 1 tells `find` that the number of subdirectories is unknown.
        nlink: attributes.links,
        uid: attributes.owner.uid,
        gid: attributes.owner.gid,
        rdev: attributes.device,
        blksize: IO_BYTES,
        flags: 0,
    }
}

/// The attributes of a directory entry, and how long they are valid. `fuser` sends the inode number as the node's id.
/// Where the two differ, the attributes expire at once, so that the kernel asks for the real number.
pub(super) fn entry(id: NodeId, found: &Attributes) -> (FileAttr, Duration) {
    let valid_for = if id.0 == found.number { found.valid_for } else { Duration::ZERO };
    (FileAttr { ino: INodeNo(id.0), ..attributes(found) }, valid_for)
}

/// The entry of a name that does not exist, or of `.` and `..`, which the kernel does not cache.
pub(super) fn placeholder(number: u64) -> FileAttr {
    let owner = Owner { uid: 0, gid: 0 };
    attributes(&Attributes {
        number,
        ..crate::attributes::Properties::default().to_attributes(Kind::Directory, owner, 0)
    })
}

//! Applies [`proto::access_rule::local`] to local files and directories. All functions block on the disk.

use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use proto::access_rule::local::{LostIds, of_replacement};
use proto::acl::{ACCESS_XATTR, Acl, NT_XATTR, Permissions};
use rustix::fs::XattrFlags;
use rustix::io::Errno;

use crate::pinned::{Inode, PinnedPath};

const OWNER_WRITE: u32 = 0o200;
const MODE_BITS: u32 = 0o7777;
const XATTR_BYTES_USUAL: usize = 4 << 10;
/// The kernel's limit.
const XATTR_BYTES_MAX: usize = 64 << 10;
/// The ACLs of NFS 4 and of Samba, which are copied as they are.
const OPAQUE_ACLS: [&str; 2] = ["system.nfs4_acl", NT_XATTR];

/// The extended attribute `name` of `path`; `None` if it is absent, or the file system has no such attributes.
///
/// # Errors
/// Any other error of the operating system.
pub fn read_xattr(path: &Path, name: &str) -> io::Result<Option<Vec<u8>>> {
    read_xattr_with(|value| rustix::fs::getxattr(path, name, value))
}

fn read_xattr_of_file(file: &File, name: &str) -> io::Result<Option<Vec<u8>>> {
    read_xattr_with(|value| rustix::fs::fgetxattr(file, name, value))
}

fn read_xattr_with(get: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> io::Result<Option<Vec<u8>>> {
    let read = |bytes: usize| {
        let mut value = vec![0_u8; bytes];
        let length = get(value.as_mut_slice())?;
        value.truncate(length);
        Ok::<_, Errno>(value)
    };
    match read(XATTR_BYTES_USUAL)
        .or_else(|error| if error == Errno::RANGE { read(XATTR_BYTES_MAX) } else { Err(error) })
    {
        Ok(value) => Ok(Some(value)),
        Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Creates the directory `path` with `mode`, unless it exists. Its parent must exist. If `mode` is read-only, the owner
/// can still fill the directory. Returns whether the caller must call [`make_read_only`] after that.
///
/// # Errors
/// The operating system's error.
pub fn create_directory(path: &PinnedPath, mode: u32) -> io::Result<bool> {
    let is_read_only = mode & OWNER_WRITE == 0;
    match path.create_directory(mode | OWNER_WRITE) {
        Ok(()) => Ok(is_read_only),
        Err(_) if path.metadata().is_ok_and(|found| found.is_dir()) => Ok(is_read_only && make_writable(path)),
        Err(error) => Err(error),
    }
}

/// Lets the owner write to a read-only directory. Returns whether its mode has changed.
pub fn make_writable(directory: &PinnedPath) -> bool {
    let Ok(inode) = directory.inode() else { return false };
    let found = inode.metadata();
    found.is_dir() && found.mode() & OWNER_WRITE == 0 && chmod(&inode, found.mode() | OWNER_WRITE).is_ok()
}

/// Reverses [`make_writable`]. Does nothing if a file has replaced the directory.
///
/// # Errors
/// The operating system's error.
pub fn make_read_only(directory: &Inode) -> io::Result<()> {
    let found = directory.metadata();
    if found.is_dir() { chmod(directory, found.mode() & !OWNER_WRITE) } else { Ok(()) }
}

/// Sets the mode of `inode`.
///
/// # Errors
/// The operating system's error.
pub fn chmod(inode: &Inode, mode: u32) -> io::Result<()> {
    std::fs::set_permissions(inode.path(), PermissionsExt::from_mode(mode & MODE_BITS))
}

/// The owner, the mode and the ACL of a file.
#[derive(PartialEq, Eq)]
struct Access {
    uid: u32,
    gid: u32,
    mode: u32,
    acl: Option<Vec<u8>>,
}

impl Access {
    fn new(found: &Metadata, acl: Option<Vec<u8>>) -> Self {
        Self { uid: found.uid(), gid: found.gid(), mode: found.mode(), acl }
    }

    fn of_file(file: &File) -> io::Result<Self> {
        Ok(Self::new(&file.metadata()?, read_xattr_of_file(file, ACCESS_XATTR)?))
    }

    fn of_path(path: &PinnedPath) -> io::Result<Self> {
        let inode = path.inode()?;
        Ok(Self::new(inode.metadata(), read_xattr(inode.path(), ACCESS_XATTR)?))
    }

    fn applies_to(&self, file: &File) -> bool {
        Self::of_file(file).is_ok_and(|access| access == *self)
    }
}

/// Whether `model` exists, and has the owner, the mode and the ACL of `file`.
pub(crate) fn have_same_access(file: &File, model: &PinnedPath) -> bool {
    Access::of_path(model).is_ok_and(|access| access.applies_to(file))
}

/// Whether `file` has the owner, the mode and the ACL that a file would get if it were created at its `path` now with
/// `mode`. Only the kernel knows them, so this briefly creates such a file. The caller must hold a lock on `file`.
pub(crate) fn has_access_of_new_file(file: &File, path: &PinnedPath, mode: u32) -> bool {
    let probe = path.with_file_name(path.path().with_extension("new").file_name().unwrap_or_default());
    let _ = probe.remove_file();
    let access = probe.create_new(mode).and_then(|created| Access::of_file(&created));
    let _ = probe.remove_file();
    access.is_ok_and(|access| access.applies_to(file))
}

/// A new file that is about to replace a regular one.
pub(crate) struct Replacement<'a> {
    pub(crate) file: &'a File,
    pub(crate) old: &'a Inode,
}

impl Replacement<'_> {
    /// Gives the new file the owner and the group of the old one, as far as this process may.
    pub(crate) fn keep_owner(&self) -> io::Result<LostIds> {
        let uid = self.old.metadata().uid();
        let gid = self.old.metadata().gid();
        let mut new = self.file.metadata()?;
        if (new.uid(), new.gid()) != (uid, gid) {
            // Only root can give a file away, but any member can give it to a group.
            let _ = fchown(self.file, Some(uid), Some(gid)).or_else(|_| fchown(self.file, None, Some(gid)));
            new = self.file.metadata()?;
        }
        Ok(LostIds { uid: (new.uid() != uid).then_some(uid), gid: (new.gid() != gid).then_some(gid) })
    }

    /// Gives the new file the mode and the ACLs of the old one. Fails if the file system cannot express them.
    pub(crate) fn keep_permissions(&self, lost: LostIds) -> io::Result<()> {
        let acl = read_xattr(self.old.path(), ACCESS_XATTR)?;
        let acl = acl.map(|value| Acl::from_xattr(&value)).transpose().map_err(io::Error::other)?;
        let kept = of_replacement(&Permissions::new(self.old.metadata().mode(), acl), lost);
        // The ACL comes first, because the mode would widen the mask of one that the file has from its directory.
        self.set_xattr(ACCESS_XATTR, kept.acl().map(Acl::to_xattr))?;
        if self.file.metadata()?.mode() & MODE_BITS != kept.mode() {
            self.file.set_permissions(PermissionsExt::from_mode(kept.mode()))?;
        }
        for name in OPAQUE_ACLS {
            if let Some(value) = read_xattr(self.old.path(), name)? {
                self.set_xattr(name, Some(value))?;
            }
        }
        Ok(())
    }

    fn set_xattr(&self, name: &str, value: Option<Vec<u8>>) -> io::Result<()> {
        if read_xattr_of_file(self.file, name)? == value {
            return Ok(());
        }
        Ok(match value {
            Some(value) => rustix::fs::fsetxattr(self.file, name, &value, XattrFlags::empty()),
            None => rustix::fs::fremovexattr(self.file, name),
        }?)
    }
}

//! Applies [`proto::access_rule::local`] to local files and directories. All functions block on the disk.

use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use proto::access_rule::local::{LostIds, of_replacement};
use proto::acl::{ACCESS_XATTR, Acl, NT_XATTR, Permissions};
use rustix::fs::XattrFlags;
use rustix::io::Errno;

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
    let read = |bytes: usize| {
        let mut value = vec![0_u8; bytes];
        let length = rustix::fs::getxattr(path, name, value.as_mut_slice())?;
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
pub fn create_directory(path: &Path, mode: u32) -> io::Result<bool> {
    let is_read_only = mode & OWNER_WRITE == 0;
    match DirBuilder::new().mode(mode | OWNER_WRITE).create(path) {
        Ok(()) => Ok(is_read_only),
        Err(_) if path.is_dir() => Ok(is_read_only && make_writable(path)),
        Err(error) => Err(error),
    }
}

/// Lets the owner write to a read-only directory. Returns whether its mode has changed.
pub fn make_writable(directory: &Path) -> bool {
    let mode = directory.metadata().map(|found| found.mode() & MODE_BITS);
    mode.is_ok_and(|mode| mode & OWNER_WRITE == 0 && chmod(directory, mode | OWNER_WRITE).is_ok())
}

/// Reverses [`make_writable`]. Does nothing if the directory is gone.
///
/// # Errors
/// The operating system's error.
pub fn make_read_only(directory: &Path) -> io::Result<()> {
    directory.metadata().map_or(Ok(()), |found| chmod(directory, found.mode() & MODE_BITS & !OWNER_WRITE))
}

fn chmod(path: &Path, mode: u32) -> io::Result<()> {
    std::fs::set_permissions(path, PermissionsExt::from_mode(mode))
}

/// Whether both files exist, and have the same owner, mode and ACL.
pub(crate) fn have_same_access(one: &Path, other: &Path) -> bool {
    let access = |path: &Path| {
        let found = path.symlink_metadata().ok()?;
        Some((found.uid(), found.gid(), found.mode(), read_xattr(path, ACCESS_XATTR).ok()?))
    };
    access(one).is_some_and(|first| Some(first) == access(other))
}

/// Whether `path` has the owner, the mode and the ACL that a file would get if it were created there now with `mode`.
/// Only the kernel knows them, so this briefly creates such a file. The caller must hold a lock on `path`.
pub(crate) fn has_access_of_new_file(path: &Path, mode: u32) -> bool {
    let probe = path.with_extension("new");
    let _ = std::fs::remove_file(&probe);
    let created = OpenOptions::new().write(true).create_new(true).mode(mode).open(&probe).map(drop);
    let is_same = created.is_ok() && have_same_access(&probe, path);
    let _ = std::fs::remove_file(&probe);
    is_same
}

/// A new file that is about to replace a regular one.
pub(crate) struct Replacement<'a> {
    pub(crate) file: &'a File,
    pub(crate) path: &'a Path,
    pub(crate) old: &'a Metadata,
    pub(crate) old_path: &'a Path,
}

impl Replacement<'_> {
    /// Gives the new file the owner and the group of the old one, as far as this process may.
    pub(crate) fn keep_owner(&self) -> io::Result<LostIds> {
        let uid = self.old.uid();
        let gid = self.old.gid();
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
        let acl = read_xattr(self.old_path, ACCESS_XATTR)?;
        let acl = acl.map(|value| Acl::from_xattr(&value)).transpose().map_err(io::Error::other)?;
        let kept = of_replacement(&Permissions::new(self.old.mode(), acl), lost);
        // The ACL comes first, because the mode would widen the mask of one that the file has from its directory.
        self.set_xattr(ACCESS_XATTR, kept.acl().map(Acl::to_xattr))?;
        if self.file.metadata()?.mode() & MODE_BITS != kept.mode() {
            self.file.set_permissions(PermissionsExt::from_mode(kept.mode()))?;
        }
        for name in OPAQUE_ACLS {
            if let Some(value) = read_xattr(self.old_path, name)? {
                self.set_xattr(name, Some(value))?;
            }
        }
        Ok(())
    }

    fn set_xattr(&self, name: &str, value: Option<Vec<u8>>) -> io::Result<()> {
        if read_xattr(self.path, name)? == value {
            return Ok(());
        }
        Ok(match value {
            Some(value) => rustix::fs::fsetxattr(self.file, name, &value, XattrFlags::empty()),
            None => rustix::fs::fremovexattr(self.file, name),
        }?)
    }
}

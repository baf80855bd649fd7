//! The mode, the POSIX ACLs and the Windows ACL that `--preserve` carries between local files and metadata.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use client::download::local_access::read_xattr;
use proto::acl::{ACCESS_XATTR, Acl, DEFAULT_XATTR, NT_XATTR, Permissions};
use proto::metadata::{ACL, DEFAULT_ACL, MODE, NT_ACL, OF_ACLS};
use rustix::fs::XattrFlags;
use rustix::io::Errno;

/// The permission bits and the sticky bit. Setuid and setgid are neither stored nor restored.
const MODE_BITS: u32 = 0o1777;

/// Returns the bits of `mode` to preserve. For a directory, always adds the owner's read and execute bits, because
/// later runs must scan it.
pub(crate) const fn preserved_bits(mode: u32, is_directory: bool) -> u32 {
    mode & MODE_BITS | if is_directory { 0o500 } else { 0 }
}

/// The metadata entries for the local entry `path`, which has the preserved `mode`.
pub(crate) fn read(path: &Path, mode: u32, is_directory: bool) -> io::Result<BTreeMap<String, String>> {
    let default = if is_directory { read_acl(path, DEFAULT_XATTR)? } else { None };
    let mut entries = to_entries(&Permissions::new(mode, read_acl(path, ACCESS_XATTR)?), default.as_ref());
    entries.extend(read_xattr(path, NT_XATTR)?.map(|value| (NT_ACL.to_owned(), BASE64_STANDARD.encode(value))));
    Ok(entries)
}

/// The entries of `metadata` that [`read`] would return after a download. Without a stored mode, it has none.
pub(crate) fn of_stored(metadata: &BTreeMap<String, String>, is_directory: bool) -> BTreeMap<String, String> {
    let default = Acl::stored_default(metadata).filter(|_| is_directory);
    let mut entries = match Permissions::from_stored(metadata) {
        Some(stored) => {
            let mode = preserved_bits(stored.mode(), is_directory);
            to_entries(&stored.with_mode(mode), default.as_ref())
        }
        None => default.iter().map(|acl| (DEFAULT_ACL.to_owned(), acl.to_string())).collect(),
    };
    entries.extend(stored_nt_acl(metadata).map(|value| (NT_ACL.to_owned(), BASE64_STANDARD.encode(value))));
    entries
}

fn stored_nt_acl(metadata: &BTreeMap<String, String>) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(metadata.get(NT_ACL)?).ok()
}

/// Whether the kernel lets this process set a Windows ACL.
pub(crate) fn may_set_nt_acl() -> bool {
    rustix::process::geteuid().is_root()
}

/// Whether a copy of `source` would change `destination`. Both are results of [`read`] or [`of_stored`]. A Windows ACL
/// counts only `with_nt_acl`, and is never removed, because most sources cannot have one.
pub(crate) fn differ(
    source: &BTreeMap<String, String>,
    destination: &BTreeMap<String, String>,
    with_nt_acl: bool,
) -> bool {
    let nt_acl = (with_nt_acl && source.contains_key(NT_ACL)).then_some(NT_ACL);
    [MODE, ACL, DEFAULT_ACL].into_iter().chain(nt_acl).any(|key| source.get(key) != destination.get(key))
}

pub(crate) fn is_permission(key: &str) -> bool {
    key == MODE || OF_ACLS.contains(&key)
}

/// Whether the file system of `path` has ACLs.
pub(crate) fn has_acls(path: &Path) -> bool {
    rustix::fs::getxattr(path, ACCESS_XATTR, &mut [0; 0]) != Err(Errno::OPNOTSUPP)
}

/// Gives `path` the ACLs of `entries`, a result of [`of_stored`]. Set the narrow mode first: it remains if this fails.
pub(crate) fn write_acls(path: &Path, entries: &BTreeMap<String, String>) -> io::Result<()> {
    for (key, name) in [(ACL, ACCESS_XATTR), (DEFAULT_ACL, DEFAULT_XATTR)] {
        match entries.get(key).and_then(|text| text.parse::<Acl>().ok()) {
            Some(acl) => rustix::fs::setxattr(path, name, &acl.to_xattr(), XattrFlags::empty())?,
            None if entries.contains_key(MODE) && read_acl(path, name).map_or(true, |acl| acl.is_some()) => {
                rustix::fs::removexattr(path, name)?;
            }
            None => {}
        }
    }
    if let Some(value) = stored_nt_acl(entries).filter(|_| may_set_nt_acl()) {
        rustix::fs::setxattr(path, NT_XATTR, &value, XattrFlags::empty())?;
    }
    Ok(())
}

fn to_entries(permissions: &Permissions, default: Option<&Acl>) -> BTreeMap<String, String> {
    permissions.to_stored().chain(default.map(|acl| (DEFAULT_ACL.to_owned(), acl.to_string()))).collect()
}

fn read_acl(path: &Path, name: &str) -> io::Result<Option<Acl>> {
    read_xattr(path, name)?.map(|value| Acl::from_xattr(&value)).transpose().map_err(io::Error::other)
}

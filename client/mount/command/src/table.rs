//! Finds a mount in the kernel's mount table, without a call to the mounted file system, which may be dead or waiting.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use cli::output::failure::Failure;

const TABLE: &str = "/proc/self/mountinfo";
/// The kernel's limit on symbolic links in one path.
const LINKS_MAX: usize = 40;

/// A line of the mount table. See proc_pid_mountinfo(5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// `MAJOR:MINOR`, which identifies the file system while it is in use.
    pub device: String,
    pub(super) directory: PathBuf,
    pub(super) kind: String,
    pub source: String,
    /// The user who mounted a FUSE file system.
    pub(super) owner: Option<u32>,
}

impl Entry {
    pub fn is_dbfs(&self) -> bool {
        self.kind == "fuse.dbfs"
    }
}

/// The mount table at one moment.
pub struct Table(Vec<Entry>);

impl Table {
    pub fn read() -> io::Result<Self> {
        Ok(Self(std::fs::read(TABLE)?.split(|byte| *byte == b'\n').filter_map(parse).collect()))
    }

    /// The topmost mount at `directory`, which is a result of [`resolve`].
    pub fn find(&self, directory: &Path) -> Option<&Entry> {
        self.0.iter().rfind(|entry| entry.directory == directory)
    }
}

/// Like [`Table::find`], in the current table.
pub(super) fn find(directory: &Path) -> Result<Option<Entry>, Failure> {
    let table = Table::read().map_err(|error| Failure::local("cannot read", Path::new(TABLE), &error))?;
    Ok(table.find(directory).cloned())
}

pub(super) fn parse(line: &[u8]) -> Option<Entry> {
    let mut fields = line.split(|byte| *byte == b' ');
    let text = |field| String::from_utf8_lossy(&unescape(field)).into_owned();
    let device = text(fields.nth(2)?);
    let directory = OsString::from_vec(unescape(fields.nth(1)?)).into();
    fields.find(|field| *field == b"-")?;
    let (kind, source, options) = (text(fields.next()?), text(fields.next()?), text(fields.next()?));
    let owner = options.split(',').find_map(|option| option.strip_prefix("user_id=")?.parse().ok());
    Some(Entry { device, directory, kind, source, owner })
}

/// The kernel writes white space, `#` and `\` as a backslash and three octal digits.
fn unescape(mut field: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(field.len());
    loop {
        let (byte, rest) = match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                ((high & 7) << 6 | (middle & 7) << 3 | low & 7, rest)
            }
            [byte, rest @ ..] => (*byte, rest),
            [] => return bytes,
        };
        bytes.push(byte);
        field = rest;
    }
}

/// The path of `directory` as the mount table spells it. Unlike `canonicalize`, never looks inside the last component,
/// which need not exist.
pub fn resolve(directory: &Path) -> io::Result<PathBuf> {
    let mut path = std::path::absolute(directory)?;
    for _ in 0..LINKS_MAX {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return path.canonicalize() };
        let parent = parent.canonicalize()?;
        let resolved = parent.join(name);
        match resolved.read_link() {
            Ok(target) => path = parent.join(target),
            Err(_) => return Ok(resolved),
        }
    }
    Err(rustix::io::Errno::LOOP.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_with_escapes_and_optional_fields_is_parsed() {
        let line =
            br"61 29 0:52 / /mnt/a\040b\134040\012 rw,nosuid shared:7 master:1 - fuse.dbfs /ann/x\040y rw,user_id=1000";
        let entry = parse(line).unwrap();
        assert_eq!(entry.directory, Path::new("/mnt/a b\\040\n"));
        assert_eq!((entry.device.as_str(), entry.source.as_str(), entry.owner), ("0:52", "/ann/x y", Some(1000)));
        assert!(entry.is_dbfs());
        assert_eq!(parse(b"61 29 0:52 / /mnt rw"), None);
        assert_eq!(find(Path::new("/proc")).unwrap().unwrap().kind, "proc");
    }

    #[test]
    fn links_dots_and_trailing_slashes_resolve_to_one_path() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        std::fs::create_dir_all(root.join("real/below")).unwrap();
        for (link, target) in [("link", "real/"), ("twice", "link"), ("loop", "loop")] {
            std::os::unix::fs::symlink(target, root.join(link)).unwrap();
        }
        for spelling in ["real", "real/", "./real/.", "link/", "twice", "link/below/.."] {
            assert_eq!(resolve(&root.join(spelling)).unwrap().as_os_str(), root.join("real"), "{spelling}");
        }
        assert!(resolve(&root.join("loop")).is_err());
    }
}

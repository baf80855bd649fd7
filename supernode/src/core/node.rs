//! A file or a directory, by id.

use common::ids::{DirectoryId, VersionId};

/// What a name or an item of the trash refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Version(VersionId),
    /// A directory with everything in it.
    Directory(DirectoryId),
}

impl Content {
    pub(crate) const fn version(self) -> Option<VersionId> {
        if let Self::Version(id) = self { Some(id) } else { None }
    }

    pub(crate) const fn directory(self) -> Option<DirectoryId> {
        if let Self::Directory(id) = self { Some(id) } else { None }
    }
}

/// A name in a directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NameIn<'a> {
    pub(crate) directory: DirectoryId,
    pub(crate) name: &'a str,
}

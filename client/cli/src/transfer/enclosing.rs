//! Follows a remote listing, in which a directory precedes its content, and knows what the stored directories above
//! each entry mean for its local copy (P9).

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use prost::Message;
use proto::access_rule::local::{new_directory_mode, withheld_below};

/// The effect of the stored directories above an entry.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Enclosure {
    /// The bits that a new local entry must lack, because an existing local directory is more open than the stored one.
    #[prost(uint32, tag = "1")]
    pub(crate) withheld: u32,
    /// Whether the stored parent is read-only. An earlier run has then made the local one read-only too.
    #[prost(bool, tag = "2")]
    pub(crate) is_read_only: bool,
}

/// The directories above the current entry, outermost first. `T` describes a directory that is created only on demand.
pub(crate) struct EnclosingDirectories<T> {
    open: Vec<OpenDirectory<T>>,
    /// Whether existing local directories get their stored modes.
    preserve: bool,
}

struct OpenDirectory<T> {
    relative: String,
    inside: Enclosure,
    deferred: Option<T>,
}

impl<T> EnclosingDirectories<T> {
    pub(crate) const fn new(preserve: bool) -> Self {
        Self { open: Vec::new(), preserve }
    }

    /// Moves on to the entry at the path `relative`, which is empty for the root.
    pub(crate) fn visit(&mut self, relative: &str) -> Enclosure {
        // A listing may have `a.b` between `a` and `a/b`.
        self.open.retain(|open| relative.starts_with(&open.relative));
        let parent = self.open.iter().rfind(|open| is_below(relative, &open.relative));
        parent.map(|parent| parent.inside).unwrap_or_default()
    }

    /// Adds the directory at `relative`, which has the metadata `stored` and the copy `local`.
    pub(crate) fn enter(&mut self, relative: &str, stored: &BTreeMap<String, String>, local: &Path) {
        let kept = local.metadata().ok().filter(|found| found.is_dir() && !self.preserve);
        let inside = Enclosure {
            withheld: self.visit(relative).withheld | kept.map_or(0, |found| withheld_below(stored, found.mode())),
            is_read_only: new_directory_mode(stored, 0o777) & 0o200 == 0,
        };
        self.open.push(OpenDirectory { relative: relative.to_owned(), inside, deferred: None });
    }

    /// Keeps `directory`, which was entered last, until an entry below it needs it.
    pub(crate) fn defer(&mut self, directory: T) {
        if let Some(open) = self.open.last_mut() {
            open.deferred = Some(directory);
        }
    }

    /// Removes the deferred directories above the entry at `relative`, and returns them, outermost first.
    pub(crate) fn take_deferred(&mut self, relative: &str) -> Vec<T> {
        let above = self.open.iter_mut().filter(|open| is_below(relative, &open.relative));
        above.filter_map(|open| open.deferred.take()).collect()
    }
}

/// Whether the relative `path` lies below the relative path `directory`, which is empty for the root.
pub(crate) fn is_below(path: &str, directory: &str) -> bool {
    directory.is_empty() || path.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
}

//! Reduces a change to the part that a listing of the watched path would show to the caller (P9).

use common::path::RemotePath;
use proto::changes::v1::Change;
use proto::changes::v1::change::Kind;

use crate::core::visible::Visible;

pub(crate) struct Scope<'a> {
    pub(crate) path: &'a RemotePath,
    /// Relative to `path`.
    pub(crate) visible: Visible,
}

impl Scope<'_> {
    pub(crate) fn reduce(&self, change: Change) -> Option<Change> {
        if change.directory {
            return self.reduce_directory(change);
        }
        let sees_target = self.covers_file(&change.path, &change.key);
        if change.kind() != Kind::Moved {
            return sees_target.then_some(change);
        }
        match (self.covers_file(&change.from_path, &change.from_key), sees_target) {
            (true, true) => Some(change),
            (false, true) => {
                Some(Change { kind: Kind::Created.into(), from_path: String::new(), from_key: String::new(), ..change })
            }
            (true, false) => Some(Change {
                kind: Kind::Deleted.into(),
                path: change.from_path,
                key: change.from_key,
                size: 0,
                etag: String::new(),
                content_type: String::new(),
                from_path: String::new(),
                from_key: String::new(),
                ..change
            }),
            (false, false) => None,
        }
    }

    fn reduce_directory(&self, change: Change) -> Option<Change> {
        let Some(below) = relative(self.path.as_str(), &change.path) else {
            let is_above = relative(&change.path, self.path.as_str()).is_some();
            return (is_above && change.kind() == Kind::Rescan).then(|| Change {
                path: self.path.to_string(),
                user: String::new(),
                ..change
            });
        };
        let Some(names) = self.visible.names_in(&below) else { return Some(change) };
        // A listing shows only the name of a directory that leads to a visible one.
        (!names.is_empty() && change.kind() != Kind::Attributes).then(|| Change { user: String::new(), ..change })
    }

    /// Listings by path go by a file's alias, and those of S3 by its key.
    fn covers_file(&self, path: &str, key: &str) -> bool {
        let covers = |path: &str| relative(self.path.as_str(), path).is_some_and(|below| self.visible.covers(&below));
        covers(path) || covers(&format!("/{}/{key}", self.path.bucket().unwrap_or_default()))
    }
}

/// The form of `path` that [`Visible`] takes, if it is at or below `top`.
fn relative(top: &str, path: &str) -> Option<String> {
    match path.strip_prefix(top)? {
        "" => Some(String::new()),
        below => below.strip_prefix('/').map(|below| format!("{below}/")),
    }
}

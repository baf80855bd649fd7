//! Finds out which paths the source's grants and shares open. A group's bucket counts as granted to that group.
//!
//! Invariant (P9): an unreadable grant may be for any path, and a later run with more disks may carry it over.

use std::collections::BTreeSet;

use common::path::RemotePath;

use super::names::Names;

pub(super) struct GrantedPaths {
    paths: BTreeSet<RemotePath>,
    is_complete: bool,
}

impl GrantedPaths {
    pub(super) fn read(names: &Names) -> Self {
        let mut granted = Self { paths: BTreeSet::new(), is_complete: true };
        for table in ["grants", "entry_grants"] {
            let query = format!("SELECT DISTINCT rtrim(prefix, '/') FROM {table} ORDER BY prefix");
            let (texts, is_complete) = names.optional_rows::<String>(table, &query, ());
            granted.paths.extend(texts.iter().filter_map(|text| text.parse::<RemotePath>().ok()));
            granted.is_complete &= is_complete;
        }
        let query = "SELECT '/' || b.name FROM buckets b JOIN users u ON user_id = owner WHERE u.name GLOB 'group:*'
            ORDER BY bucket_id";
        let of_groups = names.readable_rows::<String>(query, ()).0;
        granted.paths.extend(of_groups.iter().filter_map(|text| text.parse::<RemotePath>().ok()));
        granted
    }

    pub(super) fn may_be_in(&self, bucket: &str) -> bool {
        !self.is_complete || self.paths.iter().any(|path| path.bucket() == Some(bucket))
    }

    pub(super) fn may_cover(&self, path: &RemotePath) -> bool {
        !self.is_complete || self.covering(path).next().is_some()
    }

    /// Like [`GrantedPaths::may_cover`], without the grants on a whole bucket.
    pub(super) fn may_cover_below_bucket(&self, path: &RemotePath) -> bool {
        !self.is_complete || self.covering(path).any(|granted| granted.components().count() > 1)
    }

    fn covering(&self, path: &RemotePath) -> impl Iterator<Item = RemotePath> {
        std::iter::successors(Some(path.clone()), RemotePath::parent).filter(|above| self.paths.contains(above))
    }
}

//! The conditions of a search other than its pattern.

use proto::metadata::mtime_millis;
use proto::names::v1::SearchRequest;

use super::owners::OwnerNames;
use crate::model::names::entry::Entry;
use crate::model::names::summary::FileSummary;

/// An entry matches if it meets all criteria. [`SearchRequest`] describes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Criteria {
    pub(crate) size_min: Option<u64>,
    pub(crate) size_max: Option<u64>,
    pub(crate) newer_wall_millis: Option<u64>,
    pub(crate) older_wall_millis: Option<u64>,
    pub(crate) mtime_after_millis: Option<i64>,
    pub(crate) mtime_before_millis: Option<i64>,
    pub(crate) owner: Option<String>,
    pub(crate) unix_uid: Option<u32>,
}

impl Criteria {
    pub(super) fn of_request(request: &SearchRequest) -> Self {
        Self {
            size_min: request.size_min,
            size_max: request.size_max,
            newer_wall_millis: request.newer_wall_millis,
            older_wall_millis: request.older_wall_millis,
            mtime_after_millis: request.mtime_after_millis,
            mtime_before_millis: request.mtime_before_millis,
            owner: request.owner.clone(),
            unix_uid: request.unix_uid,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether no criterion applies only to files.
    pub(super) const fn admits_directories(&self) -> bool {
        self.size_min.is_none() && self.size_max.is_none() && self.owner.is_none() && self.unix_uid.is_none()
    }

    pub(super) fn matches_file(&self, file: &FileSummary, owners: &mut OwnerNames<'_>) -> rusqlite::Result<bool> {
        let matches = self.matches_times(file.stored_wall_millis, file.mtime_millis)
            && self.size_min.is_none_or(|least| file.size_bytes >= least)
            && self.size_max.is_none_or(|most| file.size_bytes <= most)
            && self.unix_uid.is_none_or(|uid| file.unix_uid == Some(uid));
        match &self.owner {
            Some(owner) if matches => Ok(owners.of_writer(file.writer)? == owner.as_str()),
            _ => Ok(matches),
        }
    }

    pub(super) fn matches_directory(&self, directory: &Entry) -> bool {
        let value_of = |key: &str| directory.metadata.iter().find(|it| it.key == key).map(|it| it.value.as_str());
        let mtime = match directory.directory_modified_nanos {
            Some(nanos) => nanos.div_euclid(1_000_000),
            None => mtime_millis(value_of, directory.modified_wall_millis),
        };
        self.matches_times(directory.modified_wall_millis, mtime)
    }

    fn matches_times(&self, stored_wall_millis: u64, mtime_millis: i64) -> bool {
        self.newer_wall_millis.is_none_or(|since| stored_wall_millis >= since)
            && self.older_wall_millis.is_none_or(|until| stored_wall_millis < until)
            && self.mtime_after_millis.is_none_or(|since| mtime_millis >= since)
            && self.mtime_before_millis.is_none_or(|until| mtime_millis < until)
    }
}

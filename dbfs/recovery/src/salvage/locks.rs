//! Finds the object locks and snapshot locks that are still in force.
//!
//! Invariant (P14): locked content is never left out or put where it expires, and each lock is carried over or
//! reported.

use std::fmt;

use cli::output::human;
use common::ids::VersionId;
use common::time::WallTime;
use proto::names_log::v1::MetadataList;
use proto::objects::v1::{Attributes, Retention};
use raft_server::row::{self, Encoded, sql};

use super::report::Origin;
use super::tree::{Item, Tree};

/// A retention, a legal hold, or both.
#[derive(Clone, Copy)]
pub(super) struct Lock {
    pub(super) retention: Option<Retention>,
    pub(super) legal_hold: bool,
}

impl Lock {
    /// A version in the trash has no lock, because it can get there only if its retention was bypassed.
    pub(super) fn of(attributes: &Attributes, origin: Origin, now: WallTime) -> Option<Self> {
        let retention = attributes.retention.filter(|retention| retention.until_wall_millis > now.as_millis());
        let legal_hold = attributes.legal_hold;
        (origin != Origin::Trash && (legal_hold || retention.is_some())).then_some(Self { retention, legal_hold })
    }
}

impl fmt::Display for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let retention = self.retention.map(|retention| {
            let mode = if retention.compliance { "compliance" } else { "governance" };
            format!("{mode} retention until {}", human::date(WallTime::from_millis(retention.until_wall_millis)))
        });
        let hold = self.legal_hold.then(|| "legal hold".to_owned());
        f.write_str(&Vec::from_iter(retention.into_iter().chain(hold)).join(" and "))
    }
}

pub(super) fn is_locked(tree: &Tree<'_>, item: &Item) -> bool {
    let query = "SELECT metadata FROM versions WHERE version_id = ?1";
    let metadata = row::one::<Encoded<MetadataList>>(tree.names.tables(), query, [sql(VersionId::new(item.target))]);
    let attributes = metadata.unwrap_or_default().0.attributes.unwrap_or_default();
    Lock::of(&attributes, item.origin, tree.report.began).is_some()
}

raft_server::row! {
    pub(super) struct SnapshotLock in snapshots {
        pub(super) bucket: String,
        name: String,
        until_wall_millis: u64 = locked_until_wall_millis,
    }
}

impl fmt::Display for SnapshotLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let until = human::date(WallTime::from_millis(self.until_wall_millis));
        write!(f, "lock of snapshot {}@{} until {until}", self.bucket, self.name)
    }
}

pub(super) fn of_snapshots(tree: &Tree<'_>) -> Vec<SnapshotLock> {
    let query = "SELECT b.name, s.name, locked_until_wall_millis FROM snapshots s JOIN buckets b USING (bucket_id)
                 WHERE s.name IS NOT NULL AND locked_until_wall_millis > ?1 ORDER BY snapshot_id";
    tree.names.readable_rows(query, [sql(tree.report.began.as_millis())]).0
}

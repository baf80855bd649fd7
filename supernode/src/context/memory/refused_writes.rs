//! The buckets in which a writer who may not purge all of the trash has recently found no room.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::BucketId;
use common::time::ClusterTime;
use parking_lot::Mutex;

/// How long the status shows a refusal.
const SHOWN_FOR: Duration = Duration::from_secs(24 * 3600);
/// Beyond this number of buckets, the oldest refusal is forgotten.
const BUCKETS_MAX: usize = 1000;

/// The time of the last refusal in each bucket.
#[derive(Debug, Default)]
pub(crate) struct RefusedWrites(Mutex<BTreeMap<BucketId, ClusterTime>>);

impl RefusedWrites {
    pub(crate) fn record(&self, bucket: BucketId, now: ClusterTime) {
        let refusals = &mut *self.0.lock();
        refusals.insert(bucket, now);
        if refusals.len() > BUCKETS_MAX
            && let Some((&oldest, _)) = refusals.iter().min_by_key(|(_, time)| **time)
        {
            refusals.remove(&oldest);
        }
    }

    /// The buckets, each with the age of its last refusal.
    pub(crate) fn recent(&self, now: ClusterTime) -> Vec<(BucketId, Duration)> {
        let refusals = self.0.lock();
        refusals.iter().map(|(bucket, time)| (*bucket, now.since(*time))).filter(|(_, age)| *age < SHOWN_FOR).collect()
    }
}

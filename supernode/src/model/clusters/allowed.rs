//! The clusters that the place of a bucket allows.

use std::collections::BTreeMap;

use common::ids::{BucketId, ClusterId};
use common::path::RemotePath;
use rusqlite::Connection;

use crate::core::place::Place;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::{condition, place};

/// The default allows every cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct AllowedClusters {
    pub(crate) place: Place,
    /// The clusters of the place that are not retired. Empty without a place.
    pub(crate) ids: BTreeMap<ClusterNumber, ClusterId>,
}

impl AllowedClusters {
    pub(crate) fn of(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Self> {
        let place = place::of(tables, bucket)?;
        if place.is_anywhere() {
            return Ok(Self::default());
        }
        let mut clusters = condition::all(tables)?;
        clusters.retain(|cluster| cluster.is_in(&place));
        Ok(Self { place, ids: clusters.iter().map(|cluster| (cluster.number, cluster.id)).collect() })
    }

    /// For the bucket of `path`. Allows every cluster if there is no such bucket.
    pub(crate) fn at_path(tables: &Connection, path: &RemotePath) -> rusqlite::Result<Self> {
        bucket::resolve(tables, path)?.map_or_else(|| Ok(Self::default()), |bucket| Self::of(tables, bucket.id))
    }

    pub(crate) fn contains(&self, id: ClusterId) -> bool {
        self.place.is_anywhere() || self.ids.values().any(|allowed| *allowed == id)
    }

    pub(crate) fn contains_number(&self, number: ClusterNumber) -> bool {
        self.place.is_anywhere() || self.ids.contains_key(&number)
    }
}

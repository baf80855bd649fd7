//! An accepted publication, which only remains to be written.

use common::ids::{Digest, VersionId};
use common::lifecycle::Version as VersionState;
use common::path::RemotePath;
use proto::names_log::v1 as log;
use raft_server::row::Encoded;

use crate::model::buckets::bucket::Bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::versions::version::Version;
use crate::model::write::new_version::Admitted;

/// The changes that an accepted publication will write.
pub(crate) struct Plan<'a> {
    pub(crate) admitted: Admitted<'a>,
    /// Differs from the path of the session only if a mount or an upload link writes the file.
    pub(crate) path: RemotePath,
    pub(crate) metadata: Encoded<log::MetadataList>,
    pub(crate) digest: Digest,
}

impl Plan<'_> {
    /// Stores the version `id`, as the current version of its path or as a part of a multipart upload.
    pub(crate) fn store(self, id: VersionId, cluster: ClusterNumber, size_bytes: u64) -> rusqlite::Result<()> {
        let Self { admitted, metadata, digest, .. } = self;
        let editor = &admitted.editor;
        let row = Version {
            id,
            state: VersionState::Published,
            bucket: editor.bucket.id,
            user: editor.user,
            cluster,
            size_bytes,
            digest,
            modified_wall_millis: editor.wall_millis,
            metadata,
            trash_id: 0,
        };
        admitted.store(&row)
    }

    pub(crate) fn bucket(&self) -> &Bucket {
        &self.admitted.editor.bucket
    }
}

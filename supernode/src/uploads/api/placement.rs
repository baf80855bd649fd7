//! Collects the facts from which the leader chooses the cluster of a new upload.

use common::ids::{ClusterId, Epoch};
use proto::AVOIDED_CLUSTERS_MAX;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use crate::context::memory::cluster_reports::{Criteria, MultipartView};
use crate::context::{Context, convert};
use crate::core::refusal::Refusal;
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::cluster;
use crate::model::versions::{extents, multipart, version};

pub(super) struct Placement {
    size_hint: Option<u64>,
    /// The upload may store much less than its size, because it has holes, or keeps chunks of another version.
    may_be_smaller: bool,
    /// The client's preferences. [`Placement::assign`] adds the bucket's place.
    criteria: Criteria,
    /// Set if the upload is a part.
    multipart: Option<MultipartView>,
}

impl Placement {
    pub(super) async fn read(
        context: &Context,
        upload: &log::OpenUpload,
        criteria: Criteria,
        is_sparse: bool,
    ) -> Result<Self, RpcError> {
        let multipart = match upload.write.as_ref().and_then(|write| write.multipart_id) {
            Some(id) => context.read_local(move |tables| Ok(read_multipart(tables, id)?)).await?,
            None => None,
        };
        let may_be_smaller = is_sparse || upload.write.as_ref().is_some_and(|it| it.is_update() || it.mount.is_some());
        Ok(Self { size_hint: upload.size_hint, may_be_smaller, criteria, multipart })
    }

    /// The bytes that the upload will store, if they are known.
    pub(super) fn stored_bytes(&self) -> Option<u64> {
        self.size_hint.filter(|_| !self.may_be_smaller)
    }

    /// Chooses the cluster, and counts the upload in its load. An upload that may be smaller than its size prefers a
    /// cluster with room for all of it, and is otherwise placed like a stream.
    pub(super) fn assign(
        &self,
        context: &Context,
        epoch: Epoch,
        allowed: AllowedClusters,
    ) -> Result<ClusterId, Refusal> {
        let criteria = Criteria { allowed, ..self.criteria.clone() };
        let (reports, policy, random) = (&context.reports, context.policy(), &context.random);
        let assign = |size_hint| match &self.multipart {
            Some(multipart) => reports.assign_part(epoch, multipart, size_hint, &criteria, policy, random),
            None => reports.assign(epoch, size_hint, &criteria, policy, random),
        };
        assign(self.size_hint).or_else(|refusal| if self.may_be_smaller { assign(None) } else { Err(refusal) })
    }
}

pub(super) fn parse_criteria(request: &wire::OpenUploadRequest) -> Result<Criteria, RpcError> {
    if request.avoided_cluster_ids.len() > AVOIDED_CLUSTERS_MAX {
        let message = format!("an upload can avoid at most {AVOIDED_CLUSTERS_MAX} clusters");
        return Err(Refusal::invalid(ErrorCode::TooMany, message).into());
    }
    let avoided = request.avoided_cluster_ids.iter().map(|id| convert::parse_cluster_id(id));
    Ok(Criteria {
        allowed: AllowedClusters::default(),
        avoided: avoided.collect::<Result<_, _>>()?,
        home: ClusterId::try_from(request.home_cluster_id.as_ref()).ok(),
        writer_site: request.writer_site.clone(),
    })
}

fn read_multipart(tables: &Connection, id: u64) -> rusqlite::Result<Option<MultipartView>> {
    let Some(upload) = multipart::by_id(tables, id)? else { return Ok(None) };
    let mut clusters = cluster::all(tables)?;
    clusters.retain(|cluster| !cluster.retired);
    let mut stored_in = None;
    // The last part may be inline, so the part before it counts too.
    for extent in extents::before(tables, upload.id, u32::MAX, 2)? {
        let number = version::referenced(tables, extent.blob)?.cluster;
        stored_in = stored_in.or(clusters.iter().find(|cluster| cluster.number == number).map(|cluster| cluster.id));
    }
    Ok(Some(MultipartView { id: upload.id, stored_in, clusters: clusters.iter().map(|cluster| cluster.id).collect() }))
}

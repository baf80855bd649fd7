//! Lists the files that no cluster can deliver after a rebuild.
//!
//! Invariant (P6): the tables are read after the cluster has answered. The tables are thus at least as recent as the
//! answer, so a concurrent deletion never looks like a loss.

use std::collections::BTreeSet;

use proto::backup::v1::{self as wire, Versions, cluster_request::Question};
use proto::error::RpcError;
use rusqlite::Connection;

use super::backup::admit;
use crate::api::convert;
use crate::api::serve::Call;
use crate::backups::recovery;

pub(crate) async fn list_affected(
    call: Call,
    request: wire::ListAffectedRequest,
) -> Result<wire::ListAffectedReply, RpcError> {
    admit(&call).await?;
    let (context, directory) = (&call.context, convert::check_number(request.directory_id)?);
    let read_page = move |tables: &Connection| {
        let files = recovery::files_after(tables, directory, &request.name)?;
        let places: Result<Vec<_>, _> = files.iter().map(|file| recovery::content_locations(tables, file.2)).collect();
        Ok((files, places?.concat().concat()))
    };
    let (files, places) = call.scan(read_page).await?;
    let next =
        files.last().map(|(id, name, _)| wire::ListAffectedRequest { directory_id: id.get(), name: name.clone() });
    // Only active clusters are asked below, so locations in retired clusters remain marked as lost.
    let mut lost: BTreeSet<_> = places.into_iter().collect();
    for cluster in context.active_clusters().await? {
        let ids = lost.iter().filter(|place| place.0 == cluster.number).map(|place| place.1.get()).collect();
        let reply = context.ask_cluster(&cluster, Question::FindUnreadable(Versions { ids })).await?;
        lost.retain(|(number, id)| *number != cluster.number || reply.unreadable.contains(&id.get()));
    }
    let find_paths = move |tables: &Connection| {
        let mut paths = Vec::new();
        for (directory, name, version) in files {
            let blobs = recovery::content_locations(tables, version)?;
            if blobs.iter().any(|places| !places.is_empty() && places.iter().all(|place| lost.contains(place))) {
                paths.extend(recovery::path_of(tables, directory, &name)?);
            }
        }
        Ok(paths)
    };
    Ok(wire::ListAffectedReply { paths: call.scan(find_paths).await?, next })
}

//! Sends a cluster's leader a batch of the oldest inline files, with their content, for the cluster to store.

use std::time::Duration;

use common::ids::VersionId;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::registry::v1 as wire;

use crate::context::call::Call;
use crate::context::names_group::unexpected_reply;
use crate::model::versions::content;

/// After this time a file is assigned to a cluster again, in case the reply was lost or the cluster's leader failed.
const LEASE: Duration = Duration::from_secs(10);

pub(crate) async fn handle(call: Call, request: wire::BeginMovesRequest) -> Result<wire::BeginMovesReply, RpcError> {
    let context = &call.context;
    let (id, _) = call.require_cluster_leader(request.affiliation.as_ref(), &request.cluster_id, request.epoch).await?;
    if !context.has_moves_for(id).await? {
        return Ok(wire::BeginMovesReply::default());
    }
    let command = log::BeginMoves {
        cluster_id: request.cluster_id,
        kept_bytes_max: context.inline_high_water_bytes(),
        lease_millis: LEASE.as_millis() as u64,
    };
    let Reply::Moves(begun) = context.propose(Command::BeginMoves(command), None).await? else {
        return Err(unexpected_reply());
    };
    common::fail::point("move.begun");
    let read = move |tables: &rusqlite::Connection| {
        let mut moves = Vec::new();
        for log::Move { upload_id, version, copies } in begun.moves {
            // Missing content means that the file was just released. The upload session of its move will expire.
            let content = content::find(tables, VersionId::new(version))?;
            moves.extend(content.map(|content| wire::Move { upload_id, copies, content: content.into() }));
        }
        Ok(wire::BeginMovesReply { moves })
    };
    context.read_local(read).await
}

//! Answers vote requests. A member supports no candidate while it has a working leader, unless that leader agrees.
//!
//! This replaces openraft's lease (`background/elections.rs`). Raft still decides every real vote by term and log.

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};

use crate::engine::Types;
use crate::transport::message_filter::MessageFilter;

pub(super) async fn answer(
    gate: &MessageFilter,
    request: VoteRequest<Types>,
    is_pre_vote: bool,
) -> Result<VoteResponse<Types>, RaftError<Types>> {
    let own = gate.raft.server_metrics().borrow_watched().clone();
    let liveness = &gate.peers.liveness;
    let has_working_leader = match own.state {
        ServerState::Leader => !liveness.leads_without_quorum(),
        _ => own.vote.committed && liveness.quiet_for() < liveness.leader_lease(),
    };
    let has_resigned =
        gate.transfer.is_from(&own.vote) || request.vote.leader_id.voted_for == own.vote.leader_id.voted_for;
    if has_working_leader && !has_resigned {
        return Ok(VoteResponse::new(own.vote, gate.progress.log.last(), false));
    }
    if !is_pre_vote {
        // openraft ignores its lease in an election that the leader has requested.
        return gate.raft.vote(VoteRequest { leadership_transfer_from: Some(own.vote), ..request }).await;
    }
    // A pre-vote has no such exception, so the rules for the term and the log are applied to Raft's reply.
    let mut reply = gate.raft.pre_vote(request.clone()).await?;
    reply.vote_granted |=
        reply.vote == own.vote && request.vote >= reply.vote && request.last_log_id >= reply.last_log_id;
    Ok(reply)
}

//! Reads the status without trusting a single supernode that sees no leader: it may be the one that is cut off (P16).

use std::time::Duration;

use common::ids::NodeId;
use common::tls::Role;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use proto::names::v1 as wire;

use crate::client::Client;
use crate::error::Error;
use crate::routing::CallSpec;

/// How long the other supernodes may take, including a redirect to their leader.
const ANSWER_MAX: Duration = Duration::from_secs(4);

pub(crate) struct Survey {
    /// The leader's status. Without a leader, the first answer, with the broken links of all answers.
    pub(crate) reply: wire::StatusReply,
    /// Empty if there is a leader.
    pub(crate) answering_supernodes: Vec<NodeId>,
}

impl Client {
    /// Asks one supernode. If it sees no leader, asks all others at once.
    pub(crate) fn survey_supernodes(&self) -> BoxFuture<'_, Result<Survey, Error>> {
        Box::pin(async move {
            let spec = CallSpec::member("status", self.0.supernodes());
            let mut reply = self.0.ask(spec, wire::StatusRequest {}).await?;
            if has_leader(&reply) {
                return Ok(Survey { reply, answering_supernodes: Vec::new() });
            }
            let members = reply.names.clone().unwrap_or_default().members;
            let mut answers = FuturesUnordered::new();
            for member in &members {
                if member.node_id != reply.answered_by {
                    answers.push(self.0.ask_server(
                        Role::Supernode,
                        &member.control,
                        ANSWER_MAX,
                        wire::StatusRequest {},
                    ));
                }
            }
            let mut answering = vec![reply.answered_by];
            while let Some(answer) = answers.next().await {
                let Some(other) = answer else { continue };
                if has_leader(&other) {
                    return Ok(Survey { reply: other, answering_supernodes: Vec::new() });
                }
                answering.push(other.answered_by);
                reply.broken_links.extend(other.broken_links);
            }
            Ok(Survey { reply, answering_supernodes: answering.into_iter().map(NodeId::new).collect() })
        })
    }
}

fn has_leader(reply: &wire::StatusReply) -> bool {
    reply.names.as_ref().is_some_and(|names| names.leader_node_id.is_some())
}

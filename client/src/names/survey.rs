//! Reads the status without trusting a single supernode that sees no leader: it may be the one that is cut off (P16).

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{LogEntryId, LogIndex, NodeId};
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
    /// Those of them that have the latest log. Empty if one does not report its log.
    pub(crate) latest_supernodes: Vec<NodeId>,
}

impl Survey {
    const fn of_leader(reply: wire::StatusReply) -> Self {
        Self { reply, answering_supernodes: Vec::new(), latest_supernodes: Vec::new() }
    }
}

/// The last entry of a supernode's log. The default stands for release 0.4.0, which does not report it.
fn last_entry(reply: &wire::StatusReply) -> LogEntryId {
    let Some(names) = &reply.names else { return LogEntryId::default() };
    LogEntryId { term: names.last_log_term, index: LogIndex::new(names.last_log_index) }
}

impl Client {
    /// Asks one supernode. If it sees no leader, asks all others at once.
    pub(crate) fn survey_supernodes(&self) -> BoxFuture<'_, Result<Survey, Error>> {
        Box::pin(async move {
            let spec = CallSpec::member("status", self.0.supernodes());
            let mut reply = self.0.ask(spec, wire::StatusRequest {}).await?;
            if has_leader(&reply) {
                return Ok(Survey::of_leader(reply));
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
            let mut logs = BTreeMap::from([(NodeId::new(reply.answered_by), last_entry(&reply))]);
            while let Some(answer) = answers.next().await {
                let Some(other) = answer else { continue };
                if has_leader(&other) {
                    return Ok(Survey::of_leader(other));
                }
                logs.insert(NodeId::new(other.answered_by), last_entry(&other));
                reply.broken_links.extend(other.broken_links);
            }
            Ok(Survey {
                reply,
                latest_supernodes: find_latest(&logs),
                answering_supernodes: logs.into_keys().collect(),
            })
        })
    }
}

fn has_leader(reply: &wire::StatusReply) -> bool {
    reply.names.as_ref().is_some_and(|names| names.leader_node_id.is_some())
}

fn find_latest(logs: &BTreeMap<NodeId, LogEntryId>) -> Vec<NodeId> {
    let latest = logs.values().max().filter(|_| logs.values().all(|end| *end != LogEntryId::default()));
    logs.iter().filter(|(_, end)| Some(*end) == latest).map(|(node, _)| *node).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_log_has_the_highest_term_and_is_unknown_if_a_supernode_reports_none() {
        let mut logs = BTreeMap::from([
            (NodeId::new(1), LogEntryId { term: 1, index: LogIndex::new(90) }),
            (NodeId::new(2), LogEntryId { term: 2, index: LogIndex::new(80) }),
            (NodeId::new(3), LogEntryId { term: 2, index: LogIndex::new(80) }),
        ]);
        assert_eq!(find_latest(&logs), [NodeId::new(2), NodeId::new(3)]);
        logs.insert(NodeId::new(4), LogEntryId::default());
        assert!(find_latest(&logs).is_empty());
    }
}

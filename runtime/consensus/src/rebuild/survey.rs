//! Asks the running members of a group whether it still has a majority, and how much of the log each has.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::ids::{LogEntryId, LogIndex};
use proto::raft::v1::DescribeReply;

use crate::error::Error;
use crate::member::fence;
use crate::settings::Settings;
use crate::transport::SeedClient;

/// The timeout for checking whether other members are still running.
pub(super) const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

/// The members that have answered on the group's latest timeline.
#[derive(Debug, Default)]
pub struct Survey {
    /// Whether a member sees a quorum, or a majority of the voters has answered and can elect a leader.
    pub has_majority: bool,
    /// The members that have answered, the latest log first.
    pub running: Vec<RunningMember>,
    /// The names of the other members.
    pub silent: Vec<String>,
}

/// A member that has answered.
#[derive(Debug)]
pub struct RunningMember {
    /// The member's name.
    pub name: String,
    /// The name of its machine.
    pub host: String,
    /// As [`Rebuild::last_entry`](super::Rebuild::last_entry).
    pub last_entry: LogEntryId,
}

impl Survey {
    /// Asks the running member that has `settings`, and then all members that it knows. `None` if that member does not
    /// answer, or belongs to no group.
    ///
    /// # Errors
    /// [`Error::Settings`] if the member's identity is unusable.
    pub async fn take(settings: &Settings) -> Result<Option<Self>, Error> {
        let seed = SeedClient::new(settings, &settings.identity)?;
        let mut addresses = BTreeSet::from([settings.record.control.clone()]);
        let own = fence::describe_all(settings, &seed, addresses.clone(), ANSWER_WAIT_MAX).await.pop();
        let Some(own) = own.map(|(_, said)| said.reply).filter(|reply| !reply.cluster_id.is_empty()) else {
            return Ok(None);
        };
        addresses.extend(own.members.iter().map(|member| member.control_address.clone()));
        addresses.extend(settings.join.iter().cloned());
        let found = fence::describe_all(settings, &seed, addresses, ANSWER_WAIT_MAX).await;
        let others = found.into_iter().map(|(_, said)| said.reply).filter(|reply| reply.cluster_id == own.cluster_id);
        Ok(Some(Self::of([own.clone()].into_iter().chain(others).collect(), None)))
    }

    /// `stopped` is a member that counts towards the majority, because it can be started. A member's last reply counts.
    pub(super) fn of(replies: Vec<DescribeReply>, stopped: Option<u64>) -> Self {
        let timeline = replies.iter().map(|reply| reply.timeline).max();
        let current = replies.into_iter().filter(|reply| Some(reply.timeline) == timeline);
        let by_node = BTreeMap::from_iter(current.map(|reply| (reply.node, reply)));
        let mut replies = Vec::from_iter(by_node.values());
        replies.sort_by_key(|reply| Reverse(last_entry(reply)));
        let Some(members) = replies.first().map(|latest| &latest.members) else { return Self::default() };
        let voters = members.iter().filter(|member| member.voter);
        let available = voters.clone().filter(|it| by_node.contains_key(&it.node) || Some(it.node) == stopped);
        let has_majority = replies.iter().any(|reply| reply.sees_quorum) || available.count() * 2 > voters.count();
        let running = replies.iter().filter_map(|reply| {
            let member = members.iter().find(|member| member.node == reply.node)?;
            Some(RunningMember { name: member.name.clone(), host: member.host.clone(), last_entry: last_entry(reply) })
        });
        let silent = members.iter().filter(|member| !by_node.contains_key(&member.node));
        Self { has_majority, running: running.collect(), silent: silent.map(|member| member.name.clone()).collect() }
    }
}

/// After a snapshot was installed, the log may end before the applied entry.
fn last_entry(reply: &DescribeReply) -> LogEntryId {
    let last = reply.last_log.unwrap_or_default();
    LogEntryId { term: last.term, index: LogIndex::new(last.index.max(reply.applied)) }
}

#[cfg(test)]
mod tests {
    use proto::raft::v1::{LogId, Member};

    use super::*;

    /// Members 1 to 3 vote, and 4 and 5 do not.
    fn reply(node: u64, index: u64) -> DescribeReply {
        let member = |node: u64| Member { node, name: format!("s{node}"), voter: node <= 3, ..Member::default() };
        let members = (1..=5).map(member).collect();
        DescribeReply { node, members, last_log: Some(LogId { term: 1, index }), ..DescribeReply::default() }
    }

    #[test]
    fn learners_make_no_majority_but_may_have_the_latest_log() {
        let survey = Survey::of(vec![reply(3, 10), reply(3, 10), reply(4, 12), reply(5, 9)], None);
        assert!(!survey.has_majority);
        assert_eq!(Vec::from_iter(survey.running.iter().map(|member| member.name.as_str())), ["s4", "s3", "s5"]);
        assert_eq!(survey.silent, ["s1", "s2"]);
    }

    #[test]
    fn group_has_a_majority_if_enough_voters_remain_or_a_member_sees_a_quorum() {
        assert!(Survey::of(vec![reply(2, 10), reply(3, 10)], None).has_majority);
        assert!(Survey::of(vec![reply(2, 10)], Some(3)).has_majority);
        let connected = DescribeReply { sees_quorum: true, ..reply(4, 10) };
        assert!(Survey::of(vec![reply(3, 10), connected], None).has_majority);
    }

    #[test]
    fn former_members_do_not_count_once_the_group_is_rebuilt() {
        let rebuilt = DescribeReply { timeline: 7, ..reply(4, 7) };
        let survey = Survey::of(vec![reply(2, 10), reply(3, 10), rebuilt], None);
        assert_eq!(Vec::from_iter(survey.running.iter().map(|member| member.name.as_str())), ["s4"]);
    }
}

//! The reaction of each role to a message.

use common::lifecycle::{Replica, ReplicaEvent, Session, Version};

use crate::cluster::SealResult;
use crate::protocol::Protocol;
use crate::rules::Broken;
use crate::state::{Client, Message, Number, Outcome, Proposal, PublishReply, ReportedOutcome, SessionStorage, State};

impl Protocol {
    /// Delivers one message, for the first time or again.
    pub(crate) fn receive(&self, state: &mut State, message: Message) {
        match message {
            // At the names group.
            Message::OpenUpload(key) => {
                if let Some(number) = state.names.open(key, self.initial_session_storage(), self.broken) {
                    state.net.insert(Message::Opened(key, number));
                }
            }
            Message::AbortUpload(number) => {
                if let Some(session) = state.names.abort(number, self.broken) {
                    state.net.insert(Message::SessionEnded(number, session));
                }
            }
            Message::UploadAbandoned(number) => {
                // This message lacks the data to create the session's row (`Opening`), so it cannot end a session that
                // is only in memory.
                if !state.names.is_in_memory(number) {
                    state.names.abort(number, self.broken);
                }
            }
            Message::Publish(number) => {
                let answer = state.names.publish(number, true, self.broken);
                state.net.insert(Message::Published(number, answer));
            }
            Message::Settled(number) => state.names.acknowledge_outcome(number),
            Message::ReleaseAcknowledged(number) => state.names.acknowledge_release(number),
            Message::Expire(number) => {
                if state.names.expire(number, self.broken) {
                    state.net.insert(Message::Release(number));
                }
            }
            // At the leader.
            Message::Plan(_)
            | Message::Seal(..)
            | Message::Published(..)
            | Message::SessionAborted(_)
            | Message::Release(_)
            | Message::Tombstoned(..) => self.receive_at_leader(state, message),
            // At the nodes.
            Message::Bytes(chunk) => {
                for disk in state.disks.iter_mut() {
                    let replica = disk.entry(chunk).or_insert(Replica::Writing);
                    *replica = match replica.next(ReplicaEvent::Store) {
                        Ok(stored) => stored,
                        Err(_) if self.broken == Some(Broken::TombstoneForgotten) => Replica::Stored,
                        Err(_) => *replica,
                    };
                }
            }
            Message::Drop(node, chunk) => {
                let replica = state.disks[node].entry(chunk).or_insert(Replica::Writing);
                for event in [ReplicaEvent::Leave, ReplicaEvent::Tombstone] {
                    *replica = replica.next(event).unwrap_or(*replica);
                }
                state.net.insert(Message::Tombstoned(node, chunk));
            }
            // At the client.
            Message::Opened(..) | Message::SessionEnded(..) | Message::SendAgain(_) | Message::Report(..) => {
                receive_at_client(state, message)
            }
        }
    }

    /// The leader replies from its log, or proposes an entry. It trusts no source other than its log.
    fn receive_at_leader(&self, state: &mut State, message: Message) {
        match message {
            Message::Plan(chunk) if chunk.numbered_by().is_some() => {
                let row = state.cluster.uploads.get(&chunk.upload);
                let planned = match row {
                    Some(row) => row.upload.may_be_written() && row.numbered_by == chunk.numbered_by(),
                    // An upload that is not in the log yet is valid only if the current leader assigned its number.
                    None => chunk.numbered_by() == Some(state.leader.epoch),
                };
                if planned {
                    if row.is_none() {
                        state.leader.opened.insert(chunk.upload);
                    }
                    state.net.insert(Message::Bytes(chunk));
                }
            }
            Message::Seal(number, [Some(chunk), None]) if chunk.numbered_by().is_some() => {
                let opened = state.leader.opened.contains(&number);
                let own = opened.then_some(state.leader.epoch);
                let old = chunk.numbered_by();
                let number_of_it = match self.broken {
                    Some(Broken::SealUnderAnOldNumber) => old,
                    _ => own,
                };
                if state.cluster.seal_small(number, chunk, number_of_it) {
                    state.leader.opened.remove(&number);
                }
            }
            Message::Plan(chunk) => {
                let planned = state.cluster.plan(chunk);
                if planned {
                    state.net.insert(Message::Bytes(chunk));
                }
            }
            Message::Seal(number, manifest) => {
                let sealing = state.cluster.seal(number, manifest, self.broken);
                if sealing == SealResult::NamesDoomed {
                    state.net.insert(Message::SendAgain(number));
                }
            }
            Message::Published(number, answer) => {
                let outcome = match answer {
                    PublishReply::Ended(outcome) => Some(outcome),
                    PublishReply::Forgotten => {
                        (self.broken == Some(Broken::AbsentIsRefused)).then_some(Outcome::Refused)
                    }
                };
                if let (Some(Version::Sealed), Some(outcome)) = (state.cluster.version(number), outcome) {
                    state.leader.proposals.insert(Proposal::Outcome(number, outcome));
                }
            }
            Message::SessionAborted(number) => {
                let row = state.cluster.uploads.get(&number);
                if row.is_none_or(|row| row.upload.may_be_written()) {
                    state.leader.proposals.insert(Proposal::Abandon(number));
                }
            }
            Message::Release(number) => match state.cluster.version(number) {
                Some(Version::Sealed | Version::Published) => {
                    state.leader.proposals.insert(Proposal::Release(number));
                }
                Some(Version::Released | Version::Gone) => {
                    state.net.insert(Message::ReleaseAcknowledged(number));
                }
                Some(Version::Refused | Version::Trashed) | None => {}
            },
            // `leader_decides` reads `Tombstoned` messages and waits for one from every node.
            _ => {}
        }
    }
}

fn receive_at_client(state: &mut State, message: Message) {
    match message {
        Message::Opened(key, number) => {
            let waiting = |client: &&mut Client| client.key == key && client.told.is_none();
            for client in state.clients.iter_mut().filter(waiting) {
                client.upload = Some(number);
            }
        }
        Message::SessionEnded(number, Session::Published) | Message::Report(number, Outcome::Published) => {
            report_to_user(state, number, ReportedOutcome::Success);
        }
        Message::SessionEnded(number, session) if session.may_be_reported_failed() => {
            report_to_user(state, number, ReportedOutcome::Failure);
        }
        // The error code says that the session was lost, so the client opens its upload again.
        Message::Report(number, Outcome::Refused) if state.names.sessions[number].held == SessionStorage::Lost => {}
        Message::Report(number, Outcome::Refused) => report_to_user(state, number, ReportedOutcome::Failure),
        Message::SendAgain(number) => {
            for client in state.clients.iter_mut().filter(|client| client.upload == Some(number)) {
                client.sends_base_again = true;
            }
        }
        _ => {}
    }
}

/// The client reports the result of the upload to its user. Only the first report counts.
pub(crate) fn report_to_user(state: &mut State, number: Number, told: ReportedOutcome) {
    for client in state.clients.iter_mut().filter(|client| client.upload == Some(number)) {
        client.told.get_or_insert(told);
    }
}

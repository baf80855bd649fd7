//! Adds rare outcomes to the logs of a recording.
//!
//! Before each random command, the generator previews several others. It proposes the first one whose outcome no
//! earlier log has, and retries it if it has an idempotency key.

use std::collections::BTreeSet;

use consensus::Machine;
use dbfs_supernode::names_machine;
use prost::Message;
use proto::audit::v1::Record;
use proto::names_log::v1 as log;
use raft_server::row::{self, Encoded};

use super::{Generator, KINDS, Kind, Plan, access, clusters, machines, uploads};
use crate::replay::coverage::{cases_of, declaration_of};
use crate::replay::member::{Member, context, decode};
use crate::replay::recording::Log;

const PREVIEWS_PER_COMMAND: usize = 30;

/// These kinds have many different commands, so they are previewed more often.
const VARIED_KINDS: [(usize, Kind); 6] = [
    (4, access::change),
    (2, access::account),
    (2, uploads::maintain),
    (2, clusters::replicate),
    (1, clusters::recover),
    (1, machines::change),
];

pub fn explore(plans: impl Iterator<Item = Plan>) -> Vec<Log> {
    let mut outcomes = Some(BTreeSet::new());
    let mut logs = Vec::new();
    for plan in plans {
        let mut generator = Generator { outcomes, ..Generator::new(plan) };
        generator.run();
        outcomes = generator.outcomes.take();
        logs.push(generator.into_log());
    }
    logs
}

impl Generator {
    pub(super) fn propose_new_outcome(&mut self) {
        let Some(mut known) = self.outcomes.take() else { return };
        let varied = VARIED_KINDS.iter().flat_map(|(weight, kind)| vec![*kind; *weight]);
        let kinds: Vec<Kind> = KINDS.iter().map(|(_, kind)| *kind).chain(varied).collect();
        let reserved_uploads = self.draw.reserved_uploads.borrow().clone();
        for _ in 0..PREVIEWS_PER_COMMAND {
            let command = self.draw_command(&kinds, self.draw.member.level, 50);
            let outcomes = preview(&mut self.draw.member, self.draw.now, &command)
                .unwrap_or_else(|error| panic!("seed {}: {error}\n{command:?}", self.plan.seed));
            if !outcomes.is_subset(&known) {
                known.extend(outcomes);
                self.propose(&command);
                if command.dedupe.is_some() {
                    self.propose(&command);
                }
                break;
            }
            self.draw.reserved_uploads.replace(reserved_uploads.clone());
        }
        self.outcomes = Some(known);
    }
}

/// Describes the outcome of `command` in several aspects, and leaves the tables unchanged.
fn preview(member: &mut Member, now_millis: u64, command: &log::Command) -> rusqlite::Result<BTreeSet<String>> {
    let bytes = command.encode_to_vec();
    let tx = member.tables.transaction()?;
    // The position of an audit record is its class, followed by 55 bits of its sequence number.
    let last: u64 = row::one(&tx, "SELECT coalesce(max(position % (1 << 55)), 0) FROM audit", [])?;
    let reply: log::Reply =
        decode(&names_machine().apply(&tx, &context(1, now_millis), decode(&bytes))?.encode_to_vec());
    let query = "SELECT position >> 55, record FROM audit WHERE position % (1 << 55) > ?1";
    let records: Vec<(u64, Encoded<Record>)> = row::all(&tx, query, [row::sql(last)])?;
    tx.rollback()?;

    let cases = cases_of(&bytes);
    let code = reply.refusal.as_ref().map(|refusal| &refusal.code);
    let declaration = declaration_of(command);
    let mut outcomes = BTreeSet::new();
    for case in &cases {
        outcomes.insert(format!("{case} {code:?} denied={} recall={}", reply.denied, reply.recall.is_some()));
        outcomes.insert(format!("{case} {} {}", declaration.space_use, declaration.level_of_body));
        if command.dedupe.is_some() && code.is_none() {
            outcomes.insert(format!("{case} stored={}", reply.rpc_reply.is_some()));
        }
    }
    for (class, Encoded(record)) in records {
        outcomes.insert(format!("{} {} class={class} detail={}", cases[0], record.action, !record.detail.is_empty()));
    }
    Ok(outcomes)
}

//! Generates random logs in a namespace so small that several checks often refuse the same command.
//!
//! The generator applies each command at once, and takes the paths and ids of the next one from the tables. It may
//! change freely, because a recording holds the commands and not the seed.

mod access;
mod buckets;
mod clusters;
mod delegations;
mod draw;
mod events;
mod explore;
mod files;
mod lost_rights;
mod machines;
mod mounts;
mod moves;
mod objects;
mod patches;
mod phase;
mod projects;
mod sso;
mod stores;
mod tiers;
mod upkeep;
mod uploads;

use std::collections::BTreeSet;

use consensus::Machine;
use dbfs_supernode::names_machine;
use prost::Message;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;
use proto::names_log::v1::reply::Body as Reply;

use super::member::{Member, decode, describe};
use super::recording::{Event, Log, Step};
use draw::Draw;
pub use explore::explore;
pub use lost_rights::lose_rights;
pub use moves::move_files;
pub use projects::run_project;

const COMMANDS_PER_CHECKPOINT: u64 = 25;
const COMMANDS_PER_PHASE: u64 = 25;
const ADMIN: Option<log::Caller> = Some(log::Caller { user_id: 1, token_generation: 1, login_id: 1 });

pub type Kind = fn(&Draw) -> Body;

/// The kinds of commands, with their weights.
const KINDS: &[(usize, Kind)] = &[
    (10, uploads::open),
    (14, uploads::publish),
    (10, uploads::put),
    (4, uploads::maintain),
    (5, files::make_directory),
    (8, files::rename),
    (7, files::delete),
    (7, files::restore),
    (3, files::purge),
    (22, objects::change),
    (2, objects::expire),
    (22, mounts::change),
    (8, mounts::register),
    (6, buckets::configure),
    (5, buckets::limit_path),
    (8, buckets::snapshot),
    (8, access::change),
    (2, access::account),
    (3, clusters::replicate),
    (5, clusters::lose),
    (8, clusters::recover),
    (14, patches::edit),
    (3, patches::fold),
    (6, delegations::change),
    (6, events::change),
    (6, machines::change),
    (5, stores::change),
    (1, clusters::report),
    (2, sso::change),
    (2, tiers::change),
    (2, upkeep::change),
];

/// Each log draws about half of its commands from one theme, so that it reaches states that take several steps.
pub const THEMES: [&[Kind]; 9] = [
    &[phase::expired_lease, phase::expired_lease, phase::expired_lease, mounts::change],
    &[files::restore, files::restore, files::delete_tree, files::purge, uploads::put],
    &[mounts::change, mounts::change, mounts::register],
    &[objects::change, objects::change, uploads::publish, files::rename],
    &[buckets::snapshot, uploads::put, files::delete_tree, files::rename],
    &[clusters::recover, clusters::lose, uploads::publish],
    &[files::rename, files::restore, files::delete_tree, uploads::put],
    &[patches::edit, patches::edit, patches::fold, mounts::change, uploads::put],
    &[delegations::hold, uploads::put, access::change],
];

#[derive(Clone, Copy)]
pub struct Plan {
    pub seed: u64,
    /// The level of the first half of the log. The second half rises in random steps toward `last_level`.
    /// It must not be below the floor, because this build does not know which commands such a level lacks.
    pub first_level: u32,
    pub last_level: u32,
    pub commands: u64,
}

pub fn generate(plan: Plan) -> Log {
    let mut generator = Generator::new(plan);
    generator.run();
    generator.into_log()
}

struct Generator {
    plan: Plan,
    draw: Draw,
    steps: Vec<Step>,
    obstacle_percent: u64,
    /// The outcomes that `explore.rs` has added so far. `None` if it adds none.
    outcomes: Option<BTreeSet<String>>,
}

impl Generator {
    fn new(plan: Plan) -> Self {
        Self { plan, draw: Draw::new(plan.seed, Member::new()), steps: Vec::new(), obstacle_percent: 0, outcomes: None }
    }

    fn into_log(self) -> Log {
        Log { name: format!("seed {}", self.plan.seed), steps: self.steps }
    }

    fn run(&mut self) {
        let Plan { first_level, last_level, commands, .. } = self.plan;
        self.record(&Event::RaiseLevel(first_level));
        for name in draw::USERS {
            self.propose(&log::Command { body: Some(access::create_user(&self.draw, name)), ..Default::default() });
        }
        for name in clusters::CLUSTERS {
            self.propose(&log::Command { body: Some(clusters::register(name)), ..Default::default() });
        }
        let mut kinds: Vec<_> = KINDS.iter().flat_map(|(weight, kind)| vec![*kind; *weight]).collect();
        kinds.extend(THEMES[self.plan.seed as usize % THEMES.len()].iter().cycle().take(kinds.len()));
        let rebuild_at = self.draw.below(commands + commands / 2);
        let mut proposed = Vec::new();
        for number in 1..=commands {
            let level = self.draw.member.level;
            if number > commands / 2 && level < last_level && self.draw.below(commands) < 6 {
                self.record(&Event::RaiseLevel(self.draw.one_of(level + 1..=last_level)));
            }
            if number == rebuild_at && level >= clusters::BACKUPS_LEVEL {
                self.record(&Event::Rebuild(clusters::rebuild(&self.draw)));
            }
            if number.is_multiple_of(COMMANDS_PER_PHASE) {
                self.begin_phase();
            }
            self.propose_new_outcome();
            let retry = self.draw.maybe(4, || self.draw.choose(proposed.iter().rev().take(40)).cloned()).flatten();
            let command = retry.unwrap_or_else(|| self.next_command(&kinds));
            self.propose(&command);
            proposed.push(command);
            if number.is_multiple_of(COMMANDS_PER_CHECKPOINT) || number == commands {
                self.record(&Event::Checkpoint(()));
            }
        }
    }

    fn begin_phase(&mut self) {
        self.obstacle_percent = self.draw.one_of([0, 0, 50]);
        for body in phase::commands(&self.draw, self.obstacle_percent) {
            let command = log::Command { body: Some(body), ..Default::default() };
            if level_of(&names_machine(), &command) <= self.draw.member.level {
                self.propose(&command);
            }
        }
    }

    fn next_command(&mut self, kinds: &[Kind]) -> log::Command {
        self.draw.advance();
        let level_max = if self.draw.chance(2) { self.plan.last_level } else { self.draw.member.level };
        self.draw_command(kinds, level_max, 10)
    }

    fn draw_command(&self, kinds: &[Kind], level_max: u32, keyed_percent: u64) -> log::Command {
        let draw = &self.draw;
        loop {
            let command = log::Command {
                body: Some(kinds[draw.below(kinds.len() as u64) as usize](draw)),
                dedupe: draw.maybe(keyed_percent, || log::Dedupe {
                    user_id: 1,
                    key: draw.idempotency_key(),
                    key_born_millis: draw.key_born_millis(),
                    command_digest: draw.digest(),
                    request_digest: if draw.member.level >= 20 { draw.digest() } else { Default::default() },
                    rpc_reply: (draw.member.level >= 20 && draw.chance(50)).then(|| vec![8, 1].into()),
                }),
                entries_per_user_max: draw.maybe(self.obstacle_percent, || draw.owner_entries() + draw.below(3)),
                buckets_per_user_max: draw.maybe(5, || 1),
                source: draw.source(),
                proposed_nanos: (draw.member.level >= 22).then(|| 1 + draw.below(1 << 40).cast_signed()),
                other_site_answers: (draw.member.level >= 22 && draw.chance(30)).then(|| draw.chance(80)),
            };
            if level_of(&names_machine(), &command) <= level_max {
                return command;
            }
        }
    }

    fn propose(&mut self, command: &log::Command) -> log::Reply {
        let reply: log::Reply = decode(&self.record(&Event::Command(command.encode_to_vec())).reply);
        if let Some(Reply::Reserved(ids)) = &reply.body {
            self.draw.reserved_uploads.replace(ids.first..ids.last + 1);
        }
        reply
    }

    fn accept(&mut self, body: Body) {
        let command = log::Command { body: Some(body), ..Default::default() };
        assert_eq!(self.propose(&command).refusal, None, "{command:?}");
    }

    fn record(&mut self, event: &Event) -> &Step {
        let applied = self.draw.member.apply(self.draw.now, event);
        let step = applied.unwrap_or_else(|error| panic!("seed {}: {error}\n{}", self.plan.seed, describe(event)));
        self.steps.push(step);
        self.steps.last().unwrap()
    }
}

fn level_of<M: Machine>(_: &M, command: &log::Command) -> u32 {
    M::level_of(&decode(&command.encode_to_vec())).get()
}

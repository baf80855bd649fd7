//! A model of the delegations of one directory with one name: grant, recall, return, expiry and election.
//!
//! A mount, the *holder*, caches the name and delays one change to it. Another client reads the name, and a third
//! writes it. Read `state.rs` first, then `leader.rs` and `holder.rs` for the rules of each side, and `properties.rs`.
//!
//! * **Messages.** Each step of a call may be delayed for any time, and the call may fail at any step. A request for a
//!   delegation may be granted again later. A return, a revocation or a change may commit at any later time.
//! * **Time** passes in periods. A period stands for the leader's wait, so it outlasts the trust in every request that
//!   was sent before it, unless the holder's clock stands still.
//! * **Faults.** A paused, killed or disconnected holder takes no steps. An election erases the leader's memory, and
//!   the deposed leader still receives calls.
//!
//! The model leaves out subtrees, permissions and the kernel's cache. A second holder acts on the first only as a
//! reader or a writer. The product waits longer than the model for a holder that is storing its queue.

mod state;

mod holder;
mod leader;

mod properties;

use std::collections::BTreeSet;

use stateright::{Checker, HasDiscoveries, Model, Property};

use self::holder::HolderStep;
use self::leader::LeaderStep;
use self::state::{Content, Kind, State};

/// A rule that a test breaks on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    CallNotNoted,
    /// A poll is noted for the delegations that exist when it arrives, instead of for the mount.
    PollNotedPerDelegation,
    /// A deposed leader serves a call with the help of its successor, as a follower serves a read.
    DeposedLeaderAnswers,
    NewLeaderDoesNotWait,
    PollPromisesRecalledKind,
    /// The leader ends the delegation of a silent holder in one command.
    RevokesWithoutRecall,
    /// A command lowers a delegation to the kind that is allowed when it commits.
    LoweringNamesNoKind,
    SecondRecallKeepsTimer,
    RequestRunsOnceRecalled,
    MissDoesNotRecall,
    PollsDelayRevocationForever,
    GrantsWhileParked,
    TrustCountsFromReply,
    PollRaisesKind,
    CacheSurvivesGrant,
    LookupSurvivesGrant,
    ReturnsUnknownWhileAsking,
    KeepsUnknown,
    ReturnsBeforeStoring,
    QueuesWithoutTrust,
    ChangeHasNoCondition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Holder(HolderStep),
    Leader(LeaderStep),
    PassPeriod,
}

#[derive(Clone, Copy)]
struct Delegations {
    /// The kind that the holder asks for.
    kind: Kind,
    initial: Content,
    grants_max: usize,
    /// Whether the holder's clock runs.
    has_clock: bool,
    broken: Option<Broken>,
}

impl Delegations {
    fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }

    /// A step that is not possible leaves the state unchanged.
    fn apply(&self, state: &mut State, action: Action) {
        match action {
            Action::Holder(step) => self.step_holder(state, step),
            Action::Leader(step) => self.step_leader(state, step),
            Action::PassPeriod => {
                state.pass_period();
                if self.has_clock {
                    state.holder.pass_period();
                }
            }
        }
    }
}

impl Model for Delegations {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State { content: self.initial, ..State::default() }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        actions.extend(HolderStep::ALL.map(Action::Holder));
        actions.extend(LeaderStep::all().map(Action::Leader));
        actions.push(Action::PassPeriod);
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = *before;
        self.apply(&mut state, action);
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all(self)
    }
}

const CREATE: Delegations =
    Delegations { kind: Kind::Create, initial: Content::Absent, grants_max: 1, has_clock: true, broken: None };
const WRITE_BACK: Delegations = Delegations { kind: Kind::WriteBack, initial: Content::Old, ..CREATE };
const READ_TWICE: Delegations = Delegations { kind: Kind::Read, grants_max: 2, ..WRITE_BACK };

fn assert_properties_hold(model: Delegations, states_min: usize) {
    let checker = model.checker().spawn_bfs().join();
    println!("{} states, {} steps deep", checker.unique_state_count(), checker.max_depth());
    checker.assert_properties();
    assert!(checker.unique_state_count() >= states_min, "the model reaches fewer states than expected");
}

#[test]
fn grant_recall_expiry_and_election_race_safely() {
    for model in [CREATE, WRITE_BACK, READ_TWICE] {
        assert_properties_hold(model, 10_000);
    }
}

#[test]
fn holder_whose_clock_stands_still_destroys_nothing() {
    for model in [CREATE, WRITE_BACK] {
        assert_properties_hold(Delegations { has_clock: false, ..model }, 10_000);
    }
}

#[test]
#[ignore = "soak"]
fn delayed_change_is_safe_across_two_grants() {
    for model in [CREATE, WRITE_BACK] {
        assert_properties_hold(Delegations { grants_max: 2, ..model }, 500_000);
    }
}

#[test]
fn every_rule_for_delegations_is_needed() {
    use self::properties::{CURRENT, ENDS, ENDS_AT_ONCE, NOTHING_DESTROYED, VISIBLE};

    for (model, broken, property) in [
        (CREATE, Broken::CallNotNoted, CURRENT),
        (CREATE, Broken::PollNotedPerDelegation, CURRENT),
        (CREATE, Broken::DeposedLeaderAnswers, CURRENT),
        (CREATE, Broken::NewLeaderDoesNotWait, CURRENT),
        (CREATE, Broken::PollPromisesRecalledKind, CURRENT),
        (CREATE, Broken::RevokesWithoutRecall, CURRENT),
        (CREATE, Broken::LoweringNamesNoKind, CURRENT),
        (CREATE, Broken::SecondRecallKeepsTimer, CURRENT),
        (WRITE_BACK, Broken::RequestRunsOnceRecalled, VISIBLE),
        (CREATE, Broken::MissDoesNotRecall, VISIBLE),
        (CREATE, Broken::PollsDelayRevocationForever, ENDS),
        (READ_TWICE, Broken::GrantsWhileParked, ENDS),
        (CREATE, Broken::TrustCountsFromReply, CURRENT),
        (WRITE_BACK, Broken::PollRaisesKind, VISIBLE),
        (CREATE, Broken::CacheSurvivesGrant, CURRENT),
        (CREATE, Broken::LookupSurvivesGrant, CURRENT),
        (CREATE, Broken::ReturnsUnknownWhileAsking, CURRENT),
        (CREATE, Broken::KeepsUnknown, ENDS_AT_ONCE),
        (WRITE_BACK, Broken::ReturnsBeforeStoring, VISIBLE),
        (WRITE_BACK, Broken::QueuesWithoutTrust, VISIBLE),
        (CREATE, Broken::ChangeHasNoCondition, NOTHING_DESTROYED),
        (WRITE_BACK, Broken::ChangeHasNoCondition, NOTHING_DESTROYED),
    ] {
        let wanted = HasDiscoveries::AllOf(BTreeSet::from([property]));
        let checker = Delegations { broken: Some(broken), ..model }.checker().finish_when(wanted).spawn_bfs().join();
        let path = checker.discovery(property).unwrap_or_else(|| panic!("{broken:?} does not break \"{property}\""));
        println!("{broken:?} breaks \"{property}\": {:?}", path.into_actions());
    }
}

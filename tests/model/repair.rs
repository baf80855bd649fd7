//! Checks that everything is cleaned up once faults stop (P8: nothing leaks for ever).
//!
//! From every state, this check loses all messages, crashes the leader and silences the clients. Then the loops of the
//! names group, the leader and the nodes run until none of them has work left, and the final state must be quiescent.
//! Losing the messages makes the check stricter, because the loops must find their work using only the logs and the
//! disks.

use std::collections::HashMap;
use std::sync::Mutex;

use common::lifecycle::{Chunk, Session, Upload, Version};
use stateright::Model;

use crate::protocol::Protocol;
use crate::shared::Shared;
use crate::state::{ChunkId, Leader, Number, State};

/// An upper bound on the steps of a correct run. A longer run is treated as never becoming quiescent.
const STEPS_MAX: usize = 500;

/// Caches the result for each durable state, so that each state is checked once.
#[derive(Default)]
pub(crate) struct QuiescenceCache(Mutex<HashMap<State, bool>>);

impl Protocol {
    /// Whether the installation becomes quiescent when it runs from `state` without further faults.
    pub(crate) fn settles(&self, state: &State) -> bool {
        let mut durable = State { leader: Leader::default(), clients: vec![], net: Shared::default(), ..state.clone() };
        durable.names.change_leader();
        durable.names.crashes = 0;
        let mut known = self.settled.0.lock().expect("no property check panics while holding the lock");
        if let Some(settles) = known.get(&durable) {
            return *settles;
        }
        let settles = self.runs_to_quiescence(durable.clone());
        known.insert(durable, settles);
        settles
    }

    fn runs_to_quiescence(&self, mut state: State) -> bool {
        self.act(&mut state);
        for _ in 0..STEPS_MAX {
            let mut actions = vec![];
            self.add_progress_actions(&state, &mut actions);
            let next = actions.into_iter().find_map(|action| self.next_state(&state, action));
            match next {
                Some(next) => state = next,
                None => return is_quiescent(&state),
            }
        }
        false
    }
}

/// Whether only chunks of published versions remain, and no work is open, unacknowledged or waiting.
fn is_quiescent(state: &State) -> bool {
    let sessions = state.names.sessions.iter().all(|row| {
        let owes_nothing = row.forgotten || (row.session != Session::Open && !row.outcome_owed);
        owes_nothing && !row.release_owed && row.version != Some(Version::Trashed)
    });
    let is_readable =
        |number: Number| state.names.sessions.get(number).is_some_and(|row| row.version == Some(Version::Published));
    let uploads = state.cluster.uploads.iter().all(|(number, row)| match row.upload {
        Upload::Open => false,
        Upload::Abandoned => true,
        Upload::Sealed => match row.version {
            Some(Version::Published) => is_readable(*number),
            version => version == Some(Version::Gone),
        },
    });
    let chunks = state.cluster.chunks.iter().all(|(id, chunk)| match chunk {
        Chunk::Live => state.cluster.is_held(*id),
        Chunk::Marked | Chunk::Doomed => false,
        Chunk::Dropped => true,
    });
    let unknown = |chunk: &ChunkId| chunk.numbered_by().is_some() && !state.cluster.chunks.contains_key(chunk);
    let disks = state.disks.iter().all(|disk| {
        let mut held = disk.iter().filter(|(_, replica)| replica.counts());
        held.all(|(chunk, _)| !unknown(chunk))
    });
    sessions && uploads && chunks && disks
}

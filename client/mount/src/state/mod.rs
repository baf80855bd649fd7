//! The state that calls must read and change together. One mutex guards it, and is never held across an await.

pub(crate) mod budgets;
mod cached_names;
pub(crate) mod claims;
mod coverage;
pub(crate) mod delegations;
pub(crate) mod demand;
pub(crate) mod file;
pub(crate) mod growth;
pub(crate) mod handles;
mod linked_coverage;
mod links;
pub(crate) mod node;
pub(crate) mod policy;
pub(crate) mod queue;
mod queued_saves;
pub(crate) mod read_around;
pub(crate) mod refusals;
pub(crate) mod reliance;
mod stalled;
pub(crate) mod stream;
pub(crate) mod tree;
pub(crate) mod unsent;
mod walk;
pub(crate) mod write_state;

pub(crate) mod absorb;

use budgets::Budgets;
use handles::Handles;
use queue::Queue;
use tree::Tree;

pub(crate) struct State {
    pub(crate) tree: Tree,
    pub(crate) handles: Handles,
    pub(crate) queue: Queue,
    pub(crate) budgets: Budgets,
}

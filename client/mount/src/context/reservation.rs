//! The room that a change of a name holds while it is being made.

use std::sync::Arc;

use super::Context;
use crate::state::State;
use crate::state::budgets::Charge;

/// Must not be dropped while the state is locked.
pub(crate) struct Reservation {
    context: Arc<Context>,
    charges: Vec<Charge>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.context.state().budgets.release(&self.charges);
    }
}

impl Context {
    /// Makes every answer about the quotas count `charges`, until the result is dropped.
    pub(crate) fn reserve(self: &Arc<Self>, state: &mut State, charges: Vec<Charge>) -> Option<Reservation> {
        state.budgets.reserve(&charges);
        (!charges.is_empty()).then(|| Reservation { context: Arc::clone(self), charges })
    }
}

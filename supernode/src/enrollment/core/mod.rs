//! Pure decisions about machines.

pub(super) mod admission;
pub(super) mod hosts;
pub(super) mod renewal;
pub(crate) mod rollout;

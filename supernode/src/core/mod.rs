//! Pure logic that several features share. Time and randomness are arguments; nothing in a `core/` folder accesses a
//! database, a socket or a clock.

pub(crate) mod dedupe;
pub(crate) mod fingerprint;
pub(crate) mod folding;
pub(crate) mod limits;
pub(crate) mod page;
pub(crate) mod refusal;

//! Asks for delegations, keeps them alive, and returns them.
//!
//! Invariant (P2): the supernodes learn that a delegation is lowered only after the mount has stopped relying on it.
//!
//! Invariant (P7): only reads rely on a delegation. A change that was held back states which file it may replace, so
//! it is safe to send after the delegation is lost.

pub(crate) mod request;

mod new_files;
mod recall;

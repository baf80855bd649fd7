//! The search index, which each supernode derives from the log of name changes.

pub(crate) mod index;
pub(crate) mod name_change;
pub(crate) mod query;
pub(crate) mod ranges;

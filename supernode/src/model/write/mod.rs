//! Changes names.

pub(crate) mod assemble;
pub(crate) mod destination;
pub(crate) mod editor;
pub(crate) mod plan;

//! The pure decision logic for clusters.

pub(crate) mod part_placement;
pub(crate) mod placement;

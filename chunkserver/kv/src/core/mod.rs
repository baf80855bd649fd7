//! The decisions of the cluster's leader about its stores. They are pure functions of placements and node reports.

pub mod growth;
pub mod loss;
pub mod nodes;
pub mod placement;
mod rebuild;
pub mod status;

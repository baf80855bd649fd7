//! The checks of every run, one per file. A violation panics.

pub mod equal_tables;
pub mod leadership;
pub mod linearizable;
pub mod no_failure;
pub mod progress;

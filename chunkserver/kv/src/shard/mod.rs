//! One shard: its tables, the commands that change them, and the requests that a replica answers.

pub(crate) mod machine;

pub(crate) mod backup;
pub(crate) mod batch;
mod number;
mod removals;
mod scan;
pub(crate) mod tables;
mod upgrade;

pub(crate) mod requests;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

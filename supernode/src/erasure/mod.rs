//! The erasure policies of buckets. The clusters code the chunks.
//!
//! A policy is a bucket setting. It reaches the clusters with the tier policies, whose revision it shares.

pub(crate) mod admission;
pub(crate) mod policies;

#[cfg(test)]
mod tests;

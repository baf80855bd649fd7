//! The S3 client of tiers, imports and backups.
//!
//! **Owns**: the S3 client with its timeouts, the format of the objects that hold chunks, the copies of metadata
//! backups and of the tier's secret, and the objects that name the tier's [`owner`]. `dbfs import` reads other buckets
//! through [`source`].
//!
//! **Never knows**: which chunks belong in a tier, and when an object may be deleted. The cluster's log decides that.
//!
//! Read [`bucket`] first, then [`object`].

mod error;
pub mod location;

mod failure;
mod signature;
pub mod storage_class;
mod transport;

pub mod body;
pub mod bucket;
pub mod deletion;
pub mod listing;
pub mod source;

pub mod backups;
pub mod object;

pub mod contents;
pub mod owner;
pub mod secret;

pub use error::Error;

#[cfg(test)]
mod fake;
#[cfg(test)]
mod fuzz;

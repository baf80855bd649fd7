//! Tests complete supernodes within one process, alone and in groups of three.

#![allow(missing_docs, unreachable_pub, clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
#![allow(clippy::result_large_err, reason = "tests are not hot")]
#![allow(clippy::disallowed_methods, reason = "tests wait by the machine's clock")]

mod admin_key;
mod affiliation;
mod audit;
mod batches;
mod buckets;
mod changes;
mod delegations;
mod encryption;
mod groups;
mod hostile;
mod load;
mod locations;
mod machines;
mod public;
mod purposes;
mod replay;
mod requests;
mod retries;
mod room;
mod sites;
mod sso;
mod stores;
mod support;
mod user_defaults;
mod webhooks;

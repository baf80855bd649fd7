//! Grants, groups, access keys and the audit log, as users of the command see them (P9).

pub(crate) mod actor;
mod administration;
mod audit;
mod expiry;
mod links;
mod namesakes;
mod transfers;
pub(crate) mod upgraded;

const TINY_CHUNKS: (&str, &str) = ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "64KiB");

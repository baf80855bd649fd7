//! Decisions of the file layer: pure functions from a snapshot to a plan or a verdict. Time and randomness come in as
//! arguments, effects go out as data.

pub(crate) mod balance;
pub(crate) mod copy_sets;
pub(crate) mod data_paths;
pub(crate) mod placement;
pub(crate) mod redundancy;
pub(crate) mod spread;
pub(crate) mod write_quota;

pub(crate) mod seal;

pub(crate) mod drain;
pub(crate) mod durability;
pub(crate) mod hot;
pub(crate) mod orphans;
pub(crate) mod outage;
pub(crate) mod presence;
pub(crate) mod readability;
pub(crate) mod replica_bucket;
pub(crate) mod reported_copies;
pub(crate) mod strays;
pub(crate) mod stripe;
pub(crate) mod verifications;
pub(crate) mod version_reads;

//! Configuration overrides that several tests share.
//!
//! A test should shorten only the timer under test. Any other short timer can expire on a busy machine and cause an
//! unexpected failure.

/// Environment variables for [`dbfs_tests::Installation::start_with`].
pub(crate) type Overrides = &'static [(&'static str, &'static str)];

/// The chunk size of [`SMALL_CHUNKS`]. A chunk spans several frames, so a fault can interrupt it.
pub(crate) const CHUNK: u64 = 4 << 20;
pub(crate) const SMALL_CHUNKS: Overrides =
    &[("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "4MiB"), ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES_MIN", "4MiB")];

pub(crate) const SMALL_SEGMENTS: Overrides = &[("DBFS__CHUNKSERVER__STORE__SEGMENT_BYTES", "64MiB")];

/// For tests that wait until a node or a disk is declared dead. The timeout is longer than two elections.
pub(crate) const DEAD_SOON: Overrides = &[("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "5s")];

/// For tests that wait until a replica is dropped. The delay cannot be shorter than the lifetime of a grant.
pub(crate) const DROP_SOON: Overrides =
    &[("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "3s"), ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "3s")];

/// For tests that wait for a pass of the scrubber.
pub(crate) const SCRUB_SOON: Overrides = &[("DBFS__CHUNKSERVER__TIMINGS__SCRUB_PERIOD", "4s")];

/// A user can write little more than twice the quota before uploads wait.
pub(crate) const SMALL_ALLOWANCE: Overrides = &[("DBFS__CHUNKSERVER__LIMITS__QUOTA_SPARE_BYTES", "8MiB")];

/// The time for which a mount trusts a delegation under [`SHORT_TRUST`].
pub(crate) const TRUST: std::time::Duration = std::time::Duration::from_secs(1);
/// For tests that wait until a delegation is revoked, or granted again. On a busy machine, any mount may lose one.
pub(crate) const SHORT_TRUST: Overrides = &[("DBFS__SUPERNODE__TIMINGS__DELEGATION_TRUST", "1s")];

//! Detects members whose history or tables contradict those of the majority
//! (`docs/internals/decisions.md#diverged-members`).
//!
//! Raft assumes that no member forgets what it has stored. A member that is rolled back breaks that assumption, and can
//! help to elect a leader that lacks committed entries. Terms and indexes are then used twice, so they prove nothing.
//!
//! | step | files |
//! |---|---|
//! | Every member keeps a running checksum of the applied entries | `fingerprints.rs`, `tables.rs` |
//! | The leader compares it before it sends a member anything | `transport/history_check.rs` |
//! | The members compare digests of their tables | `digest.rs`, `background/comparison.rs` |
//! | The leader commits a finding | `records.rs`, `background/divergences.rs` |
//! | The member stops, and waits for an administrator | `member/quarantine.rs` |

pub(crate) mod fingerprints;
pub(crate) mod records;
pub(crate) mod tables;

pub(crate) mod digest;

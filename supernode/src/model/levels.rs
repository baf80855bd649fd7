//! The feature levels at which the names group serves (P12). `upgrade/` has the earlier levels and the migrations.
//!
//! A level that added several features has a name for each. No feature tests a level:
//!
//! | question | answered in |
//! |---|---|
//! | May this request be served? | the clause `needs` of its row in `api/mod.rs` |
//! | May this command be applied? | the `level` that the command declares (`model/command.rs`) |
//! | Which fields of a command can every member read? | `context/downgrade.rs` |
//! | Does this table exist? | `model/upgrade/added.rs`, beside each table's queries |
//! | Which rule applies? | the function of the model that has the rule |

use consensus::FeatureLevel;

/// The level of the previous release, and the floor: no request, proposal or loop runs while the tables are below it.
pub(crate) const PREVIOUS_LEVEL: FeatureLevel = FeatureLevel::new(21);

/// The level of this release. A new command or RPC uses this name, and a changed rule gets its own name below.
/// Never use [`LATEST`] for a command: it rises with the next release, which would then refuse the command in old logs.
pub(crate) const LEVEL_22: FeatureLevel = FeatureLevel::new(22);

/// The trash is purged only for a measured need, by a writer who may delete, and never while a file is open (P6).
pub(crate) const PURGE_RULES: FeatureLevel = LEVEL_22;
/// Access keys and share links also expire by the wall clock (P9).
pub(crate) const WALL_EXPIRY: FeatureLevel = PURGE_RULES;
/// The keys of a machine are recorded, and revoked when it is removed (P9).
pub(crate) const MACHINE_KEYS: FeatureLevel = PURGE_RULES;
/// Only a state that its successor has marked as intermediate is discarded or thinned (P6).
pub(crate) const KEPT_SAVES: FeatureLevel = PURGE_RULES;
/// Administrators' audit records have their own class, floods evict their own records, and a batch is stored only once.
pub(crate) const AUDIT_RULES: FeatureLevel = PURGE_RULES;
/// A cluster's copy is released only after the others were read, and the copies in a dead cluster are supplemented.
pub(crate) const VERIFIED_COPIES: FeatureLevel = PURGE_RULES;
/// A change dates from its commit, a rename is a change, and every interface shows the times of directories (P13).
pub(crate) const CHANGE_TIMES: FeatureLevel = PURGE_RULES;
/// A bucket remembers the versions that it has imported.
pub(crate) const PAST_IMPORTS: FeatureLevel = PURGE_RULES;
/// A fold releases the blobs that it has copied, charges only the chunks that it has written, and leaves large holes.
pub(crate) const FOLD_RULES: FeatureLevel = PURGE_RULES;
/// New content keeps the Windows ACL of a file.
pub(crate) const KEPT_NT_ACLS: FeatureLevel = PURGE_RULES;
/// A restored cluster that has run beside its original never replaces it (P7).
pub(crate) const TRIAL_TIMELINES: FeatureLevel = PURGE_RULES;
/// The changes of a mount can depend on its locks, and a file whose content was refused replaces no other (P15).
pub(crate) const FENCED_WRITES: FeatureLevel = PURGE_RULES;
/// A restore brings back the attributes of parents, the files of a directory, and hard links (P9, P13).
pub(crate) const FULL_RESTORES: FeatureLevel = PURGE_RULES;
/// A grant can belong to a file or directory instead of its path (P9).
pub(crate) const ENTRY_GRANTS: FeatureLevel = PURGE_RULES;
/// A group can own buckets.
pub(crate) const GROUP_OWNERS: FeatureLevel = LEVEL_22;
/// New users can have a default quota.
pub(crate) const USER_DEFAULTS: FeatureLevel = LEVEL_22;
/// An upload link stores a file under another name if its own is taken (P9).
pub(crate) const FREE_NAMES: FeatureLevel = PURGE_RULES;
/// A directory can have a quota, and a refusal tells a logged-in writer the room and whose limit it is.
pub(crate) const DIRECTORY_QUOTAS: FeatureLevel = LEVEL_22;
/// A mount learns that content has become lost, even if it trusts its cache (P14).
pub(crate) const ANNOUNCED_LOSSES: FeatureLevel = PURGE_RULES;
/// The access keys for a bucket never open a later bucket of that name (P9).
pub(crate) const BUCKET_KEYS: FeatureLevel = PURGE_RULES;
/// The names of removed users are kept, and their files can belong to an heir.
pub(crate) const HEIRS: FeatureLevel = LEVEL_22;
/// An administrator can name the owner of an upload.
pub(crate) const NAMED_OWNERS: FeatureLevel = HEIRS;
/// Administrators assign sites to clusters and places to buckets, and copies are spread over sites.
pub(crate) const SITES: FeatureLevel = PURGE_RULES;

/// The highest feature level that this build knows.
pub(crate) const LATEST: FeatureLevel = LEVEL_22;

/// The level that a command needs for an optional part.
pub(crate) const fn needed_if(is_used: bool, level: FeatureLevel) -> FeatureLevel {
    if is_used { level } else { FeatureLevel::FIRST }
}

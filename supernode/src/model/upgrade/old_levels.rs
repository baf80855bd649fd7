//! The feature levels up to that of the previous release. Only `apply` and the migrations meet them.
//!
//! A level that added several features has a name for each that the code tests.

use consensus::FeatureLevel;

/// Small files are stored inline, and recent changes to file names are logged for the search index.
pub(crate) const INLINE_FILES: FeatureLevel = FeatureLevel::new(2);

/// The content of inline files can move to clusters.
pub(crate) const INLINE_MOVES: FeatureLevel = FeatureLevel::new(3);

/// Parts of a deleted directory can be restored and purged.
pub(crate) const TRASH_PARTS: FeatureLevel = FeatureLevel::new(4);

/// Several buckets per user, groups, grants and access keys.
pub(crate) const SHARING: FeatureLevel = FeatureLevel::new(5);
pub(crate) const AUDIT_LOG: FeatureLevel = SHARING;

/// Files can be stored in several clusters, and groups can be backed up and rebuilt.
pub(crate) const REPLICATION: FeatureLevel = FeatureLevel::new(6);

pub(crate) const SHARE_LINKS: FeatureLevel = FeatureLevel::new(7);
/// Limits on the size and the extension of a bucket's files.
pub(crate) const BUCKET_RESTRICTIONS: FeatureLevel = SHARE_LINKS;

pub(crate) const KV_STORES: FeatureLevel = FeatureLevel::new(8);

pub(crate) const CLUSTER_LINKS: FeatureLevel = FeatureLevel::new(9);

/// S3 tiers, and the tier policies of buckets.
pub(crate) const TIERS: FeatureLevel = FeatureLevel::new(10);

/// S3 keys, version history, server-side copies and multipart uploads.
pub(crate) const OBJECTS: FeatureLevel = FeatureLevel::new(11);

/// One command changes any part of a bucket's configuration. This level adds no table.
pub(crate) const BUCKET_CONFIG: FeatureLevel = FeatureLevel::new(12);

/// Each bucket has its own trash period, and a write may purge the trash to stay within a quota.
pub(crate) const TRASH_RULES: FeatureLevel = FeatureLevel::new(13);
/// Share links end with their files and their creators' rights, and managers can list and revoke them.
pub(crate) const SHARE_TARGETS: FeatureLevel = TRASH_RULES;
/// Moves, copies, updates and restores keep the key, the attributes and the history of a file (P13).
pub(crate) const STABLE_KEYS: FeatureLevel = TRASH_RULES;

/// The supernodes record which content is lost (P14).
pub(crate) const LOST_CONTENT: FeatureLevel = FeatureLevel::new(14);
/// Replication and drains send the parts of a multipart object to the same cluster.
pub(crate) const PARTS_TOGETHER: FeatureLevel = LOST_CONTENT;
/// Lost key-value stores can be replaced, and no store is created anew after a rebuild.
pub(crate) const STORE_RECOVERY: FeatureLevel = LOST_CONTENT;
/// A tier is read-only after a rebuild, until an administrator takes it over.
pub(crate) const TIER_TAKEOVER: FeatureLevel = LOST_CONTENT;
/// Files that were written after a backup get their names back when its restore is confirmed.
pub(crate) const ADOPTION: FeatureLevel = LOST_CONTENT;

/// Inode numbers and the times of directories; the changes, leases and locks of mounts.
pub(crate) const MOUNTS: FeatureLevel = FeatureLevel::new(15);

/// Grants to everyone, anonymous callers, and public access blocks.
pub(crate) const PUBLIC_READ: FeatureLevel = FeatureLevel::new(16);
/// Access keys with a name, or with a chosen id and secret.
pub(crate) const CHOSEN_KEYS: FeatureLevel = PUBLIC_READ;
/// The number of buckets per user is a setting.
pub(crate) const BUCKET_LIMIT: FeatureLevel = PUBLIC_READ;

/// Sorted listings, the details of entries, and searches for directories or regardless of case.
pub(crate) const BROWSING: FeatureLevel = FeatureLevel::new(17);
/// Users who log in through an identity provider.
pub(crate) const SINGLE_SIGN_ON: FeatureLevel = BROWSING;
/// WebDAV locks.
pub(crate) const PATH_LOCKS: FeatureLevel = BROWSING;
/// Share links with a password.
pub(crate) const LINK_PASSWORDS: FeatureLevel = BROWSING;
/// Users and groups can get a grant on a file.
pub(crate) const FILE_GRANTS: FeatureLevel = BROWSING;
/// Access keys record their last use.
pub(crate) const KEY_USE: FeatureLevel = BROWSING;

pub(crate) const SNAPSHOTS: FeatureLevel = FeatureLevel::new(18);

/// The erasure policies of buckets. This level adds no table.
pub(crate) const ERASURE: FeatureLevel = FeatureLevel::new(19);

/// Content and redundancy are given up only on complete evidence (P6, P15).
pub(crate) const SAFEGUARDS: FeatureLevel = FeatureLevel::new(20);

/// Settings for all machines, and withdrawn invitations.
pub(crate) const SETTINGS: FeatureLevel = FeatureLevel::new(21);
/// An edited version costs only its own bytes, and a write that reaches any limit purges its bucket's trash (P8).
pub(crate) const SPACE_RULES: FeatureLevel = SETTINGS;
/// The holder of a recalled delegation reports the paths in its queue, and reads of other paths do not wait.
pub(crate) const UNSENT_PATHS: FeatureLevel = SETTINGS;
/// A patch can append bytes that a cluster stores.
pub(crate) const APPENDED_BLOBS: FeatureLevel = SETTINGS;
/// A lock recalls a delegation of the kind `CREATE` too, so its holder may keep the locks that its programs release.
pub(crate) const KEPT_LOCKS: FeatureLevel = SETTINGS;
/// New entries take their owner and their ACLs from their directory, and new content keeps a file's ACL.
pub(crate) const POSIX_ACCESS: FeatureLevel = SETTINGS;
/// The version at a removed hard link stays in the trash while a mount may need it.
pub(crate) const REMOVED_LINKS: FeatureLevel = SETTINGS;

//! The protocols between processes: the public `.proto` files and their generated code, validated conversions, the
//! bulk data plane's frames, and the signed or authenticated values (tickets, grants, receipts) that one process
//! issues and another verifies.
//!
//! **Owns**: every byte format on the wire. `proto/*.proto` has one file per direction of communication between
//! processes.
//!
//! **Never knows**: how a request is handled.
//!
//! Read `proto/names.proto` first, then [`ticket`], then [`bulk`].

#![warn(missing_docs)]

/// Declares a module `v1` with the generated code of `NAME.proto`, which `cargo xtask generate` writes.
macro_rules! generated {
    ($visibility:vis, $name:literal) => {
        #[doc = concat!("Generated from `", $name, ".proto`.")]
        #[allow(
            missing_docs,
            unreachable_pub,
            clippy::all,
            clippy::pedantic,
            clippy::restriction
        )]
        $visibility mod v1 {
            include!(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/src/generated/dbfs.",
                $name,
                ".v1.rs"
            ));
        }
    };
}

/// The name by which an administrator's command selects the names group. No cluster may have this name.
pub const SUPERNODES: &str = "supernodes";

pub mod error;
pub mod release;

pub mod ticket;

pub mod bulk;

pub mod chunk_size;

pub mod control;

pub mod account;

pub mod access_rule;
pub mod acl;
pub mod extensions;
pub mod metadata;

pub mod no_key;
pub mod no_space;
pub mod patches;
pub mod quota_room;
pub mod rights;

pub mod trace;

/// Client -> supernode.
pub mod names {
    generated!(pub, "names");
}

/// Client -> supernode: the trash.
pub mod trash {
    generated!(pub, "trash");
}

/// Client -> supernode: buckets, groups, grants, access keys and the audit log.
pub mod access {
    generated!(pub, "access");
}

/// Copies of files across clusters.
pub mod replication {
    generated!(pub, "replication");
}

/// Audit records, and their delivery between supernodes.
pub mod audit {
    generated!(pub, "audit");
}

/// Files by directory and name, leases and locks: mount -> supernode.
pub mod mounts {
    generated!(pub, "mounts");

    /// The inode number of `/`.
    pub const ROOT_NUMBER: u64 = 1;
    /// The lowest inode number that a mount may choose. The highest is twice this number, minus 1.
    pub const CHOSEN_NUMBER_MIN: u64 = 1 << 62;
    /// The most paths in [`v1::UnsavedFiles`].
    pub const UNSAVED_PATHS_MAX: usize = 10;
    /// The size limit of `quota_refusal` in [`v1::MountDescription`].
    pub const QUOTA_REFUSAL_BYTES_MAX: usize = 4096;
    /// How often a mount renews its registration within one lease period.
    pub const RENEWALS_PER_LEASE: u32 = 6;

    /// The most closed removals in one renewal of a mount.
    pub const CLOSED_REMOVALS_MAX: usize = 1000;
    /// The size limit of a request to `ChangeFiles`, `ReadDirectory` or `ReturnDelegations`.
    pub const REQUEST_BYTES_MAX: usize = 512 << 10;
    /// The largest write that is appended atomically.
    pub const APPEND_BYTES_MAX: usize = 128 << 10;
    /// The limit on the content of one [`v1::Patch`].
    pub const PATCH_BYTES_MAX: usize = 384 << 10;
    /// The most ranges in one [`v1::Patch`].
    pub const PATCH_RANGES_MAX: usize = 1024;
    /// The limit on the content of one window of patches.
    pub const WINDOW_BYTES_MAX: u32 = 1 << 20;
    /// The most names that a file can have.
    pub const LINKS_MAX: u32 = 1024;

    /// A wall-clock time in the unit of an `Inode`. Times after 2262 are clamped.
    pub fn nanos(wall_millis: u64) -> i64 {
        i64::try_from(wall_millis).unwrap_or(i64::MAX).saturating_mul(1_000_000)
    }
}

/// Lost content: administrator -> supernode.
pub mod loss {
    generated!(pub, "loss");

    /// The hint of `E_CONTENT_LOST`.
    pub const HINT: &str = "after a restore, see `dbfs backup report`; otherwise upload the file again, or restore an \
                            earlier version. `dbfs download --skip-damaged` saves any readable parts, and an \
                            administrator can delete the file with `dbfs heal write-off`";
}

/// Backups and recovery: administrator -> supernode -> cluster.
pub mod backup {
    generated!(pub, "backup");
}

/// Gateway -> supernode: the registry of gateways.
pub mod gateway {
    generated!(pub, "gateway");
}

pub mod load;

pub mod machines;

pub mod buckets;

/// Client -> supernode: the change feeds of buckets.
pub mod changes {
    generated!(pub, "changes");
}

pub mod snapshots;

pub mod kv;

pub mod objects;

pub mod webhooks;

pub mod overlay;

pub mod erasure;

/// Administrator -> supernode -> cluster: S3 tiers.
pub mod tier {
    generated!(pub, "tier");
}

/// Client -> cluster.
pub mod files {
    generated!(pub, "files");
}

/// Client -> any server.
pub mod server {
    generated!(pub, "server");
}

/// Cluster leader -> supernode.
pub mod registry {
    generated!(pub, "registry");
}

/// Chunkserver -> leader of its cluster.
pub mod nodes {
    generated!(pub, "nodes");
}

/// Between the members of one replicated group.
pub mod raft {
    generated!(pub, "raft");
}

/// Internal: the log and the persisted state of every replicated group.
pub mod raft_log {
    generated!(pub, "raft_log");
}

/// Internal: the commands of a cluster's Raft log.
pub mod cluster_log {
    generated!(pub, "cluster_log");
}

/// Internal: the commands of a cluster's Raft log that concern tiers.
pub mod tier_log {
    generated!(pub, "tier_log");
}

/// Internal: the commands of a key-value shard's Raft log, and the placement of shards.
pub mod kv_log {
    generated!(pub, "kv_log");
}

/// Internal: the commands of the names group's Raft log.
pub mod names_log {
    generated!(pub, "names_log");
}

#[cfg(test)]
mod fuzz;

/// The newest protocol version that this build speaks; its oldest is [`PROTOCOL_VERSION_MIN`] (P12).
pub const PROTOCOL_VERSION: u32 = 3;
/// The oldest protocol version that this build accepts (P12).
pub const PROTOCOL_VERSION_MIN: u32 = 3;

/// Metadata key of a client's token. The value is `Bearer TOKEN`.
pub const AUTHORIZATION_HEADER: &str = "authorization";

/// Metadata key under which a gateway forwards its user's IP address. Servers ignore it unless the caller is a gateway.
pub const FORWARDED_FOR_HEADER: &str = "dbfs-forwarded-for";
/// Metadata key under which a mount states its id, in decimal. It only labels the load of the request's user.
pub const MOUNT_ID_HEADER: &str = "dbfs-mount-id";
/// Metadata key that carries the idempotency key of a request that must not be applied twice (deletions, renames,
/// changes to users). The value is 32 hexadecimal digits, chosen once and reused for retries (P4). Uploads carry their
/// key in `OpenUpload`.
pub const IDEMPOTENCY_KEY_HEADER: &str = "dbfs-idempotency-key";
/// Metadata key that carries the creation time of the idempotency key ([`IDEMPOTENCY_KEY_HEADER`]), in decimal
/// milliseconds on the server clock that `HelloReply` reports. An idempotency key older than the deduplication window
/// is refused.
pub const IDEMPOTENCY_BORN_HEADER: &str = "dbfs-idempotency-born-millis";

/// Metadata key of a "busy" answer whose request waits for the recall of a delegation. The value is the time for which
/// the caller should repeat the request, in decimal milliseconds from its first attempt.
pub const RECALL_WAIT_HEADER: &str = "dbfs-recall-wait-millis";

/// Maximum number of items in a [`PutFilesRequest`](names::v1::PutFilesRequest) or any other batch request.
pub const ITEMS_PER_REQUEST_MAX: usize = 64;
/// The largest file whose requests to a cluster are batched.
pub const BATCHED_FILE_BYTES_MAX: u64 = 1 << 20;
/// The largest gRPC message of the control plane. It has room for the seal request of the largest file version.
pub const CONTROL_MESSAGE_BYTES_MAX: usize = 32 << 20;
/// Maximum number of chunks in a version: 4 TiB with 64 MiB chunks.
pub const CHUNKS_PER_VERSION_MAX: u32 = 65_536;
/// The smallest chunk size that a client may ask for. Each chunk takes rows in its cluster's tables.
pub const ASKED_CHUNK_BYTES_MIN: u64 = 1 << 20;
/// The most clusters that one upload may ask to avoid.
pub const AVOIDED_CLUSTERS_MAX: usize = 64;
/// The highest replication factor of a bucket. The lowest is 1.
pub const COPIES_MAX: u32 = 5;
/// The replication factor of a new bucket.
pub const COPIES_DEFAULT: u32 = 2;
/// Replaces `://` in the endpoint of a tier that uses virtual-host addressing. Builds without that feature refuse such
/// an endpoint, whereas they would ignore a new field.
pub const TIER_BUCKET_IN_HOST: &str = "://<bucket>.";

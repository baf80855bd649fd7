//! The protocols between processes: the public `.proto` files and their generated code, validated conversions, the
//! bulk data plane's frames, and the signed or authenticated values (tickets, grants, receipts) that one process
//! issues and another verifies.
//!
//! **Owns**: every byte format on the wire. `proto/*.proto` has one file per arrow between processes.
//!
//! **Never knows**: how a request is decided. Generated types are used only at the edges (`api/` folders and RPC
//! clients).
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

/// The name of the supernodes' own group in orders. No cluster has it.
pub const SUPERNODES: &str = "supernodes";

pub mod error;

pub mod ticket;

pub mod bulk;

pub mod control;

pub mod metadata;

pub mod trace;

/// Client -> supernode.
pub mod names {
    generated!(pub, "names");
}

/// Client -> supernode: the trash.
pub mod trash {
    generated!(pub, "trash");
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

/// Internal: the commands of the names group's Raft log.
pub mod names_log {
    generated!(pub, "names_log");
}

/// Implemented by the request message of every call, from the `idempotency_level` that its `.proto` file states.
pub trait Idempotency {
    /// Whether the call can be repeated without harm even if the caller sent no idempotency key.
    const IS_IDEMPOTENT: bool;
}

include!(concat!(env!("CARGO_MANIFEST_DIR"), "/src/generated/idempotency.rs"));

#[cfg(test)]
mod fuzz;

/// The newest protocol version that this build speaks; its oldest is [`PROTOCOL_VERSION_MIN`] (P12).
pub const PROTOCOL_VERSION: u32 = 3;
/// The oldest protocol version that this build understands (P12).
pub const PROTOCOL_VERSION_MIN: u32 = 3;

/// Metadata key of a client's token. The value is `Bearer TOKEN`.
pub const AUTHORIZATION_HEADER: &str = "authorization";
/// Metadata key of the idempotency key of a request that must not be applied twice if its answer is lost (deletions,
/// moves, changes of users): 32 hexadecimal digits, chosen once and reused for retries (P4). Uploads carry theirs in
/// `OpenUpload`.
pub const IDEMPOTENCY_KEY_HEADER: &str = "dbfs-idempotency-key";
/// Metadata key of the time at which the key of [`IDEMPOTENCY_KEY_HEADER`] was chosen, in decimal milliseconds of the
/// time in `HelloReply`. A key older than the dedupe window is refused.
pub const IDEMPOTENCY_BORN_HEADER: &str = "dbfs-idempotency-born-millis";

/// The most items in one [`PutFilesRequest`](names::v1::PutFilesRequest), and in the other requests that carry several.
pub const ITEMS_PER_REQUEST_MAX: usize = 64;
/// The largest gRPC message of the control plane. A seal of the largest version fits.
pub const CONTROL_MESSAGE_BYTES_MAX: usize = 32 << 20;
/// The most chunks a version may have: 4 TiB of whole chunks.
pub const CHUNKS_PER_VERSION_MAX: u32 = 65_536;
/// The most copies that the chunks of a bucket may have. The least is one.
pub const COPIES_MAX: u32 = 5;
/// Copies of each chunk in a new bucket.
pub const COPIES_DEFAULT: u32 = 2;

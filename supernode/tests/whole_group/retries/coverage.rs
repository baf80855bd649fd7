//! Checks the table against the protobuf descriptors: each RPC with side effects has a row, or a reason to have none.

use std::collections::BTreeSet;
use std::path::Path;

use protox::prost_reflect::prost_types::method_options::IdempotencyLevel;
use protox::prost_reflect::{DescriptorPool, MessageDescriptor};

/// `tests/real/kv/retries.rs` sends these.
const OF_STORES: [&str; 3] = ["Kv/Execute", "Kv/ExecuteBatches", "Kv/RunScripts"];

/// The services and RPCs that take no key.
const WITHOUT_KEY: &[&str] = &[
    // Only servers call these.
    "Audit",
    "ClusterMetadata",
    "Gateways",
    "Nodes",
    "Pulls",
    "Raft",
    "Registry",
    "Shards",
    // The id of the upload identifies the request, and its outcome never changes.
    "Files",
    "Names/AbortUpload",
    // The identity provider accepts each code once.
    "Access/FinishSso",
    // The machine's key identifies a retry.
    "Machines/CheckIn",
    "Machines/JoinMachine",
    "Machines/LoginMachine",
    // The next poll corrects the holder's view.
    "Mounts/Delegate",
    "Mounts/PollDelegations",
    "Mounts/ReturnDelegations",
    // The reply is empty, or describes the current state.
    "Backups/ReadSnapshot",
    "Backups/Reconcile",
    "Backups/RecordBackup",
    "Load/ReportUnixUsers",
    "Losses/ListReferences",
    "Names/ReportCacheUse",
];

pub fn check(rows: &BTreeSet<&str>) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/proto");
    let files = std::fs::read_dir(&source).unwrap().map(|entry| entry.unwrap().path());
    let pool = DescriptorPool::from_file_descriptor_set(protox::compile(files, [&source]).unwrap()).unwrap();
    let mut mismatches = Vec::new();
    for service in pool.services() {
        for method in service.methods() {
            let name = format!("{}/{}", service.name(), method.name());
            let level = method.method_descriptor_proto().options.clone().unwrap_or_default().idempotency_level();
            let is_exempt = level == IdempotencyLevel::NoSideEffects
                || WITHOUT_KEY.contains(&service.name())
                || WITHOUT_KEY.contains(&name.as_str());
            let path = format!("/{}.{name}", service.package_name());
            let has_row = rows.contains(path.as_str()) || OF_STORES.contains(&name.as_str());
            if has_row != (!is_exempt || has_key_field(&method.input())) {
                mismatches.push(name);
            }
        }
    }
    assert!(mismatches.is_empty(), "these RPCs must be in either `rows.rs` or `WITHOUT_KEY`: {mismatches:?}");
}

/// Whether `request` or its items have a key.
fn has_key_field(request: &MessageDescriptor) -> bool {
    let has_key = |message: &MessageDescriptor| {
        message.fields().any(|field| matches!(field.name(), "idempotency_key" | "write_id"))
    };
    has_key(request) || request.fields().any(|field| field.kind().as_message().is_some_and(has_key))
}

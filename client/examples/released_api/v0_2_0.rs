//! The functions, fields and variants of release 0.2.0 that the other files do not list. This code is compiled and
//! never run.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{UploadId, VersionId};
use common::path::RemotePath;
use common::time::WallTime;
use common::units::ByteCount;
use dbfs_client::{
    Client, Error, access, backup, buckets, copy, download, erasure, kv, losses, mounts, names, objects, profile,
    replication, snapshots, tier, upload, versions,
};
use futures::future::BoxFuture;
use proto::erasure::Code;
use proto::rights::Rights;
use tokio::sync::mpsc;

use crate::checks::{any, at_least, awaits, returns, variants};

fn root() {
    type Listener = Box<dyn Fn(&str) + Send + Sync>;
    returns! { &Client =>
        set_token(String) -> ();
        on_wait(Listener) -> ();
    }
    awaits! { &Client =>
        placement_with_details(&RemotePath, Option<VersionId>) -> Result<download::PlacementDetails, Error>;
        open_reader(&RemotePath, Option<VersionId>) -> Result<download::Reader, Error>;
    }
    returns! { Error::content_lost(&RemotePath) -> Error; }
}

fn access() {
    variants! { access::Grantee { Everyone }, _ }
    at_least! { access::Grant { suspended: bool } }
    at_least! { access::AccessKey { name: String, last_used: Option<WallTime> } }
    at_least! { access::NewKey { name: String, credentials: Option<access::KeyCredentials> } }
    at_least! { access::CreatedKey { existed: bool } }
    at_least! { access::Share { has_password: bool } }
    variants! { access::ShareProof<'static> { Password(&str), Unlock(&str) }, _ }
    at_least! { access::OpenedShare { unlock: String } }
    returns! { &Client =>
        list_held_grants(&RemotePath) -> names::Pages<access::Grant>;
        list_public_grants(&RemotePath) -> names::Pages<access::Grant>;
        list_shares_below(&RemotePath) -> names::Pages<access::Share>;
    }
    awaits! { &Client =>
        require_public_read() -> Result<(), Error>;
        require_file_sharing() -> Result<(), Error>;
        open_share_with(&str, access::ShareProof, bool) -> Result<access::OpenedShare, Error>;
    }
    returns! { &mut access::NewShare =>
        set_lifetime(Duration) -> ();
        set_password(String) -> ();
    }
}

fn backup() {
    at_least! { backup::BackupStatus { key_without_backup: Option<String> } }
}

fn buckets() {
    at_least! { buckets::BucketConfig {
        copies: Option<u32>, clusters: Option<u32>, cluster_ack: Option<replication::ClusterAck>,
        tier: Option<Option<String>>, tier_mode: Option<tier::TierMode>, tier_after: Option<Duration>,
        erasure: Option<erasure::Erasure>, erasure_after: Option<Duration>, versioning: Option<versions::Versioning>,
        keep_versions: Option<Option<u32>>, keep_versions_for: Option<Option<Duration>>, object_lock: Option<bool>,
        trash: Option<Duration>, trash_strict: Option<bool>, links: Option<bool>,
        link_max_age: Option<Option<Duration>>, public: Option<bool>, snapshots: Option<snapshots::SnapshotSchedule>,
    } }
    variants! { buckets::ConfigureMode { Create, Change } }
    at_least! { buckets::BucketDetails {
        erasure: Option<erasure::Erasure>, erasure_after: Option<Duration>, history: versions::HistorySettings,
        trash: Option<Duration>, trash_strict: Option<bool>, links: Option<bool>, link_max_age: Option<Duration>,
        public: Option<bool>, snapshots: Option<snapshots::SnapshotSchedule>, snapshot_count: u32,
        usage: Option<buckets::UsageBreakdown>,
    } }
    at_least! { buckets::UsageBreakdown {
        file_bytes: u64, history_bytes: u64, trash_bytes: u64, part_bytes: u64, snapshot_bytes: u64,
    } }
    awaits! { &Client =>
        find_bucket(&str) -> Result<Option<buckets::BucketDetails>, Error>;
        configure_bucket(&str, &buckets::BucketConfig, buckets::ConfigureMode) -> Result<buckets::BucketDetails, Error>;
        check_bucket_config(&str, &buckets::BucketConfig, buckets::ConfigureMode) -> Result<(), Error>;
    }
    returns! { &buckets::BucketConfig => is_empty() -> bool; }
    returns! { buckets::BucketConfig => changes_from(&buckets::BucketConfig) -> buckets::BucketConfig; }
    returns! { &buckets::BucketDetails => config() -> buckets::BucketConfig; }
    let _: access::BucketChange = any::<buckets::BucketConfig>();
    let _: access::BucketDetails = any::<buckets::BucketDetails>();
}

fn copy() {
    at_least! { copy::CopyOptions { chunk_size_max: Option<ByteCount> } }
    returns! { &names::Entry =>
        is_marker() -> bool;
        may_collide() -> bool;
    }
    awaits! { &Client =>
        is_copy_of(&names::Entry, &names::Entry) -> Result<bool, Error>;
        has_attributes_of(&names::Entry, &names::Entry) -> Result<bool, Error>;
    }
}

fn download() {
    at_least! { download::PlacementDetails {
        placement: download::Placement, stripes: BTreeMap<u32, download::PlacedStripe>,
    } }
    at_least! { download::PlacedStripe { code: Code, fragments: Vec<download::PlacedFragment> } }
    at_least! { download::PlacedFragment { number: u32, copy: download::PlacedCopy } }
    returns! { &download::Reader => entry() -> &names::Entry; }
    awaits! { &download::Reader =>
        read_at(u64, usize) -> Result<Bytes, Error>;
        read_parts(u64, u64) -> Result<Vec<Bytes>, Error>;
    }
    returns! { download::Sink::channel(mpsc::Sender<Bytes>, ByteCount) -> download::Sink; }
}

fn erasure() {
    variants! { erasure::Erasure { Off, On(Code) } }
    at_least! { erasure::ErasureStatus {
        name: String, busy: bool, coded_chunks: u64, coded_bytes: u64, fragment_bytes: u64, saved_bytes: u64,
        waiting_chunks: u64, waiting_bytes: u64, reverting_chunks: u64, reverting_bytes: u64, frees_in: Duration,
        held_because: Option<String>, tolerance: Option<erasure::Tolerance>,
    } }
    at_least! { erasure::Tolerance { nodes: u32, hosts: u32, zones: u32 } }
    returns! { erasure::Erasure => code() -> Option<Code>; }
    returns! { &erasure::ErasureStatus => describe_hold() -> Option<String>; }
}

fn gateway() {
    awaits! { &Client => login_anonymously() -> Result<names::Login, Error>; }
}

fn health() {
    returns! { &names::Report =>
        erasure_of(&str) -> erasure::ErasureStatus;
        erasure_warnings(Vec<Code>) -> Vec<String>;
    }
}

fn kv() {
    at_least! { kv::StoreInfo { usage_known: bool } }
    at_least! { kv::ShardInfo { usage_known: bool, lost: bool } }
    variants! { kv::StoreState { Lost, Unregistered }, _ }
    at_least! { kv::StoreSummary { usage_known: bool, lost_shards: u64 } }
    awaits! { &Client =>
        reset_lost_shards(&str, &[u32]) -> Result<kv::StoreInfo, Error>;
        adopt_store(&str, &str) -> Result<kv::StoreInfo, Error>;
    }
    returns! { &kv::StoreInfo =>
        lost_shards() -> Vec<u32>;
        describe_reset() -> String;
    }
    awaits! { &kv::Store => put_with_deadline(&[u8], &[u8], WallTime) -> Result<(), Error>; }
}

fn losses() {
    at_least! { losses::LossStatus { versions: u64, size: ByteCount, checking: Vec<String> } }
    variants! { losses::Cause { Retired, Missing, Damaged, Offline }, _ }
    variants! { losses::ReferenceKind { Current, Earlier, Trash, Upload, Snapshot }, _ }
    at_least! { losses::Reference {
        path: String, kind: losses::ReferenceKind, version: VersionId, size: ByteCount, lost: bool,
        cause: Option<losses::Cause>, cluster: String, locked: bool, tier: Option<String>, stored: Vec<VersionId>,
        holder: proto::loss::v1::Holder,
    } }
    variants! { losses::Selection { Unreadable, UnreadableNow, OnlyIn(String), Behind, Stored(Vec<VersionId>) }, _ }
    awaits! { &mut losses::References => next_page() -> Result<Option<Vec<losses::Reference>>, Error>; }
    returns! { &losses::References => incomplete_because() -> &[String]; }
    returns! { &Client => references(losses::Selection) -> losses::References; }
    awaits! { &Client => write_off(Vec<proto::loss::v1::Holder>) -> Result<u64, Error>; }
}

fn mounts() {
    returns! { &Client => mounts() -> mounts::Mounts; }
    awaits! { mounts::Mounts =>
        lookup(proto::mounts::v1::LookupRequest) -> Result<proto::mounts::v1::LookupReply, Error>;
        read_directory(proto::mounts::v1::ReadDirectoryRequest) -> Result<proto::mounts::v1::ReadDirectoryReply, Error>;
        space(u64) -> Result<proto::mounts::v1::Space, Error>;
        register(proto::mounts::v1::RegisterRequest) -> Result<proto::mounts::v1::RegisterReply, Error>;
        path_locks(&RemotePath, bool) -> Result<Vec<proto::mounts::v1::MountStatus>, Error>;
        list() -> Result<Vec<proto::mounts::v1::MountStatus>, Error>;
        break_lease(u64) -> Result<(), Error>;
        change(upload::UploadKey, proto::mounts::v1::ChangeFilesRequest)
            -> Result<Vec<Result<proto::mounts::v1::Outcome, Error>>, Error>;
    }
    returns! { mounts::Mounts =>
        inline_bytes_max() -> u64;
        reader(proto::names::v1::ResolveReply) -> Result<download::Reader, Error>;
    }
}

fn names() {
    variants! { names::ListOrder { Name, Size, Modified }, _ }
    at_least! { names::BrowseOptions { order: Option<names::ListOrder>, descending: bool, details: bool } }
    at_least! { names::SearchOptions { ignore_case: bool, words: bool, directories: bool, details: bool } }
    at_least! { names::DetailedEntry { entry: names::Entry, details: Option<names::EntryDetails> } }
    at_least! { names::EntryDetails {
        files: Option<u64>, size: Option<ByteCount>, rights: Rights, granted: bool, linked: bool,
    } }
    at_least! { names::Deletion { deleted: names::Deleted, snapshot: Option<String> } }
    at_least! { names::Report {
        retired_clusters: Vec<String>, losses: Option<losses::LossStatus>, snapshots: Option<names::SnapshotStatus>,
        erasure: Vec<erasure::ErasureStatus>,
    } }
    at_least! { names::SnapshotStatus {
        count: u64, held_bytes: u64, overdue_buckets: Vec<String>, restoring_buckets: Vec<String>,
    } }
    at_least! { names::Account { user: names::User, single_sign_on: bool } }
    at_least! { names::SsoAttempt { secret: String, url: String, user_code: String, expires_in: Duration } }
    at_least! { names::TrashEntry { lost: bool } }
    awaits! { &Client =>
        stat_with_details(&RemotePath) -> Result<names::DetailedEntry, Error>;
        require_browsing() -> Result<(), Error>;
        delete_with_details(&RemotePath, names::DeleteOptions) -> Result<names::Deletion, Error>;
        account() -> Result<names::Account, Error>;
        list_accounts() -> Result<Vec<names::Account>, Error>;
        sso_provider() -> Result<Option<String>, Error>;
        begin_sso(Option<&str>) -> Result<names::SsoAttempt, Error>;
        wait_for_sso(names::SsoAttempt) -> Result<names::Login, Error>;
        finish_sso(&str, &str, &str, &str) -> Result<names::Login, Error>;
        purge_trash_item(u64, &RemotePath) -> Result<(), Error>;
    }
    returns! { &Client =>
        browse(&RemotePath, names::ListOptions, names::BrowseOptions) -> names::Pages<names::DetailedEntry>;
        search_with(&RemotePath, names::SearchQuery, names::SearchOptions) -> names::Pages<names::DetailedEntry>;
        list_with_markers(&RemotePath, names::ListOptions) -> names::Pages;
    }
    returns! { &names::Entry =>
        is_lost() -> bool;
        require_content() -> Result<(), Error>;
    }
    returns! { &names::Pages => total() -> Option<u64>; }
}

fn objects() {
    awaits! { objects::Objects =>
        put(Bytes, &RemotePath, upload::UploadOptions) -> Result<upload::UploadReceipt, Error>;
    }
    returns! { objects::Objects => checks_assumptions() -> bool; }
}

fn profile() {
    at_least! { profile::Profile { single_sign_on: bool } }
}

fn replication() {
    at_least! { replication::ReplicationStatus { files_blocking_drain: u64 } }
}

fn snapshots() {
    at_least! { snapshots::Snapshot {
        name: String, created: WallTime, user: Option<String>, period: Option<String>, files: u64, size: ByteCount,
        exclusive: ByteCount, locked_until: Option<WallTime>,
    } }
    at_least! { snapshots::SnapshotList {
        snapshots: Vec<snapshots::Snapshot>, held: ByteCount, restore: Option<snapshots::SnapshotRestore>,
        schedule: snapshots::SnapshotSchedule, overdue: bool,
    } }
    at_least! { snapshots::SnapshotRestore {
        from: String, to: String, undo_snapshot: String, finished: bool, restored_files: u64, restored: ByteCount,
        deleted_files: u64, lost_files: u64, waits_for: Option<String>,
    } }
    at_least! { snapshots::DiffRequest { bucket: String, from: Option<String>, to: Option<String>, path: String } }
    at_least! { snapshots::DiffPage { differences: Vec<snapshots::Difference>, next_page_token: Option<String> } }
    at_least! { snapshots::Difference {
        kind: snapshots::DifferenceKind, path: String, from_path: Option<String>, directory: bool, size: ByteCount,
    } }
    variants! { snapshots::DifferenceKind { Added, Changed, Moved, Deleted }, _ }
    at_least! { snapshots::SnapshotPath { bucket: &str, name: &str, below: &str } }
    returns! {
        snapshots::DiffRequest::new(&str, Option<&str>, Option<&str>) -> snapshots::DiffRequest;
        snapshots::Difference::added(&RemotePath, &names::Entry) -> snapshots::Difference;
        snapshots::SnapshotPath::of(&RemotePath) -> Option<snapshots::SnapshotPath>;
        snapshots::live_bucket(&RemotePath) -> Option<&str>;
        snapshots::check_writable(&RemotePath) -> Result<(), Error>;
    }
    awaits! { &Client =>
        snapshots(&str) -> Result<snapshots::SnapshotList, Error>;
        create_snapshot(&str, Option<&str>, Option<WallTime>) -> Result<snapshots::Snapshot, Error>;
        lock_snapshot(&str, &str, WallTime) -> Result<snapshots::Snapshot, Error>;
        delete_snapshot(&str, &str) -> Result<(), Error>;
        diff_snapshots(&snapshots::DiffRequest, Option<&str>) -> Result<snapshots::DiffPage, Error>;
        begin_restore(&RemotePath, Option<&RemotePath>) -> Result<snapshots::SnapshotRestore, Error>;
        wait_for_restore(snapshots::SnapshotRestore, &mut (dyn FnMut(&snapshots::SnapshotRestore) + Send))
            -> Result<snapshots::SnapshotRestore, Error>;
        restore_snapshot(&RemotePath, Option<&RemotePath>) -> Result<snapshots::SnapshotRestore, Error>;
    }
    let _: proto::objects::v1::SnapshotSchedule = any::<snapshots::SnapshotSchedule>();
}

fn tier() {
    at_least! { tier::TierStatus { read_only: bool, archived_objects: u64, warnings: Vec<String> } }
    at_least! { tier::Takeover { objects: u64, bytes: u64, foreign_writes: Vec<String> } }
    returns! { tier::virtual_host_endpoint(&str) -> String; }
    awaits! { &Client =>
        add_tier_with_warnings(&str, tier::Location, bool, bool) -> Result<Vec<String>, Error>;
        take_over_tier(&str, bool, bool) -> Result<Option<tier::Takeover>, Error>;
    }
}

fn upload() {
    variants! { upload::DraftOutcome { Published(upload::UploadReceipt), Need(Vec<u32>) } }
    at_least! { upload::DraftOptions {
        size: Option<u64>, base: Option<download::Reader>, metadata: BTreeMap<String, String>, size_min: u64,
    } }
    awaits! { &upload::Draft =>
        finish(u64, &BTreeMap<u32, upload::DraftChunk>, Option<&download::Reader>)
            -> Result<upload::DraftOutcome, Error>;
        store(u32, Vec<Bytes>) -> Result<upload::DraftChunk, Error>;
    }
    awaits! { &Client => open_draft(&RemotePath, upload::DraftOptions) -> Result<upload::Draft, Error>; }
    returns! { &upload::Draft =>
        id() -> UploadId;
        chunk_bytes() -> u64;
        is_over() -> bool;
    }
    returns! { &upload::DraftChunk =>
        draft() -> &upload::Draft;
        index() -> u32;
        length() -> u64;
    }
    awaits! { &upload::DraftChunk => read(u64, u64) -> Result<Vec<Bytes>, Error>; }
    let _: BoxFuture<'static, _> = any::<upload::Draft>().store(any(), any());
}

fn versions() {
    at_least! { versions::FileVersion { lost: bool } }
}

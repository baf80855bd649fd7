//! S3 tiers: S3 buckets that store chunks, either in addition to the replicas on the nodes or instead of them. All
//! calls need an administrator.

use std::str::FromStr;
use std::time::Duration;

use proto::TIER_BUCKET_IN_HOST;
use proto::tier::v1 as wire;
use proto::tier::v1::change::Change;
pub use proto::tier::v1::{Location, S3Bucket};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Tiers;
use crate::routing::CallSpec;

/// The timeout of a change. It allows time for the supernodes to test a new tier's S3 buckets before they answer.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the form of `endpoint` that selects virtual-host addressing, in which the bucket's name is part of the host.
pub fn virtual_host_endpoint(endpoint: &str) -> String {
    if endpoint.contains(TIER_BUCKET_IN_HOST) {
        endpoint.to_owned()
    } else {
        endpoint.replacen("://", TIER_BUCKET_IN_HOST, 1)
    }
}

/// What happens to the replicas of a chunk that is in a tier.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum TierMode {
    /// The replicas are kept.
    Mirror,
    /// The replicas are dropped.
    Move,
}

impl FromStr for TierMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_ascii_lowercase().as_str() {
            "mirror" => Ok(Self::Mirror),
            "move" => Ok(Self::Move),
            _ => Err("expected mirror or move"),
        }
    }
}

/// How a DBFS bucket uses a tier.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = BucketTier)]
#[non_exhaustive]
pub struct TierPolicy {
    /// The tier's name.
    pub name: String,
    /// Whether the replicas are kept (`mirror`) or dropped (`move`).
    #[schema(value_type = String)]
    pub mode: TierMode,
    /// The age of a file at which its replicas are dropped; 0 in mirror mode.
    pub after_millis: u64,
}

/// The status of a tier. The figures are summed over the clusters that report to the supernodes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = Tier)]
#[non_exhaustive]
pub struct TierStatus {
    /// The tier's name.
    pub name: String,
    /// The URL of the objects: endpoint, bucket and prefix.
    pub url: String,
    /// The same for the replica bucket. Null without one.
    pub replica_url: Option<String>,
    /// Whether the tier is being removed, and its data is being copied back to the nodes.
    pub removing: bool,
    /// Whether the tier waits for `tier take-over` after a restore or recovery.
    pub read_only: bool,
    /// How many DBFS buckets use the tier.
    pub buckets: u64,
    /// The number of objects that hold chunks, including unfinished objects.
    pub objects: u64,
    /// Their total size.
    pub bytes: u64,
    /// The chunks that wait for their upload.
    pub waiting_chunks: u64,
    /// Their total size.
    pub waiting_bytes: u64,
    /// The chunks whose replicas are dropped.
    pub moved_chunks: u64,
    /// Their total size.
    pub moved_bytes: u64,
    /// The chunks that are missing or damaged in the tier, and not replaced yet.
    pub damaged_chunks: u64,
    /// The objects that cannot be read until the S3 provider restores them from an archive.
    pub archived_objects: u64,
    /// Whether all clusters report that they currently have nothing to upload, move or copy back to the nodes.
    pub settled: bool,
    /// One sentence per current failure.
    pub problems: Vec<String>,
    /// One sentence per condition that needs attention although the tier works.
    pub warnings: Vec<String>,
    /// The result of the last verification. Null until all clusters have finished it.
    pub verification: Option<Verification>,
    /// The age of the oldest report that the figures are based on.
    #[serde(skip)]
    pub report_age: Duration,
}

/// The result of verifying a tier's objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Verification {
    /// The number of objects that were expected.
    pub objects: u64,
    /// The number of expected objects that do not exist.
    pub missing: u64,
    /// The number of objects with wrong content.
    pub damaged: u64,
}

/// The consequences of taking over a tier.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Takeover {
    /// The objects that no file uses. They are deleted.
    pub objects: u64,
    /// Their total size.
    pub bytes: u64,
    /// Examples of objects that another installation wrote after the restore, or during the check.
    pub foreign_writes: Vec<String>,
    /// The objects with data that the recovery has not examined. They may hold the only copies of later files.
    pub unexamined_objects: u64,
}

impl From<wire::TierStatus> for TierStatus {
    fn from(wire: wire::TierStatus) -> Self {
        let (Location { primary, replica, prefix, .. }, usage) =
            (wire.location.unwrap_or_default(), wire.usage.unwrap_or_default());
        let url = |bucket: S3Bucket| {
            let (endpoint, name) = (bucket.endpoint.trim_end_matches('/'), bucket.name);
            let url = match endpoint.split_once(TIER_BUCKET_IN_HOST) {
                Some((scheme, rest)) => format!("{scheme}://{name}.{rest}/{prefix}"),
                None => format!("{endpoint}/{name}/{prefix}"),
            };
            url.trim_end_matches('/').to_owned()
        };
        let finished = usage.verification.filter(|found| found.order > 0 && found.order == wire.verify_order);
        Self {
            name: wire.name,
            url: primary.map(url).unwrap_or_default(),
            replica_url: replica.map(url),
            removing: wire.removing,
            read_only: wire.read_only,
            buckets: wire.buckets,
            objects: usage.objects,
            bytes: usage.bytes,
            waiting_chunks: usage.waiting_chunks,
            waiting_bytes: usage.waiting_bytes,
            moved_chunks: usage.moved_chunks,
            moved_bytes: usage.moved_bytes,
            damaged_chunks: usage.damaged_chunks,
            settled: wire.settled,
            problems: wire.problems,
            warnings: wire.warnings,
            archived_objects: usage.archived_objects,
            verification: finished.map(|it| Verification {
                objects: it.objects,
                missing: it.missing,
                damaged: it.damaged,
            }),
            report_age: Duration::from_millis(wire.report_age_millis),
        }
    }
}

impl Tiers<'_> {
    /// Lists the tiers in order of name.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn list(self) -> Result<Vec<TierStatus>, Error> {
        let reply = self.0.ask_leader("list tiers", wire::ListTiersRequest {}).await?;
        Ok(reply.tiers.into_iter().map(TierStatus::from).collect())
    }

    /// Adds a tier. With `replace`, changes an existing one and cancels its removal. With `dry_run`, only checks the
    /// request. Returns warnings about the S3 bucket, for example that it keeps deleted objects.
    ///
    /// # Errors
    /// `Denied`, `Conflict` if the name is taken, `Invalid` if the location is malformed or does not work.
    pub async fn add(self, name: &str, location: Location, replace: bool, dry_run: bool) -> Result<Vec<String>, Error> {
        let add = wire::AddTier { name: name.to_owned(), location: Some(location), replace };
        Ok(self.request_tier_change(Change::Add(add), dry_run).await?.warnings)
    }

    /// Detaches all DBFS buckets from a tier. The tier stays listed until the buckets' data is back on the nodes.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid` if backups are copied to the tier, `Conflict` if it is read-only.
    pub async fn remove(self, name: &str, dry_run: bool) -> Result<(), Error> {
        self.request_tier_change(Change::Remove(name.to_owned()), dry_run).await.map(drop)
    }

    /// Orders the clusters to read all objects of a tier. The result appears in [`TierStatus::verification`].
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn verify(self, name: &str) -> Result<(), Error> {
        self.request_tier_change(Change::Verify(name.to_owned()), false).await.map(drop)
    }

    /// Lets a restored or recovered installation write to a tier, and delete the objects that none of its files uses.
    /// An original that still runs loses files. Returns `None` if the tier is not read-only. With `dry_run`, only
    /// examines the tier.
    ///
    /// # Errors
    /// `Denied`, `NotFound`. `Conflict` if the recovery is unconfirmed, or if there are
    /// [`Takeover::foreign_writes`] and neither `force` nor `dry_run` is set.
    pub async fn take_over(self, name: &str, force: bool, dry_run: bool) -> Result<Option<Takeover>, Error> {
        let change = Change::TakeOver(wire::TakeOver { name: name.to_owned(), force });
        let found = self.request_tier_change(change, dry_run).await?.takeover;
        Ok(found.map(|wire::Takeover { objects, bytes, foreign_writes, unexamined_objects }| Takeover {
            objects,
            bytes,
            foreign_writes,
            unexamined_objects,
        }))
    }

    async fn request_tier_change(self, change: Change, dry_run: bool) -> Result<wire::ChangeTiersReply, Error> {
        let request = wire::ChangeTiersRequest { change: Some(wire::Change { change: Some(change) }), dry_run };
        let spec = CallSpec::leader("change tiers", self.0.0.supernodes()).within(CHANGE_TIMEOUT);
        self.0.change_with(spec, request).await
    }
}

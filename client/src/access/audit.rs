//! Reads the audit log.

use common::path::RemotePath;
use common::time::WallTime;
use proto::access::v1 as wire;
use proto::audit::v1::Record;
use serde::{Serialize, Serializer};
use time::UtcDateTime;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Audit;

/// Selects the records that match all fields. The default selects every record.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AuditFilter {
    /// The user who made the request.
    pub user: Option<String>,
    /// Matches records whose path or target is at or below this path.
    pub path: Option<RemotePath>,
    /// The earliest time.
    pub since: Option<WallTime>,
    /// The access key with which the request was made.
    pub access_key_id: Option<String>,
    /// An action such as `grant.add`, or the part before its dot.
    pub action: Option<String>,
    /// Matches only denied requests.
    pub denied_only: bool,
}

/// One request in the audit log. Fields that are unknown or do not apply are empty. Some of the text comes from other
/// users, so escape it before displaying it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct AuditRecord {
    /// The position in the log.
    pub sequence: u64,
    /// When a supernode received the request. In JSON, it has the format of RFC 3339, in UTC.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = String, format = DateTime)]
    pub time: WallTime,
    /// The login name of the user who made the request.
    pub user: String,
    /// The access key with which the request was made.
    pub access_key_id: String,
    /// The client's IP address.
    pub address: String,
    /// For example `upload` or `grant.add`.
    pub action: String,
    /// The affected path.
    pub path: String,
    /// The new path of a move or restore, or `user:NAME`, `group:NAME`, `key:ID`, `share:ID`, `cluster:NAME` or
    /// `tier:NAME`.
    pub target: String,
    /// Further parameters. The wording may change.
    pub detail: String,
    /// `ok` or `denied`.
    #[serde(rename = "outcome", serialize_with = "serialize_outcome")]
    #[schema(value_type = String)]
    pub denied: bool,
    /// The id of the request in the servers' logs.
    pub request_id: String,
}

fn serialize_time<S: Serializer>(time: &WallTime, serializer: S) -> Result<S::Ok, S::Error> {
    let nanos = i128::from(time.as_millis()) * 1_000_000;
    let time = UtcDateTime::from_unix_timestamp_nanos(nanos).unwrap_or(UtcDateTime::MAX);
    let (hour, minute, second, milli) = time.as_hms_milli();
    serializer.collect_str(&format_args!("{}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z", time.date()))
}

fn serialize_outcome<S: Serializer>(denied: &bool, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(if *denied { "denied" } else { "ok" })
}

/// The result of [`Audit::read`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AuditPage {
    /// The matching records, oldest first. May be empty even if `more` is true.
    pub records: Vec<AuditRecord>,
    /// The value of `after` for the next call. It is valid at every supernode.
    pub position: u64,
    /// Whether the log has more records after `position`.
    pub more: bool,
}

impl Audit<'_> {
    /// Admin: reads one page of the records whose sequence number is above `after`; 0 starts at the oldest record.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn read(self, filter: &AuditFilter, after: u64) -> Result<AuditPage, Error> {
        let request = wire::ReadAuditRequest {
            after,
            user: filter.user.clone().unwrap_or_default(),
            path: filter.path.as_ref().map(RemotePath::to_string).unwrap_or_default(),
            since_wall_millis: filter.since.unwrap_or_default().as_millis(),
            access_key_id: filter.access_key_id.clone().unwrap_or_default(),
            action: filter.action.clone().unwrap_or_default(),
            denied_only: filter.denied_only,
        };
        let reply = self.0.read("read audit log", request).await?;
        let records = reply.records.into_iter().map(AuditRecord::from).collect();
        Ok(AuditPage { records, position: reply.position.max(after), more: reply.more })
    }

    /// Admin: returns the sequence number of the newest record; 0 if there is none.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn last_sequence(self) -> Result<u64, Error> {
        let request = wire::ReadAuditRequest { after: u64::MAX, ..wire::ReadAuditRequest::default() };
        Ok(self.0.read("read audit log", request).await?.position)
    }
}

impl From<Record> for AuditRecord {
    fn from(wire: Record) -> Self {
        let source = wire.source.unwrap_or_default();
        Self {
            sequence: wire.sequence,
            time: WallTime::from_millis(source.wall_millis),
            user: wire.user,
            access_key_id: wire.access_key_id,
            address: source.address,
            action: wire.action,
            path: wire.path,
            target: wire.target,
            detail: wire.detail,
            denied: wire.denied,
            request_id: source.request_id,
        }
    }
}

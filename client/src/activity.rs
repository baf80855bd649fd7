//! The load that clients cause, by user, client, mount or bucket, as the servers count it.

use std::time::Duration;

use proto::load::v1 as wire;
use proto::load::{RATE_SCALE, WINDOW};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Monitoring;
use crate::json;
use crate::routing::CallSpec;

/// The supernode waits for silent servers before it answers, and may first have to wait for another caller's turn.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(6);

/// What each row stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = ActivityGrouping)]
#[serde(rename_all = "lowercase")]
pub enum Grouping {
    /// A user. A share link counts for its creator.
    #[default]
    User,
    /// A user's mount, access key, share link or other programs at one address.
    Client,
    /// A mount. The load of other clients is unattributed.
    Mount,
    /// A bucket or a key-value store.
    Bucket,
}

/// The rate by which rows are sorted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = ActivityMeasure)]
#[serde(rename_all = "lowercase")]
pub enum Measure {
    /// The bytes of both directions.
    #[default]
    Bytes,
    /// Requests.
    Requests,
    /// Bytes from the servers.
    Read,
    /// Bytes to the servers.
    Written,
}

/// Selects the rows of an [`Activity`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ActivityQuery {
    /// What each row stands for.
    pub by: Grouping,
    /// The order of the rows.
    pub sort: Measure,
    /// The most rows, from 1 to 1000, and the most Unix users in each.
    pub limit: u32,
}

impl Default for ActivityQuery {
    fn default() -> Self {
        Self { by: Grouping::default(), sort: Measure::default(), limit: 20 }
    }
}

/// The recent load at all supernodes and nodes.
#[derive(Clone, PartialEq, Debug, Default, Serialize, ToSchema)]
pub struct Activity {
    /// What each row stands for: `user`, `client`, `mount` or `bucket`.
    #[schema(value_type = String)]
    pub by: Grouping,
    /// The order of the rows: `bytes`, `requests`, `read` or `written`.
    #[schema(value_type = String)]
    pub sort: Measure,
    /// The period over which the rates are averaged.
    #[serde(rename = "window_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub window: Duration,
    /// Whether only the caller's own load is included, as for everyone but administrators.
    pub only_own: bool,
    /// The sum of `rows`, `others` and `unattributed`.
    pub total: Rates,
    /// The busiest first.
    pub rows: Vec<ActivityRow>,
    /// The rows that are beyond the limit, or too light for a server to keep.
    pub others: Rates,
    /// The load that has no user, client, mount or bucket, whichever `by` names.
    pub unattributed: Rates,
    /// One sentence for each server whose load is missing.
    pub uncounted_servers: Vec<String>,
}

/// The load of one user, client, mount or bucket.
#[derive(Clone, PartialEq, Debug, Default, Serialize, ToSchema)]
pub struct ActivityRow {
    /// The user or the bucket, or a description of the client, whose wording may change.
    pub name: String,
    /// A name, `(anonymous)` or `(removed)`; null for a bucket, and for a client that is not logged in.
    pub user: Option<String>,
    /// Null unless the row is a bucket.
    pub bucket: Option<String>,
    /// The client's IP address. Only administrators see that of a share link's visitor.
    pub address: Option<String>,
    /// The access key that the client uses.
    pub access_key_id: Option<String>,
    /// The share link that the client uses.
    pub share_id: Option<String>,
    /// Null unless the client is a mount.
    pub mount_id: Option<String>,
    /// The machine and the directory of a mount, as `HOST:DIRECTORY`; null once it is unmounted.
    pub mount_point: Option<String>,
    /// The load.
    #[serde(flatten)]
    pub rates: Rates,
    /// The busiest Unix users of the row's mounts with `--allow-other`. They are no part of any sum.
    pub unix_users: Vec<UnixUserActivity>,
}

/// The load of one Unix user, as mounts count it.
#[derive(Clone, PartialEq, Debug, Serialize, ToSchema)]
pub struct UnixUserActivity {
    /// The id of the Unix user.
    pub uid: u32,
    /// The name on the mount's machine; null if it is unknown there.
    pub name: Option<String>,
    /// The calls that reach the mount, of which only some need a server.
    pub requests_per_second: f64,
    /// The content that the mount returns.
    pub read_bytes_per_second: u64,
    /// The content that the mount receives.
    pub written_bytes_per_second: u64,
}

impl UnixUserActivity {
    fn from_wire(row: wire::UnixUserRow) -> Self {
        let wire::UnixUser { uid, name } = row.user.unwrap_or_default();
        let name = (!name.is_empty()).then_some(name);
        let Rates { requests_per_second, read_bytes_per_second, written_bytes_per_second } = row.amounts.into();
        Self { uid, name, requests_per_second, read_bytes_per_second, written_bytes_per_second }
    }

    /// The three rates.
    pub const fn rates(&self) -> Rates {
        let Self { requests_per_second, read_bytes_per_second, written_bytes_per_second, .. } = *self;
        Rates { requests_per_second, read_bytes_per_second, written_bytes_per_second }
    }
}

/// Requests and bytes per second.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, ToSchema)]
#[schema(as = ActivityRates)]
pub struct Rates {
    /// Requests to supernodes and nodes, including those for chunks.
    pub requests_per_second: f64,
    /// From servers to clients: content and replies.
    pub read_bytes_per_second: u64,
    /// From clients to servers: content and requests.
    pub written_bytes_per_second: u64,
}

impl From<Option<wire::Amounts>> for Rates {
    fn from(amounts: Option<wire::Amounts>) -> Self {
        let amounts = amounts.unwrap_or_default();
        Self {
            requests_per_second: amounts.requests as f64 / RATE_SCALE as f64,
            read_bytes_per_second: amounts.read_bytes / RATE_SCALE,
            written_bytes_per_second: amounts.written_bytes / RATE_SCALE,
        }
    }
}

impl ActivityRow {
    fn from_wire(row: wire::LoadRow, by: Grouping) -> Self {
        let present = |text: String| (!text.is_empty()).then_some(text);
        let mut row = Self {
            name: String::new(),
            user: present(row.user),
            bucket: present(row.bucket),
            address: present(row.address),
            access_key_id: present(row.access_key_id),
            share_id: present(row.share_id),
            mount_id: (row.mount_id != 0).then(|| format!("{:016x}", row.mount_id)),
            mount_point: present(row.mount_point),
            rates: row.amounts.into(),
            unix_users: Vec::new(),
        };
        row.name = match by {
            Grouping::User => row.user.clone().unwrap_or_default(),
            Grouping::Client | Grouping::Mount => row.describe_client(),
            Grouping::Bucket => row.bucket.clone().unwrap_or_default(),
        };
        row
    }

    /// For example `192.0.2.7 mount lab1:/mnt/data`.
    fn describe_client(&self) -> String {
        let mount = self.mount_point.as_ref().or(self.mount_id.as_ref()).map(|mount| format!("mount {mount}"));
        let link = self.share_id.as_ref().map(|id| format!("link {id}"));
        let key = self.access_key_id.as_ref().map(|id| format!("key {id}"));
        Vec::from_iter(self.address.clone().into_iter().chain(mount.or(link).or(key))).join(" ")
    }
}

impl From<ActivityQuery> for wire::GetLoadRequest {
    fn from(query: ActivityQuery) -> Self {
        let by = match query.by {
            Grouping::User => wire::Grouping::User,
            Grouping::Client => wire::Grouping::Client,
            Grouping::Mount => wire::Grouping::Mount,
            Grouping::Bucket => wire::Grouping::Bucket,
        };
        let sort = match query.sort {
            Measure::Bytes => wire::Measure::Bytes,
            Measure::Requests => wire::Measure::Requests,
            Measure::Read => wire::Measure::Read,
            Measure::Written => wire::Measure::Written,
        };
        Self { by: by.into(), sort: sort.into(), limit: query.limit }
    }
}

impl Monitoring<'_> {
    /// Returns the busiest users, clients, mounts or buckets of the last seconds. An administrator gets all load,
    /// another user their own, and an access key its own. It needs no quorum, and takes 2 s if a server is down.
    ///
    /// # Errors
    /// `Denied` without a valid token, and for a share link. `E_FEATURE_LEVEL` from a supernode of release 0.4.0.
    pub async fn activity(self, query: ActivityQuery) -> Result<Activity, Error> {
        let spec = CallSpec::member("get the load", self.0.0.supernodes()).within(ANSWER_WAIT_MAX);
        let reply = self.0.0.ask(spec, wire::GetLoadRequest::from(query)).await?;
        let mut rows = Vec::from_iter(reply.rows.into_iter().map(|row| ActivityRow::from_wire(row, query.by)));
        for unix_user in reply.unix_users {
            let row =
                rows.get_mut(unix_user.row as usize).ok_or_else(|| Error::protocol("a Unix user without a row"))?;
            row.unix_users.push(UnixUserActivity::from_wire(unix_user));
        }
        Ok(Activity {
            by: query.by,
            sort: query.sort,
            window: WINDOW,
            only_own: reply.is_own,
            total: reply.total.into(),
            rows,
            others: reply.others.into(),
            unattributed: reply.unattributed.into(),
            uncounted_servers: reply.uncounted_servers,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_is_named_by_its_address_and_its_mount_link_or_key() {
        let name = |row| ActivityRow::from_wire(row, Grouping::Client).name;
        let plain = wire::LoadRow { address: "192.0.2.7".to_owned(), ..Default::default() };
        let key = wire::LoadRow { access_key_id: "K".to_owned(), ..plain.clone() };
        let unmounted = wire::LoadRow { mount_id: 10, ..key.clone() };
        let mount = wire::LoadRow { mount_point: "lab1:/mnt".to_owned(), ..unmounted.clone() };
        assert_eq!(name(plain), "192.0.2.7");
        assert_eq!(name(key), "192.0.2.7 key K");
        assert_eq!(name(unmounted), "192.0.2.7 mount 000000000000000a");
        assert_eq!(name(mount), "192.0.2.7 mount lab1:/mnt");
        assert_eq!(name(wire::LoadRow { share_id: "L".to_owned(), ..Default::default() }), "link L");
    }
}

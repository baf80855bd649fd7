//! The gateways that have registered with the supernodes.

use std::time::Duration;

use proto::gateway::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Connection;
use crate::json;

/// A gateway, as of its last heartbeat. The load figures are 0 for users who are not administrators.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = Gateway)]
#[non_exhaustive]
pub struct GatewayStatus {
    /// The name from its configuration.
    pub name: String,
    /// Where users reach it, without a trailing slash.
    pub url: String,
    /// Its S3 endpoint, without a trailing slash; null if it does not serve S3.
    pub s3_url: Option<String>,
    /// The region that its buckets report; `None` if it has not named one.
    #[serde(skip)]
    pub s3_region: Option<String>,
    /// `live`, or `silent` after 5 s without a heartbeat, which makes `health` `degraded`.
    #[schema(value_type = String)]
    pub state: GatewayState,
    /// The time since its last heartbeat. After 10 minutes, the gateway is removed.
    #[serde(rename = "heartbeat_age_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub heartbeat_age: Duration,
    /// CPU use, from 0 to 1000.
    pub cpu_permille: u32,
    /// Memory use, from 0 to 1000.
    pub memory_permille: u32,
    /// HTTP requests in progress.
    pub requests_active: u64,
    /// Bytes received from HTTP clients since it started.
    pub received_bytes: u64,
    /// Bytes sent to HTTP clients since it started.
    pub sent_bytes: u64,
}

/// Whether a gateway sends heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GatewayState {
    /// It sent a heartbeat in the last 5 seconds, and may be chosen for new share links.
    Live,
    /// Its heartbeats have stopped. The supernodes forget it after 10 minutes.
    Silent,
}

impl From<wire::GatewayStatus> for GatewayStatus {
    fn from(wire: wire::GatewayStatus) -> Self {
        let load = wire.load.unwrap_or_default();
        Self {
            name: wire.name,
            url: wire.url,
            s3_url: wire.s3_url,
            s3_region: wire.s3_region,
            state: if wire.live { GatewayState::Live } else { GatewayState::Silent },
            heartbeat_age: Duration::from_millis(wire.heartbeat_age_millis),
            cpu_permille: load.cpu_permille,
            memory_permille: load.memory_permille,
            requests_active: load.requests_active,
            received_bytes: load.received_bytes,
            sent_bytes: load.sent_bytes,
        }
    }
}

impl Connection<'_> {
    /// Returns the URL of a live gateway, without a trailing slash; `None` if there is none. After an election, waits
    /// about 5 seconds for a gateway to register.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn gateway_url(self) -> Result<Option<String>, Error> {
        Ok(self.0.ask_leader("find a gateway", wire::LocateRequest {}).await?.url)
    }
}

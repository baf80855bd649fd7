//! The state that all requests of a gateway share. None of it is durable.

use std::sync::Arc;

use client::gateway::GatewayLink;
use common::ids::{UploadId, UserId};
use common::line_log::LineLog;
use common::shutdown::Shutdown;
use common::time::Instant;
use ipnet::IpNet;
use parking_lot::{Mutex, RwLock};
use quick_cache::sync::Cache;
use server::seams::Seams;

use crate::anonymous_state::Anonymous;
use crate::config::Config;
use crate::connectivity::Connectivity;
use crate::memory::Budget;
use crate::metrics::Metrics;
use crate::stream_slots::StreamSlots;

pub(crate) type Gateway = Arc<Shared>;

pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) seams: Seams,
    /// Triggered when the listeners stop accepting connections, some time after `seams.shutdown`.
    pub(crate) closing: Shutdown,
    /// When the latest request arrived.
    pub(crate) last_request: Mutex<Option<Instant>>,
    /// The URL that users open, without a trailing slash.
    pub(crate) url: String,
    /// The S3 endpoint, if the gateway serves S3.
    pub(crate) s3_url: Option<String>,
    pub(crate) proxies: Vec<IpNet>,
    /// Replaced when the gateway's certificate or the CA changes.
    pub(crate) link: RwLock<GatewayLink>,
    pub(crate) connectivity: Connectivity,
    pub(crate) memory: Budget,
    pub(crate) thumbnails: crate::transfer::thumbnail::shared::Thumbnails,
    pub(crate) anonymous: Anonymous,
    pub(crate) change_streams: StreamSlots,
    pub(crate) metrics: Metrics,
    pub(crate) access_log: Option<LineLog>,
    /// Caches the token of each access key with its time of issue, keyed by a digest of the key's id and secret.
    pub(crate) key_tokens: Cache<blake3::Hash, (String, Instant)>,
    /// One lock per resumable upload. Each appending request holds a read lock, so that HEAD can wait for appends to
    /// finish. Correctness does not depend on these locks.
    pub(crate) appends: Cache<(UserId, UploadId), Arc<tokio::sync::RwLock<()>>>,
    pub(crate) s3_hints: crate::s3::Hints,
}

impl Shared {
    /// `None` if the gateway does not serve S3.
    pub(crate) fn s3_region(&self) -> Option<String> {
        self.s3_url.as_ref().map(|_| self.config.s3.region.clone())
    }
}

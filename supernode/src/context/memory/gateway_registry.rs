//! The last heartbeat of every gateway, in the memory of each supernode.
//!
//! A new leader keeps the gateways that it knows, because they announce their shutdown to every supernode.

use std::collections::BTreeMap;
use std::time::Duration;

use common::error::Kind;
use common::ids::Epoch;
use common::time::Instant;
use parking_lot::{Mutex, MutexGuard};
use proto::error::{ErrorCode, RpcError};
use proto::gateway::v1::{GatewayStatus, HeartbeatRequest};
use server::admission::busy;

const SILENT_AFTER: Duration = Duration::from_secs(5);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
const GATEWAYS_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 253;
const URL_BYTES_MAX: usize = 2048;
const REGION_BYTES_MAX: usize = 64;
const UNREACHABLE_MAX: usize = 64;
/// A host name with a port.
const ADDRESS_BYTES_MAX: usize = NAME_BYTES_MAX + 6;

#[derive(Default)]
pub(crate) struct GatewayRegistry(Mutex<State>);

#[derive(Default)]
struct State {
    epoch: Option<Epoch>,
    /// When the registry was first used in this epoch.
    since: Instant,
    heartbeats: BTreeMap<String, (Instant, HeartbeatRequest)>,
}

impl GatewayRegistry {
    /// `epoch` is `None` on a follower.
    /// Errors: `Invalid` for a bad name or URL. `Busy` if the registry is full of live gateways.
    pub(crate) fn record(
        &self,
        epoch: Option<Epoch>,
        now: Instant,
        mut heartbeat: HeartbeatRequest,
    ) -> Result<(), RpcError> {
        let heartbeats = &mut self.lock_for_epoch(epoch, now).heartbeats;
        if heartbeat.stopping {
            heartbeats.remove(&heartbeat.name);
            return Ok(());
        }
        validate(&heartbeat)?;
        if heartbeats.len() >= GATEWAYS_MAX && !heartbeats.contains_key(&heartbeat.name) {
            heartbeats.retain(|_, (at, _)| now.since(*at) < SILENT_AFTER);
            if heartbeats.len() >= GATEWAYS_MAX {
                return Err(busy("too many gateways are registered"));
            }
        }
        let addresses = heartbeat.unreachable.drain(..).filter(|address| address.len() <= ADDRESS_BYTES_MAX);
        heartbeat.unreachable = addresses.take(UNREACHABLE_MAX).collect();
        heartbeat.s3_region.take_if(|region| region.len() > REGION_BYTES_MAX);
        heartbeats.insert(heartbeat.name.clone(), (now, heartbeat));
        Ok(())
    }

    /// All gateways, in order of name.
    pub(crate) fn list(&self, epoch: Epoch, now: Instant) -> Vec<GatewayStatus> {
        let status = |(at, heartbeat): &(Instant, HeartbeatRequest)| GatewayStatus {
            name: heartbeat.name.clone(),
            url: heartbeat.url.trim_end_matches('/').to_owned(),
            s3_url: heartbeat.s3_url.as_ref().map(|url| url.trim_end_matches('/').to_owned()),
            s3_region: heartbeat.s3_region.clone(),
            live: now.since(*at) < SILENT_AFTER,
            heartbeat_age_millis: u64::try_from(now.since(*at).as_millis()).unwrap_or(u64::MAX),
            load: heartbeat.load,
        };
        self.lock_for_epoch(Some(epoch), now).heartbeats.values().map(status).collect()
    }

    /// The addresses that live gateways cannot connect to, by the gateway's name.
    pub(crate) fn unreachable(&self, now: Instant) -> BTreeMap<String, Vec<String>> {
        let state = self.0.lock();
        let live = state.heartbeats.values().filter(|(at, _)| now.since(*at) < SILENT_AFTER);
        let affected = live.filter(|(_, heartbeat)| !heartbeat.unreachable.is_empty());
        affected.map(|(_, heartbeat)| (heartbeat.name.clone(), heartbeat.unreachable.clone())).collect()
    }

    /// The URL of the first live gateway.
    /// Errors: `Busy` if no live gateway is known, but this leader is so new that gateways may not have registered with
    /// it yet.
    pub(crate) fn locate(&self, epoch: Epoch, now: Instant) -> Result<Option<String>, RpcError> {
        let url = self.list(epoch, now).into_iter().find(|gateway| gateway.live).map(|gateway| gateway.url);
        if url.is_none() && now.since(self.lock_for_epoch(Some(epoch), now).since) < SILENT_AFTER {
            return Err(busy("no gateway has registered with the new leader yet"));
        }
        Ok(url)
    }

    fn lock_for_epoch(&self, epoch: Option<Epoch>, now: Instant) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        if state.epoch < epoch {
            state.epoch = epoch;
            state.since = now;
        }
        state.heartbeats.retain(|_, (at, _)| now.since(*at) < FORGOTTEN_AFTER);
        state
    }
}

/// Validates the name and the URLs, because terminals print them and the console links to them.
fn validate(HeartbeatRequest { name, url, s3_url, .. }: &HeartbeatRequest) -> Result<(), RpcError> {
    let invalid = |message: String| Err(RpcError::new(Kind::Invalid, ErrorCode::Malformed, message));
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
        return invalid(format!("a gateway's name must have 1 to {NAME_BYTES_MAX} bytes and no control characters"));
    }
    let is_valid = |url: &String| {
        let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default();
        !rest.is_empty() && url.len() <= URL_BYTES_MAX && rest.bytes().all(|byte| byte.is_ascii_graphic())
    };
    if !is_valid(url) || !s3_url.iter().all(is_valid) {
        return invalid(format!("a gateway's URL must be an HTTP or HTTPS URL of at most {URL_BYTES_MAX} bytes"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: Epoch = Epoch::new(1);

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    fn heartbeat(name: &str) -> HeartbeatRequest {
        HeartbeatRequest { name: name.to_owned(), url: format!("https://{name}/"), ..HeartbeatRequest::default() }
    }

    #[test]
    fn gateway_without_heartbeats_becomes_silent_and_is_forgotten() {
        let registry = GatewayRegistry::default();
        registry.record(Some(EPOCH), at(0), heartbeat("a")).unwrap();
        registry.record(Some(EPOCH), at(3), heartbeat("b")).unwrap();
        for (second, url) in [(4, Some("https://a")), (5, Some("https://b")), (8, None)] {
            assert_eq!(registry.locate(EPOCH, at(second)).unwrap().as_deref(), url);
        }
        assert_eq!(registry.list(EPOCH, at(599)).len(), 2);
        let left = registry.list(EPOCH, at(600));
        assert_eq!((left.len(), left[0].live, left[0].heartbeat_age_millis), (1, false, 597_000));
    }

    #[test]
    fn new_leader_keeps_a_gateway_until_it_stops() {
        let registry = GatewayRegistry::default();
        registry.record(None, at(0), heartbeat("cut")).unwrap();
        registry.record(None, at(0), heartbeat("stopped")).unwrap();
        registry.record(Some(EPOCH), at(1), heartbeat("cut")).unwrap();
        registry.record(None, at(2), HeartbeatRequest { stopping: true, ..heartbeat("stopped") }).unwrap();
        let kept = registry.list(Epoch::new(2), at(10));
        assert_eq!((kept.len(), kept[0].name.as_str(), kept[0].live), (1, "cut", false));
    }

    #[test]
    fn new_leader_without_a_live_gateway_waits_for_heartbeats() {
        let registry = GatewayRegistry::default();
        registry.record(Some(EPOCH), at(0), heartbeat("a")).unwrap();
        assert_eq!(registry.locate(Epoch::new(2), at(11)).unwrap_err().kind, Kind::Busy);
        assert_eq!(registry.locate(Epoch::new(2), at(16)).unwrap(), None);
    }

    #[test]
    fn full_registry_evicts_only_silent_gateways() {
        let registry = GatewayRegistry::default();
        for number in 0..GATEWAYS_MAX {
            registry.record(Some(EPOCH), at(0), heartbeat(&number.to_string())).unwrap();
        }
        assert_eq!(registry.record(Some(EPOCH), at(4), heartbeat("new")).unwrap_err().kind, Kind::Busy);
        registry.record(Some(EPOCH), at(4), heartbeat("7")).unwrap();
        registry.record(Some(EPOCH), at(5), heartbeat("new")).unwrap();
        let names: Vec<_> = registry.list(EPOCH, at(5)).into_iter().map(|gateway| gateway.name).collect();
        assert_eq!(names, ["7", "new"]);
    }

    #[test]
    fn bad_name_or_url_is_refused() {
        let (registry, long) = (GatewayRegistry::default(), format!("http://{}", "a".repeat(URL_BYTES_MAX)));
        let names = ["", "a\nb", &long].map(|name| HeartbeatRequest { name: name.to_owned(), ..heartbeat("a") });
        let urls = ["", "http://", "javascript:0", "http://a b", &long];
        let web = urls.map(|url| HeartbeatRequest { url: url.to_owned(), ..heartbeat("a") });
        let s3 = urls.map(|url| HeartbeatRequest { s3_url: Some(url.to_owned()), ..heartbeat("a") });
        for bad in names.into_iter().chain(web).chain(s3) {
            assert_eq!(registry.record(Some(EPOCH), at(0), bad).unwrap_err().kind, Kind::Invalid);
        }
        assert!(registry.list(EPOCH, at(0)).is_empty());
    }
}

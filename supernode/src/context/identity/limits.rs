//! Limits the requests to the provider and the log lines that callers without a login can cause (P10).

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use common::error::Kind;
use common::time::Instant;
use proto::error::{ErrorCode, RpcError};

const WINDOW: Duration = Duration::from_secs(60);
/// A device flow takes 12 calls per minute, and a whole office may share one address.
const CALLS_PER_NETWORK_MAX: u32 = 300;
const CALLS_MAX: u32 = 3000;
const WARNINGS_MAX: u32 = 20;

/// The counts of the current window.
#[derive(Default)]
pub(super) struct Limits {
    begun: Instant,
    calls: u32,
    by_network: HashMap<IpAddr, u32>,
    warnings: u32,
}

impl Limits {
    /// Counts a call that will contact the provider.
    pub(super) fn admit_call(&mut self, network: IpAddr, now: Instant) -> Result<(), RpcError> {
        self.advance(now);
        if self.calls >= CALLS_MAX || self.by_network.get(&network) >= Some(&CALLS_PER_NETWORK_MAX) {
            let error = RpcError::new(Kind::Busy, ErrorCode::LoginDelayed, "too many attempts at single sign-on");
            return Err(error.hint("try again in a minute").retry_after((self.begun + WINDOW).since(now)));
        }
        self.calls += 1;
        *self.by_network.entry(network).or_default() += 1;
        Ok(())
    }

    pub(super) fn admit_warning(&mut self, now: Instant) -> bool {
        self.advance(now);
        self.warnings = self.warnings.saturating_add(1);
        self.warnings <= WARNINGS_MAX
    }

    fn advance(&mut self, now: Instant) {
        if now.since(self.begun) >= WINDOW {
            *self = Self { begun: now, ..Self::default() };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_is_limited_per_network_and_in_total() {
        let (mut limits, now) = (Limits::default(), Instant::default());
        let mut admitted =
            |host, now| (0..400).filter(|_| limits.admit_call([10, 0, 0, host].into(), now).is_ok()).count();
        assert_eq!(admitted(0, now), 300);
        assert_eq!((1..20).map(|host| admitted(host, now)).sum::<usize>(), 2700);
        assert_eq!(admitted(0, now + WINDOW), 300);
        assert_eq!((0..100).filter(|_| limits.admit_warning(now + WINDOW)).count(), 20);
    }
}

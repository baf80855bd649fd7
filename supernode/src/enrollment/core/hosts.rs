//! Decides which host names a machine's certificates get.

use core::net::IpAddr;
use std::collections::BTreeSet;

use common::tls::canonical_host;
use proto::error::ErrorCode;

use crate::core::refusal::Refusal;

const HOSTS_MAX: usize = 64;

/// The names that a machine asks for, in their canonical spelling.
pub(crate) struct Hosts {
    pub(crate) address: String,
    /// Includes the address, unless it is refused.
    pub(crate) accepted: BTreeSet<String>,
    pub(crate) refused: Vec<String>,
}

impl Hosts {
    /// A malformed name is left out, because it must not prevent a renewal.
    pub(crate) fn parse(address: &str, names: &[String]) -> Result<Self, Refusal> {
        if names.len() > HOSTS_MAX {
            return Err(Refusal::invalid(
                ErrorCode::Limit,
                format!("a machine may have at most {HOSTS_MAX} host names"),
            ));
        }
        let is_reachable =
            |host: &String| !host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified() || ip.is_multicast());
        let address = canonical(address).filter(is_reachable).ok_or_else(|| {
            Refusal::invalid(
                ErrorCode::Invalid,
                format!("'{address:.253}' is not the host name or IP address of a machine"),
            )
        })?;
        Ok(Self {
            accepted: names.iter().filter_map(|name| canonical(name)).chain([address.clone()]).collect(),
            refused: names.iter().filter(|name| canonical(name).is_none()).cloned().collect(),
            address,
        })
    }

    pub(crate) fn refuse(&mut self, host: String) {
        self.accepted.remove(&host);
        self.refused.push(host);
    }
}

pub(crate) fn canonical(host: &str) -> Option<String> {
    canonical_host(host.trim_start_matches('[').trim_end_matches(']')).ok()
}

/// The canonical host of `host:port`.
pub(crate) fn host_of(address: &str) -> Option<String> {
    canonical(address.rsplit_once(':')?.0)
}

pub(crate) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

//! Recognizes loopback, and the addresses of cloud metadata services.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use url::{Host, Url};

/// Whether the host of `url` is a literal link-local or cloud metadata address. The client checks only the addresses
/// to which it resolves a name.
pub fn has_metadata_address(url: &Url) -> bool {
    match url.host() {
        Some(Host::Ipv4(address)) => is_metadata_address(address.into()),
        Some(Host::Ipv6(address)) => is_metadata_address(address.into()),
        Some(Host::Domain(_)) | None => false,
    }
}

/// Whether cloud providers serve instance credentials at `address`. Most of them use a link-local address.
pub(crate) fn is_metadata_address(address: IpAddr) -> bool {
    const ALIBABA: Ipv4Addr = Ipv4Addr::new(100, 100, 100, 200);
    const AWS: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);
    match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local() || address == ALIBABA,
        IpAddr::V6(address) => address.is_unicast_link_local() || address == AWS,
    }
}

pub(crate) fn is_loopback(host: &Host) -> bool {
    match host {
        Host::Domain(name) => name == "localhost" || name.ends_with(".localhost"),
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_local_addresses_are_recognized_in_every_notation() {
        for (address, expected) in
            [("169.254.0.1", true), ("::ffff:169.254.0.1", true), ("fe80::1", true), ("::1", false)]
        {
            assert_eq!(is_metadata_address(address.parse().unwrap()), expected, "{address}");
        }
    }
}

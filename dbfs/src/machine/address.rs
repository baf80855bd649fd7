//! Finds the address at which others reach this machine, and checks ports.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;
use tokio_rustls::rustls::pki_types::ServerName;

use super::record::{Record, endpoint};

/// Addresses reserved for documentation, which only a default route covers. Nothing is sent to them.
const BEYOND_DEFAULT_ROUTE: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const LOOPBACK: &str = "127.0.0.1";

/// Parses a host name or an IP address, and returns its canonical form.
pub(super) fn parse_host(text: &str) -> Result<String, String> {
    let host = text.trim().trim_start_matches('[').trim_end_matches([']', '.']).to_ascii_lowercase();
    match host.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => Err("other machines cannot connect to a wildcard".to_owned()),
        Ok(address) => Ok(address.to_string()),
        Err(_) if ServerName::try_from(host.as_str()).is_ok() => Ok(host),
        Err(_) => Err("write a host name or an IP address, without a port".to_owned()),
    }
}

/// The current address of the machine. A detected address is kept for as long as the machine has it.
pub(super) fn current(record: &Record) -> String {
    let is_usable = |address: IpAddr| !address.is_loopback() && is_local(address);
    if record.is_address_fixed || record.address.parse().is_ok_and(is_usable) {
        return record.address.clone();
    }
    if !record.other_supernodes.is_empty() {
        // Without a route, the network is not up yet.
        let found = record.other_supernodes.iter().find_map(|peer| source_toward(peer));
        return found.map_or_else(|| record.address.clone(), |address| address.to_string());
    }
    let found = BEYOND_DEFAULT_ROUTE.into_iter().find_map(source_toward).or_else(of_any_network);
    found.map_or_else(|| LOOPBACK.to_owned(), |address| address.to_string())
}

pub(super) fn is_local(address: IpAddr) -> bool {
    !UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable)
}

fn source_toward(peer: &str) -> Option<IpAddr> {
    let announced = common::address::announced("", "0.0.0.0:1", &[peer.to_owned()]).ok()?;
    announced.parse::<SocketAddr>().ok().map(|address| address.ip()).filter(|address| !is_link_local(*address))
}

/// The address in the first IPv4 network that has a route. Unlike `/sys/class/net`, the routes always belong to the
/// network namespace of this process.
fn of_any_network() -> Option<IpAddr> {
    let routes = std::fs::read_to_string("/proc/self/net/route").ok()?;
    routes.lines().find_map(|route| {
        let destination = u32::from_str_radix(route.split_whitespace().nth(1)?, 16).ok()?;
        source_toward(&format!("{}:9", Ipv4Addr::from_bits(u32::from_be(destination) | 1)))
    })
}

const fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

/// `host:port` to bind: all interfaces, unless the user chose a loopback address.
pub(super) fn to_bind(record: &Record, port: u16) -> String {
    let own = record.endpoint(port);
    if record.is_address_fixed && common::address::is_loopback(&own) {
        return own;
    }
    endpoint(if record.address.contains(':') { "::" } else { "0.0.0.0" }, port)
}

/// `host:port` at which this machine reaches its own listener `bound`.
pub(super) fn to_connect(bound: &str) -> String {
    match bound.parse::<SocketAddr>() {
        Ok(bound) if bound.ip().is_unspecified() => {
            endpoint(if bound.is_ipv4() { LOOPBACK } else { "::1" }, bound.port())
        }
        _ => bound.to_owned(),
    }
}

/// Binds all `addresses` until the result is dropped.
pub(super) fn listen(addresses: &[String]) -> Result<Vec<TcpListener>, Failure> {
    let bind = |address: &String| {
        TcpListener::bind(address).map_err(|error| {
            Failure::of(ErrorCode::Address, format!("cannot listen on {address}: {error}"))
                .hint("stop the program that uses this port, or choose other ports with --first-port")
        })
    };
    addresses.iter().map(bind).collect()
}

/// Checks that the machine reaches itself at its address. The caller listens on the first port.
pub(super) async fn check_own(context: &Context, record: &Record) -> Result<(), Failure> {
    probe(context, &record.endpoint(record.ports.supernode(0))).await.map_err(|cause| {
        Failure::of(ErrorCode::Address, format!("this machine does not reach itself: {cause}"))
            .hint("pass one of its own addresses with --address")
    })
}

/// Opens and closes a connection to `address`. The error is a sentence with the cause.
pub(super) async fn probe(context: &Context, address: &str) -> Result<(), String> {
    let cause = match context.seams.clock.timeout(CONNECT_TIMEOUT, context.seams.network.connect(address)).await {
        Some(Ok(_)) => return Ok(()),
        Some(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
            "the port is closed (connection refused)".to_owned()
        }
        Some(Err(error)) => error.to_string(),
        None => "no answer; a firewall blocks the port, or the machine is down".to_owned(),
    };
    Err(format!("cannot connect to {address}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_normalized_or_refused() {
        for (text, host) in
            [("Host1.Example.", "host1.example"), ("[FD00:0::1]", "fd00::1"), ("10.0.0.1\r", "10.0.0.1")]
        {
            assert_eq!(parse_host(text).as_deref(), Ok(host));
        }
        for text in ["", "0.0.0.0", "::", "host1:7001", "https://host1", "a b", "*.example", "10.0.0.256"] {
            assert!(parse_host(text).is_err(), "{text}");
        }
    }

    mod fuzz {
        use dbfs_tests::fuzz::{Target, run};

        use super::*;

        #[test]
        fn mutated_hosts_are_refused_or_round_trip() {
            let read = |bytes: &[u8]| parse_host(std::str::from_utf8(bytes).ok()?).ok();
            let hosts = ["host1.example".to_owned(), "fd00::1".to_owned()];
            run(&[Target::new("host", hosts, |host: &String| host.clone().into_bytes(), read)]);
        }
    }
}

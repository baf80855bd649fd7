//! Finds the address at which others reach this machine, and checks ports.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::LazyLock;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;
use tokio_rustls::rustls::pki_types::ServerName;

use super::record::{Record, endpoint};

/// Addresses reserved for documentation, which only a default route covers. Nothing is sent to them.
const BEYOND_DEFAULT_ROUTE: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The beginnings of the names that container engines and hypervisors give to their bridges.
const GUEST_BRIDGES: [&str; 9] =
    ["docker", "podman", "cni", "flannel", "virbr", "lxcbr", "lxdbr", "incusbr", "vboxnet"];
const LOOPBACK: &str = "127.0.0.1";

/// Whether a socket on `::` works, and also accepts IPv4.
static HAS_DUAL_STACK: LazyLock<bool> = LazyLock::new(|| {
    let setting = std::fs::read_to_string("/proc/sys/net/ipv6/bindv6only").unwrap_or_default();
    setting.trim() == "0" && UdpSocket::bind("[::1]:0").is_ok()
});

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
    if record.is_address_fixed {
        return record.address.clone();
    }
    let is_usable = |address: &&String| address.parse().is_ok_and(|it| is_for_others(it) && is_local(it));
    if let Some(address) = [&record.former_address, &record.address].into_iter().find(is_usable) {
        return address.clone();
    }
    if !record.other_supernodes.is_empty() {
        // Without a route, the network is not up yet.
        let found = record.other_supernodes.iter().find_map(|peer| source_toward(peer));
        return found.map_or_else(|| record.address.clone(), |address| address.to_string());
    }
    let kept = record.address.parse().ok().filter(|address| is_local(*address));
    primary().or(kept).map_or_else(|| LOOPBACK.to_owned(), |address| address.to_string())
}

/// The machine's address on its default route, or else in any network. Resolves no name.
pub fn primary() -> Option<IpAddr> {
    BEYOND_DEFAULT_ROUTE.into_iter().find_map(source_toward).or_else(of_any_network)
}

/// Changes the machine's address, and remembers the one that its clients know.
pub(super) fn move_to(record: &mut Record, address: &str) {
    if record.address == address {
        return;
    }
    let earlier = std::mem::replace(&mut record.address, address.to_owned());
    if record.former_address == address {
        record.former_address.clear();
    } else if record.former_address.is_empty() && earlier.parse().is_ok_and(is_for_others) {
        record.former_address = earlier;
    }
}

/// Whether other machines can have a route to this address of the machine.
fn is_for_others(address: IpAddr) -> bool {
    let IpAddr::V4(address) = address else { return !address.is_loopback() };
    let is_in = |route: &Route| route.mask != 0 && address.to_bits() & route.mask == route.destination;
    !address.is_loopback() && !read_routes().iter().any(|route| is_guest_bridge(&route.interface) && is_in(route))
}

/// Whether `interface` leads only to the containers or virtual machines of this machine.
fn is_guest_bridge(interface: &str) -> bool {
    let is_network_id = |id: &str| id.len() == 12 && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    GUEST_BRIDGES.iter().any(|prefix| interface.starts_with(prefix))
        || interface.strip_prefix("br-").is_some_and(is_network_id)
}

pub(super) fn is_local(address: IpAddr) -> bool {
    !UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable)
}

fn source_toward(peer: &str) -> Option<IpAddr> {
    let announced = common::address::announced("", "0.0.0.0:1", &[peer.to_owned()]).ok()?;
    announced.parse::<SocketAddr>().ok().map(|address| address.ip()).filter(|address| !is_link_local(*address))
}

struct Route {
    interface: String,
    destination: u32,
    mask: u32,
}

/// The IPv4 routes. Unlike `/sys/class/net`, they always belong to the network namespace of this process.
fn read_routes() -> Vec<Route> {
    let parse = |line: &str| {
        let fields = Vec::from_iter(line.split_whitespace());
        let number = |index: usize| u32::from_str_radix(fields.get(index)?, 16).ok().map(u32::from_be);
        Some(Route { interface: (*fields.first()?).to_owned(), destination: number(1)?, mask: number(7)? })
    };
    std::fs::read_to_string("/proc/self/net/route").unwrap_or_default().lines().filter_map(parse).collect()
}

/// The address in the first IPv4 network that leads to other machines.
fn of_any_network() -> Option<IpAddr> {
    let mut routes = read_routes().into_iter().filter(|route| !is_guest_bridge(&route.interface));
    routes.find_map(|route| source_toward(&format!("{}:9", Ipv4Addr::from_bits(route.destination | 1))))
}

const fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

/// `host:port` to bind: all interfaces and address families, unless the user chose a loopback address.
pub(super) fn to_bind(record: &Record, port: u16) -> String {
    let own = record.endpoint(port);
    if record.is_address_fixed && common::address::is_loopback(&own) {
        return own;
    }
    endpoint(if record.address.contains(':') || *HAS_DUAL_STACK { "::" } else { "0.0.0.0" }, port)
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

    #[test]
    fn bridge_of_a_lan_is_no_guest_bridge() {
        assert!(["docker0", "br-0123456789ab", "virbr0"].into_iter().all(is_guest_bridge));
        assert!(!["br0", "br-lan", "vmbr0", "eth0"].into_iter().any(is_guest_bridge));
    }

    #[test]
    fn machine_remembers_its_first_address_until_it_returns() {
        let mut record = Record::new();
        let mut former_after = |address| {
            move_to(&mut record, address);
            record.former_address.clone()
        };
        assert_eq!(["127.0.0.1", "192.0.2.1"].map(&mut former_after), ["", ""]);
        assert_eq!(["127.0.0.1", "192.0.2.2"].map(&mut former_after), ["192.0.2.1", "192.0.2.1"]);
        assert_eq!(former_after("192.0.2.1"), "");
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

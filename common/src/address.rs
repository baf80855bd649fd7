//! Parses `host:port` addresses where they enter the system, so that a typo fails at once with a clear message and
//! not later with a time-out. Also derives the address that a process announces to others.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

/// A string is not a valid `host:port` address.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("'{text}' {reason}")]
pub struct Error {
    /// The text as given.
    pub text: String,
    /// The problem, worded so that it follows `text` in the error message.
    pub reason: String,
    /// A suggested replacement; empty if none can be guessed.
    pub instead: String,
}

impl Error {
    /// The full message: what is wrong, and what to write instead.
    pub fn advice(&self) -> String {
        if self.instead.is_empty() {
            format!("{self}; write host:port")
        } else {
            format!("{self}; write {}", self.instead)
        }
    }
}

fn refuse<T>(text: &str, reason: &str, instead: String) -> Result<T, Error> {
    Err(Error { text: text.to_owned(), reason: reason.to_owned(), instead })
}

/// Splits `text` into host and port. The host is a name, an IPv4 address, or an IPv6 address in brackets; the
/// returned host keeps its brackets.
///
/// # Errors
/// `text` is not `host:port`. The error suggests a correction where one can be guessed.
pub fn parse(text: &str) -> Result<(&str, u16), Error> {
    if let Some((_, rest)) = text.split_once("://") {
        let instead = rest.split('/').next().unwrap_or_default().to_owned();
        return refuse(text, "is a URL; expected host:port", instead);
    }
    if text.contains(|c: char| c.is_whitespace() || matches!(c, '/' | '@' | ',')) {
        return refuse(text, "is not host:port", String::new());
    }
    if let Some(rest) = text.strip_prefix('[') {
        let Some((host, after)) = rest.split_once(']') else {
            return refuse(text, "has no closing bracket", String::new());
        };
        if host.parse::<Ipv6Addr>().is_err() {
            return refuse(text, "has no IPv6 address between its brackets", String::new());
        }
        let Some(port) = after.strip_prefix(':').and_then(port) else {
            return refuse(text, "has no port", format!("[{host}]:PORT"));
        };
        let bracketed = text.get(..host.len() + 2).unwrap_or(text);
        return Ok((bracketed, port));
    }
    match text.rsplit_once(':') {
        None if text.is_empty() => refuse(text, "is not an address", String::new()),
        None => refuse(text, "has no port", format!("{text}:PORT")),
        Some((host, after)) if host.contains(':') => {
            let reason = "is an IPv6 address without brackets, so the port is ambiguous";
            let is_host = host.parse::<Ipv6Addr>().is_ok() && port(after).is_some();
            let instead = if is_host { format!("[{host}]:{after}") } else { format!("[{text}]:PORT") };
            refuse(text, reason, instead)
        }
        Some(("", _)) => refuse(text, "has no host", String::new()),
        Some((host, after)) => match port(after) {
            Some(port) => Ok((host, port)),
            None => refuse(text, "has no port from 0 to 65535 after its colon", format!("{host}:PORT")),
        },
    }
}

/// Checks that every entry of `all` is `host:port` and that there are no duplicates.
///
/// # Errors
/// The first invalid or duplicate entry.
pub fn check_distinct(all: &[String]) -> Result<(), Error> {
    for (at, text) in all.iter().enumerate() {
        parse(text)?;
        if all.iter().take(at).any(|other| other == text) {
            return refuse(text, "is listed twice", "each address once".to_owned());
        }
    }
    Ok(())
}

fn port(text: &str) -> Option<u16> {
    // `parse` alone would accept `+1`.
    Some(text).filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()))?.parse().ok()
}

/// Checks that other machines can connect to this address.
///
/// # Errors
/// The address is not `host:port`, its port is 0, or its host is the unspecified address (`0.0.0.0`, `::`).
pub fn check_reachable(text: &str) -> Result<(), Error> {
    let (host, port) = parse(text)?;
    if port == 0 {
        return refuse(text, "has port 0, which is not a reachable port", format!("{host}:PORT"));
    }
    if is_unspecified(host) {
        let reason = "is a wildcard address, which other machines cannot connect to";
        return refuse(text, reason, format!("HOST:{port}"));
    }
    Ok(())
}

/// Whether `text` is a `host:port` address with a loopback host. False if `text` is not a valid address.
pub fn is_loopback(text: &str) -> bool {
    let host = parse(text).map_or("", |(host, _)| host);
    host == "localhost" || without_brackets(host).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn without_brackets(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

fn is_unspecified(host: &str) -> bool {
    let plain = without_brackets(host);
    match plain.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_unspecified(),
        // The resolver reads `0` as 0.0.0.0.
        Err(_) => plain.bytes().all(|byte| matches!(byte, b'0' | b'.')),
    }
}

/// The address that a process announces to others: `advertise` if it is set, otherwise its listen address `bound`. If
/// `bound` is the unspecified address, returns the local address from which the process reaches its `seeds`.
///
/// # Errors
/// The address is not usable, no seed has a route, or the seeds are reached from different local addresses.
pub fn announced(advertise: &str, bound: &str, seeds: &[String]) -> Result<String, Error> {
    if !advertise.is_empty() {
        return check_reachable(advertise).map(|()| advertise.to_owned());
    }
    let (host, port) = parse(bound)?;
    if !is_unspecified(host) {
        return Ok(bound.to_owned());
    }
    let mut own: Vec<IpAddr> = seeds.iter().filter_map(|seed| local_address_toward(seed)).collect();
    own.sort_unstable();
    own.dedup();
    match own.as_slice() {
        [only] => Ok(SocketAddr::new(*only, port).to_string()),
        [] => refuse(
            bound,
            "is a wildcard address, and the local address is unknown because there is no route to a seed: set `advertise`",
            format!("HOST:{port}"),
        ),
        _ => refuse(
            bound,
            "is a wildcard address, and the seeds are reached from different local addresses: set `advertise`",
            format!("HOST:{port}"),
        ),
    }
}

/// The local address on the route to `seed`. Sends nothing: connecting a datagram socket only looks up the route.
fn local_address_toward(seed: &str) -> Option<IpAddr> {
    let socket = |any: &str| UdpSocket::bind((any, 0)).ok();
    for any in ["0.0.0.0", "::"] {
        let source = socket(any).and_then(|socket| {
            socket.connect(seed).ok()?;
            Some(socket.local_addr().ok()?.ip())
        });
        if source.is_some_and(|source| !source.is_unspecified()) {
            return source;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_address_is_refused_with_a_suggestion() {
        for (text, read) in
            [("host:7001", ("host", 7001)), ("127.0.0.1:0", ("127.0.0.1", 0)), ("[::1]:9", ("[::1]", 9))]
        {
            assert_eq!(parse(text), Ok(read), "{text}");
        }
        for (text, instead) in [
            ("host", "host:PORT"),
            ("host:", "host:PORT"),
            ("host:port", "host:PORT"),
            ("host:70000", "host:PORT"),
            ("host:+1", "host:PORT"),
            ("https://host:7001/x", "host:7001"),
            ("::1:47061", "[::1]:47061"),
            ("::1", "[::1]:PORT"),
            ("fe80::abcd", "[fe80::abcd]:PORT"),
            ("2001:db8::5:1", "[2001:db8::5]:1"),
            ("[::1]", "[::1]:PORT"),
            ("[::1", ""),
            ("[host]:1", ""),
            (":1", ""),
            ("", ""),
            ("me@host:1", ""),
            ("a b:1", ""),
        ] {
            let error = parse(text).unwrap_err();
            assert_eq!(error.instead, instead, "{text}: {error}");
        }
    }

    #[test]
    fn loopback_addresses_are_recognized() {
        for (address, expected) in
            [("127.0.0.1:1", true), ("[::1]:1", true), ("localhost:1", true), ("10.0.0.1:1", false)]
        {
            assert_eq!(is_loopback(address), expected, "{address}");
        }
    }

    #[test]
    fn unreachable_address_is_not_announced() {
        for text in ["0.0.0.0:1", "[::]:1", "0:1", "0.0:1", "[::ffff:0.0.0.0]:1", "host:0", "host"] {
            assert!(check_reachable(text).is_err(), "{text}");
            assert!(announced(text, "127.0.0.1:1", &[]).is_err(), "{text}");
        }
        let seeds = |texts: &[&str]| -> Vec<String> { texts.iter().map(|text| (*text).to_owned()).collect() };
        assert_eq!(announced("", "10.0.0.1:7", &[]).unwrap(), "10.0.0.1:7");
        assert_eq!(announced("host:9", "0.0.0.0:7", &[]).unwrap(), "host:9");
        let loopback = seeds(&["127.0.0.1:5", "127.0.0.1:6"]);
        assert_eq!(announced("", "0.0.0.0:7", &loopback).unwrap(), "127.0.0.1:7");
        assert_eq!(announced("", "[::]:7", &loopback).unwrap(), "127.0.0.1:7");
        assert!(announced("", "0.0.0.0:7", &[]).is_err());
        assert!(announced("", "0.0.0.0:7", &seeds(&["no.such.host.invalid:1"])).is_err());
    }
}

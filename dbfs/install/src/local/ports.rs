//! Free loopback ports for a new installation.
//!
//! An installation keeps its ports, so they are chosen outside the kernel's ephemeral range. Otherwise an outgoing
//! connection could occupy one of them at a later start.

use std::net::TcpListener;

use cli::output::failure::Failure;
use common::net::non_ephemeral_ports;
use common::random::Random;
use proto::error::ErrorCode;

/// Returns `count` free ports, or fewer if there are not enough. The search starts at a random port in the upper half
/// of [`non_ephemeral_ports`]. The lower half is left to users who choose ports themselves.
///
/// Keeps all ports bound during the search, so that none is returned twice.
pub(crate) fn find_free(count: u32, random: &Random) -> Vec<u16> {
    let ports: Vec<u16> = non_ephemeral_ports().collect();
    let (_, upper) = ports.split_at(ports.len() / 2);
    let (later, sooner) = upper.split_at(random.below(upper.len() as u64) as usize);
    let held: Vec<(u16, TcpListener)> = sooner
        .iter()
        .chain(later)
        .filter_map(|port| try_bind(*port).map(|listener| (*port, listener)))
        .take(count as usize)
        .collect();
    held.into_iter().map(|(port, _)| port).collect()
}

/// Returns `count` consecutive ports starting at `first`. Fails if one is in use or exceeds 65535.
pub(crate) fn consecutive(first: u16, count: u32) -> Result<Vec<u16>, Failure> {
    let ports: Vec<u16> = (first..=u16::MAX).take(count as usize).collect();
    if ports.len() < count as usize {
        let message = format!("{count} ports are needed, but only {} follow {first}", ports.len());
        return Err(Failure::usage(message).hint("use a lower --first-port"));
    }
    if let Some(taken) = ports.iter().find(|port| try_bind(**port).is_none()) {
        let message = format!("port {taken} is in use; {count} ports starting at {first} are needed");
        return Err(
            Failure::of(ErrorCode::Address, message).hint("use another --first-port, or omit it to use free ports")
        );
    }
    Ok(ports)
}

pub(super) fn exhausted() -> Failure {
    Failure::of(ErrorCode::Address, "there are not enough free ports on loopback")
}

fn try_bind(port: u16) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", port)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cli::output::failure::Exit;

    #[test]
    fn ports_are_free_and_different() {
        let mut ports = find_free(40, &Random::seeded(1));
        assert_eq!(ports.len(), 40);
        assert!(ports.iter().all(|port| non_ephemeral_ports().contains(port)));
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 40);
    }

    #[test]
    fn explicit_port_range_is_used_exactly_or_refused() {
        let port = dbfs_tests::own_ports(3) + 2;
        let _taken = try_bind(port).unwrap();
        let refused = consecutive(port - 2, 3).unwrap_err();
        assert!(refused.message.contains(&port.to_string()), "{}", refused.message);
        assert_eq!(consecutive(65_534, 3).unwrap_err().exit, Exit::Usage);
        let ports = find_free(2, &Random::seeded(2));
        assert_eq!(consecutive(ports[0], 1).unwrap(), [ports[0]]);
    }
}

//! Checks that a joining machine fits the running installation.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::machines::v1::{JoinMachineRequest, Membership, Peer};
use proto::names::v1::ServerKind;

use super::hosts::{host_of, is_loopback};
use crate::core::refusal::Refusal;

const NAME_BYTES_MAX: usize = 63;
const PORTS_MAX: usize = 300;

pub(crate) fn check_form(request: &JoinMachineRequest) -> Result<(), Refusal> {
    let name = &request.name;
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || ".-_".contains(it);
    if name.len() > NAME_BYTES_MAX
        || !name.starts_with(|it: char| it.is_ascii_alphanumeric())
        || !name.chars().all(is_allowed)
    {
        let hint =
            format!("use up to {NAME_BYTES_MAX} letters, digits, '.', '-' and '_', beginning with a letter or digit");
        return Err(
            Refusal::invalid(ErrorCode::Invalid, format!("'{name:.100}' cannot be a machine's name")).hint(hint)
        );
    }
    if request.ports.len() > PORTS_MAX || request.ports.iter().any(|port| !(1..=65_535).contains(port)) {
        return Err(Refusal::invalid(
            ErrorCode::Limit,
            format!("name at most {PORTS_MAX} ports, each from 1 to 65535"),
        ));
    }
    Ok(())
}

/// `wanted`, then `wanted-2`, `wanted-3` and so on, shortened to fit the limit.
pub(crate) fn numbered_name(wanted: &str, number: u64) -> String {
    let suffix = if number == 1 { String::new() } else { format!("-{number}") };
    let kept = NAME_BYTES_MAX - suffix.len();
    format!("{wanted:.kept$}{suffix}")
}

/// `others` are the members of all groups that run on other machines.
pub(crate) fn check_address(address: &str, ports: &[u32], others: &[&Peer]) -> Result<(), Refusal> {
    let refuse = |message: String, hint| Err(Refusal::new(Kind::Conflict, ErrorCode::Address, message).hint(hint));
    let is_claimed = |used: &&String| {
        let port = used.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        host_of(used).as_deref() == Some(address) && port.is_some_and(|port| ports.contains(&port))
    };
    for peer in others.iter().filter(|peer| peer.live) {
        if is_loopback(address) && host_of(&peer.control).is_some_and(|host| !is_loopback(&host)) {
            let message = format!("{address} is a loopback address, which the server at {} cannot reach", peer.control);
            return refuse(message, "name this machine's address on the network with --address");
        }
        if let Some(used) = [&peer.control, &peer.data].into_iter().find(is_claimed) {
            let message = format!("{used} is already the address of {}", peer.name);
            return refuse(message, "choose another --address or --first-port");
        }
    }
    Ok(())
}

/// Checks that each group has room for the machine's members.
pub(crate) fn check_room(membership: &Membership, disks: u32, members_max: usize) -> Result<(), Refusal> {
    let nodes = format!("nodes in cluster {}", membership.cluster);
    for (role, added, what, hint) in [
        (ServerKind::Supernode, 1, "supernodes", "invite it with --roles chunkserver,gateway"),
        (
            ServerKind::Node,
            disks.max(1),
            nodes.as_str(),
            "each disk is a node: decommission lost nodes, or join another cluster",
        ),
    ] {
        let present =
            membership.peers.iter().filter(|peer| peer.role() == role && peer.host != membership.name).count();
        if membership.roles.contains(&role.into()) && present.saturating_add(added as usize) > members_max {
            let message = format!("there are {present} {what}; {added} more would exceed the limit of {members_max}");
            return Err(Refusal::invalid(ErrorCode::Limit, message).hint(hint));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_must_be_free_and_reachable_for_live_members() {
        let live =
            Peer { control: "[fd00::1]:7101".into(), data: "[fd00::1]:7102".into(), live: true, ..Peer::default() };
        let problem = |address, port, peer: &Peer| check_address(address, &[port], &[peer]).err();
        assert!(problem("fd00::1", 7102, &live).unwrap().message().contains("already"));
        assert!(problem("127.0.0.1", 7105, &live).unwrap().message().contains("loopback"));
        assert!(problem("fd00::1", 7105, &live).is_none());
        assert!(problem("fd00::2", 7101, &live).is_none());
        assert!(problem("fd00::1", 7101, &Peer { live: false, ..live }).is_none());
    }

    #[test]
    fn own_nodes_of_a_returning_machine_count_once() {
        let node = |host: &str| Peer { role: ServerKind::Node.into(), host: host.into(), ..Peer::default() };
        let membership = Membership {
            name: "own".into(),
            roles: vec![ServerKind::Node.into()],
            peers: vec![node("own"), node("other")],
            ..Membership::default()
        };
        assert_eq!([2, 3].map(|disks| check_room(&membership, disks, 3).is_ok()), [true, false]);
    }

    #[test]
    fn numbered_name_stays_within_the_limit() {
        assert_eq!(numbered_name(&"a".repeat(63), 12), "a".repeat(60) + "-12");
    }
}

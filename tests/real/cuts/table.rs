//! The table of cuts. Host N runs `supernode-N` and `alpha-N`; the clients and the gateway share a fourth host.

use dbfs_tests::{Filter, Installation};

pub(super) const CLIENTS: usize = 0;
pub(super) const SERVERS: [usize; 3] = [1, 2, 3];

/// The packets that a cut drops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Packets {
    All,
    /// Packets to the ports of the servers. Connections in the other direction keep working.
    ToPorts,
    ToDataPort,
    /// Established connections keep working, as with a stateful firewall.
    NewConnections,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Direction {
    Inbound,
    Outbound,
    Both,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Cut {
    /// Cuts a host off from all others.
    Host(usize, Direction, Packets),
    /// Cuts a host off from the other servers. Clients still reach it.
    Island(usize, Direction),
    /// Cuts the direction from the first host to the second.
    Link(usize, usize, Packets),
}

/// Every cut of `host`, and of the links that start there or lead to the clients.
pub(super) fn cuts_of(host: usize) -> Vec<Cut> {
    let mut cuts = vec![
        Cut::Host(host, Direction::Inbound, Packets::ToPorts),
        Cut::Host(host, Direction::Outbound, Packets::ToPorts),
        Cut::Host(host, Direction::Inbound, Packets::ToDataPort),
        Cut::Host(host, Direction::Inbound, Packets::NewConnections),
        Cut::Link(host, CLIENTS, Packets::All),
        Cut::Link(CLIENTS, host, Packets::All),
        Cut::Link(CLIENTS, host, Packets::ToDataPort),
    ];
    for direction in [Direction::Inbound, Direction::Outbound, Direction::Both] {
        cuts.extend([Cut::Host(host, direction, Packets::All), Cut::Island(host, direction)]);
    }
    for other in SERVERS.into_iter().filter(|other| *other != host) {
        cuts.extend([Packets::All, Packets::ToPorts, Packets::ToDataPort].map(|kind| Cut::Link(host, other, kind)));
    }
    cuts
}

/// The host of a server, a gateway or a client.
pub(super) fn host_of(name: &str) -> usize {
    let number = name.strip_prefix("supernode-").or_else(|| name.strip_prefix("alpha-"));
    number.map_or(CLIENTS, |number| number.parse().unwrap())
}

impl Cut {
    pub(super) fn packets(self) -> Packets {
        match self {
            Self::Host(_, _, packets) | Self::Link(_, _, packets) => packets,
            Self::Island(..) => Packets::All,
        }
    }

    fn drops(self, from: usize, to: usize) -> bool {
        match self {
            _ if from == to => false,
            Self::Island(..) if from == CLIENTS || to == CLIENTS => false,
            Self::Host(host, direction, _) | Self::Island(host, direction) => {
                (to == host && direction != Direction::Outbound) || (from == host && direction != Direction::Inbound)
            }
            Self::Link(first, second, _) => from == first && to == second,
        }
    }

    /// Whether host `from` cannot connect to the data port or the control port of host `to`.
    pub(super) fn breaks(self, from: usize, to: usize, is_data: bool) -> bool {
        match self.packets() {
            Packets::All => self.drops(from, to) || self.drops(to, from),
            Packets::ToPorts | Packets::NewConnections => self.drops(from, to),
            Packets::ToDataPort => is_data && self.drops(from, to),
        }
    }

    pub(super) fn filters(self, installation: &Installation) -> Vec<Filter> {
        let server = |name: &String| (host_of(name) != CLIENTS).then(|| name.clone());
        let to_port = |address: &String| address.split_once(':').map(|(_, port)| format!("--dport {port}"));
        let mut filters = Vec::new();
        for to in &installation.processes {
            let selections = match self.packets() {
                Packets::All => vec![Some(String::new())],
                Packets::ToPorts => vec![to_port(&to.control), to_port(&to.data)],
                Packets::ToDataPort => vec![to_port(&to.data)],
                Packets::NewConnections => vec![Some("--syn".to_owned())],
            };
            for from in installation.processes.iter().filter(|from| self.drops(host_of(&from.name), host_of(&to.name)))
            {
                let filter = |matches| Filter { from: server(&from.name), to: server(&to.name), matches };
                filters.extend(selections.iter().flatten().cloned().map(filter));
            }
        }
        filters
    }
}

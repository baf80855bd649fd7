//! Puts each server of an installation on its own host: a network namespace on a bridge. A simulated partition drops
//! packets silently, so TCP backs off and times out as it does between real machines. The test must call
//! [`isolate`](crate::isolate) first.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::Command;

use crate::installation::{Installation, Ran};
use crate::process::Role;
use crate::relay::{Effect, PIECE_BYTES, Rule};

/// The last byte of the IP and MAC address that the test and its clients use.
const CLIENTS: usize = 100;
/// The last byte of a MAC address that no host has.
const NOWHERE: usize = 255;

/// A firewall rule that drops packets from one server to another. `None` stands for the clients and gateways.
#[derive(Clone, Debug)]
pub struct Filter {
    pub from: Option<String>,
    pub to: Option<String>,
    /// Further arguments of `iptables` that select the packets.
    pub matches: String,
}

/// The hosts of one installation. They disappear when the isolated process exits.
pub struct Hosts {
    /// The last byte of each server's IP and MAC address, by server name. The namespace is named after the server.
    numbers: BTreeMap<String, usize>,
}

impl Hosts {
    /// The required programs; pass them to [`isolate`](crate::isolate).
    pub const PROGRAMS: &str = "ip tc nsenter iptables-restore";

    /// Restarts all servers of `installation` on hosts of their own. Afterwards, the test cannot read their metrics.
    /// Gateways stay on the host of the test.
    ///
    /// # Panics
    /// A namespace cannot be created, or a configuration cannot be changed.
    pub fn of(installation: &mut Installation) -> Self {
        installation.kill_all();
        let mut script = format!(
            "ip link add switch address {} up type bridge; ip address add 10.0.0.{CLIENTS}/24 dev switch\n",
            mac(CLIENTS)
        );
        let mut files: Vec<_> = installation.processes.iter().map(|process| process.config.clone()).collect();
        files.push(installation.scratch().join("config/dbfs/profiles.json"));
        let mut numbers = BTreeMap::new();
        let servers = installation.processes.iter_mut().filter(|process| process.role != Role::Gateway);
        for (number, process) in (1..).zip(servers) {
            let (name, mac) = (&process.name, mac(number));
            let _ = writeln!(
                script,
                "ip netns add {name}
                 ip link add {name} up master switch type veth peer name eth0 address {mac} netns {name}
                 ip -n {name} address add 10.0.0.{number}/24 dev eth0
                 ip -n {name} link set eth0 up
                 ip -n {name} link set lo up"
            );
            for address in [&mut process.control, &mut process.data].into_iter().filter(|address| !address.is_empty()) {
                let moved = address.replace("127.0.0.1", &format!("10.0.0.{number}"));
                for file in &files {
                    let text = std::fs::read_to_string(file).expect("the configuration can be read");
                    std::fs::write(file, text.replace(address.as_str(), &moved))
                        .expect("the configuration is writable");
                }
                *address = moved;
            }
            process.network_namespace = Some(format!("/run/netns/{name}"));
            numbers.insert(name.clone(), number);
        }
        run(&script);
        installation.start_missing();
        Self { numbers }
    }

    /// Cuts the test and its clients off from `servers`, and reconnects them to all others. Traffic between servers is
    /// not affected.
    ///
    /// # Panics
    /// The network cannot be changed.
    pub fn cut_clients_from(&self, servers: &[&str]) {
        for (name, number) in &self.numbers {
            let mac = mac(if servers.contains(&name.as_str()) { NOWHERE } else { *number });
            run(&format!("ip neighbour replace 10.0.0.{number} dev switch lladdr {mac} nud permanent"));
        }
    }

    /// Replaces the firewall rules of all hosts.
    ///
    /// # Panics
    /// A server is unknown, or the network cannot be changed.
    pub fn set_filters(&self, filters: &[Filter]) {
        let mut script = String::new();
        for host in self.numbers.keys().map(Some).chain([None]) {
            let enter = host.map_or_else(String::new, |name| format!("nsenter --net=/run/netns/{name}"));
            let _ = writeln!(script, "{enter} iptables-restore <<END\n*filter");
            for filter in filters.iter().filter(|filter| filter.to.as_ref() == host) {
                let source = filter.from.as_ref().map_or(CLIENTS, |name| *self.numbers.get(name).expect("a server"));
                let _ = writeln!(script, "-A INPUT -s 10.0.0.{source} -p tcp {} -j DROP", filter.matches);
            }
            script.push_str("COMMIT\nEND\n");
        }
        run(&script);
    }

    /// Replaces all rules. [`Effect::Slow`] limits a server's outgoing or incoming bandwidth.
    ///
    /// # Panics
    /// The network cannot be changed.
    pub fn set(&self, rules: &[Rule]) {
        let servers = self.numbers.iter().map(|(name, number)| (Some(name), *number));
        let all: Vec<(Option<&String>, usize)> = servers.chain([(None, CLIENTS)]).collect();
        let mut script = String::new();
        for (from, _) in &all {
            let (host, link) = from.map_or((String::new(), "switch"), |name| (format!("-n {name}"), "eth0"));
            let _ = writeln!(script, "ip {host} -batch - <<END");
            for (to, number) in all.iter().filter(|(to, _)| to != from) {
                let is_cut = rules.iter().any(|rule| rule.effect == Effect::Cut && rule.covers(*from, *to));
                let mac = mac(if is_cut { NOWHERE } else { *number });
                let _ = writeln!(script, "neighbour replace 10.0.0.{number} dev {link} lladdr {mac} nud permanent");
            }
            script.push_str("END\n");
        }
        for name in self.numbers.keys() {
            let queue = |end: fn(&Rule) -> &Option<String>| {
                let limit = rules.iter().find_map(|rule| match rule.effect {
                    Effect::Slow(delay) if end(rule).as_ref() == Some(name) => Some(delay),
                    _ => None,
                });
                limit.map_or("pfifo limit 10000".to_owned(), |delay| {
                    format!("tbf rate {:.0}bps burst 128k latency 50ms", PIECE_BYTES as f64 / delay.as_secs_f64())
                })
            };
            let _ = writeln!(script, "tc -n {name} qdisc replace dev eth0 root {}", queue(|rule| &rule.from));
            let _ = writeln!(script, "tc qdisc replace dev {name} root {}", queue(|rule| &rule.to));
        }
        run(&script);
    }
}

fn mac(number: usize) -> String {
    format!("02:00:00:00:00:{number:02x}")
}

fn run(script: &str) {
    Ran::from(Command::new("sh").args(["-ec", script]).output().expect("sh runs")).ok();
}

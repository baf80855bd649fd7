//! The administrator's actions: founding the group, and changing its members.

use std::sync::Arc;
use std::time::Duration;

use common::net::Network;
use common::random::Random;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::tls::{Identity, Role};
use consensus::{Machine, Member, MemberOrder, MemberRecord, Settings};
use supernode::NamesMachine;

use super::World;
use crate::commands;
use crate::disk::Disk;
use crate::host::{Host, HostId};
use crate::socket::{Interface, address_of};

const RETIRE: MemberOrder = MemberOrder::Retire { accept_loss: false, revoke: false };

impl World {
    /// Grows the group to `hosts` members, and starts the clients.
    pub fn start(&mut self, hosts: usize) {
        while self.hosts.len() < hosts {
            let id = self.add_host();
            self.run_until("a member to start", |world| world.hosts[&id].group().is_some());
        }
        self.wait_for_voters();
        let leader = self.leader();
        self.run_until("the latest feature level", |world| world.status(leader).level == NamesMachine.level());
        let reply = self.call(leader, async |group| group.propose(commands::create_user()).await);
        assert_eq!(reply.unwrap().refusal, None);
        self.clients.set_think_time(Some(Duration::from_secs(2)));
        self.run_for(Duration::from_secs(3) + self.environment.up_to(Duration::from_secs(2)));
    }

    /// Starts a new host, which joins in the background. The first host founds the group.
    pub fn add_host(&mut self) -> HostId {
        self.hosts_added += 1;
        let id = self.hosts_added;
        tracing::info!(id, "adding a host");
        let name = format!("h{id}");
        let identity = self.directory.join(format!("{name}-identity"));
        self.authority.issue(&Role::Supernode, &[], &identity).unwrap();
        let settings = Settings {
            directory: self.directory.join(&name),
            keys: None,
            label: "names".to_owned(),
            role: Role::Supernode,
            identity: Arc::new(Identity::load(&identity).unwrap()),
            record: MemberRecord { control: address_of(id), host: name.clone(), name, ..MemberRecord::default() },
            join: self.hosts.keys().copied().map(address_of).collect(),
            found: self.hosts.is_empty(),
            voters: self.voters,
            allows_single_voter: true,
            timings: self.timings,
            limits: self.limits,
            clock: Clock::real(),
            random: Random::seeded(self.environment.random.number()),
            network: Network::from_transport(Arc::new(Interface { host: id, network: Arc::clone(&self.network) })),
            shutdown: Shutdown::new(),
        };
        common::disk::create_directories(&settings.directory, 0o700).unwrap();
        let mut host = Host::new(settings, Disk { host: id, bug: self.bug, environment: self.environment.clone() });
        host.apply_faults();
        self.hosts.insert(id, host);
        id
    }

    /// The record of `host` on `leader`.
    pub fn member(&self, leader: HostId, host: HostId) -> Option<Member> {
        self.hosts[&leader].status()?.members.iter().find(|member| member.control == address_of(host)).cloned()
    }

    /// Gives `order` to the leader, if there is one. Does not wait for the outcome, which may be a refusal.
    pub fn order(&self, host: HostId, order: MemberOrder) {
        let Some(leader) = self.find_leader() else { return };
        let Some(member) = self.member(leader, host) else { return };
        let environment = self.environment.clone();
        tracing::info!(host, ?order, "giving an order");
        drop(self.submit(leader, async move |group| {
            let outcome = group.order_member(member.node_id, order, false).await;
            tracing::info!(host, ?order, ?outcome, "an order returned");
            if outcome.is_ok() && order == MemberOrder::Lead && host != leader {
                environment.count("leadership transfers");
            }
        }));
    }

    /// Adds a host, and starts to retire `old`. [`World::settle`] completes the replacement.
    pub fn replace(&mut self, old: HostId) {
        self.add_host();
        self.run_for(self.environment.up_to(Duration::from_secs(3)));
        self.hosts.get_mut(&old).unwrap().is_retiring = true;
        self.order(old, RETIRE);
    }

    pub(super) fn complete_retirements(&mut self) {
        while let Some((&id, _)) = self.hosts.iter().find(|(_, host)| host.is_retiring) {
            self.run_until("a member to be retired", |world| {
                world.order(id, RETIRE);
                world.find_leader().is_some_and(|leader| leader != id && world.member(leader, id).is_none())
            });
            self.hosts.remove(&id).unwrap().kill();
            self.environment.count("members replaced");
        }
    }

    pub(super) fn wait_for_voters(&mut self) {
        self.run_until("all members to know each other and a full set of voters", |world| {
            let is_complete = |members: &[Member]| {
                members.iter().filter(|member| member.active).count() == world.hosts.len()
                    && members.iter().filter(|member| member.voter).count() == world.voters
            };
            world.hosts.values().all(|host| host.status().is_some_and(|status| is_complete(&status.members)))
        });
    }
}

//! `dbfs node drain|undrain|decommission --host`: sends an order to all nodes and supernodes of one machine.
//!
//! Invariant: no order is sent until all of them have passed a dry run, and the machine as a whole can be spared. An
//! interrupted command continues when it is repeated.

use std::time::Duration;

use client::machines::ServerRole;
use client::names::{NodeOrder, NodeState, Report, VotePolicy};
use proto::error::ErrorCode;
use serde_json::json;

use super::host_checks;
use super::target::{NodeTarget, WAIT_PERIOD, all_nodes, wait_until_drained};
use crate::commands::preflight::require_admin;
use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::{Exit, Failure};

/// How long to wait until silent nodes are declared dead and their chunks are examined.
const SETTLE_WAIT_MAX: Duration = Duration::from_secs(120);
/// How long a group may take to move a vote between two orders.
const VOTE_WAIT_MAX: Duration = Duration::from_secs(20);

/// A machine and its servers.
pub(super) struct Host<'a> {
    context: &'a Context,
    connection: &'a Connection,
    name: String,
    report: Box<Report>,
    /// The nodes come first, because their orders travel through the supernodes.
    servers: Vec<NodeTarget>,
}

impl<'a> Host<'a> {
    /// Finds the machine `name`, once the installation knows enough about it to judge `order`.
    pub(super) async fn find(
        context: &'a Context,
        connection: &'a Connection,
        name: &str,
        order: NodeOrder,
    ) -> Result<Self, Failure> {
        require_admin(&connection.client).await?;
        let clock = &context.seams.clock;
        let began = clock.now();
        let mut said = String::new();
        loop {
            let report = Box::new(connection.client.monitoring().report().await?);
            let known = host_checks::resolve_name(&report, name);
            let Some(reason) = host_checks::find_uncertainty(&report, known.as_deref().unwrap_or(name), order) else {
                let name = known?;
                let mut servers = all_nodes(Report::clone(&report));
                servers.retain(|it| it.node.member.host == name && it.node.member.vote_policy != VotePolicy::Retired);
                return Ok(Self { context, connection, name, report, servers });
            };
            if clock.now().since(began) >= SETTLE_WAIT_MAX {
                let failure = Failure::new(Exit::Unavailable, ErrorCode::ClusterSilent, reason).at(name);
                return Err(failure.hint("nothing was changed; check `dbfs status`, and try again"));
            }
            if said != reason {
                context.console.message(&format!("waiting: {reason}"));
                said = reason;
            }
            clock.sleep(WAIT_PERIOD).await;
        }
    }

    pub(super) async fn drain(mut self, wait: bool, dry_run: bool) -> Result<(), Failure> {
        let buckets = self.connection.client.buckets().list().await?;
        let codes = Vec::from_iter(buckets.iter().filter_map(|bucket| bucket.erasure?.code()));
        host_checks::check_room(&self.report, &self.name, &codes)?;
        host_checks::check_quorums(&self.report, &self.name)?;
        // Repair replaces the copies of a dead node, so the cluster refuses to drain it.
        self.servers.retain(|server| server.cluster.is_none() || server.node.state != NodeState::Dead);
        self.validate(NodeOrder::Drain(None), "drains").await?;
        if dry_run {
            return self.context.console.print_planned(&self.name);
        }
        self.send(NodeOrder::Drain(None)).await?;
        if !wait {
            self.context.console.note("`dbfs status` shows when it may be switched off");
            return self.print_result("being drained");
        }
        for server in &self.servers {
            wait_until_drained(self.context, self.connection, server).await?;
        }
        self.print_result("drained: it may be switched off")
    }

    pub(super) async fn undrain(self, dry_run: bool) -> Result<(), Failure> {
        self.validate(NodeOrder::Undrain(None), "undrains").await?;
        if dry_run {
            return self.context.console.print_planned(&self.name);
        }
        self.send(NodeOrder::Undrain(None)).await?;
        self.print_result("in use again")
    }

    pub(super) async fn decommission(self, order: NodeOrder, dry_run: bool) -> Result<(), Failure> {
        let console = &self.context.console;
        host_checks::check_data_is_elsewhere(&self.report, &self.name)?;
        host_checks::check_quorums(&self.report, &self.name)?;
        self.validate(order, "retires").await?;
        console.message("No data is stored only on this machine.");
        if dry_run {
            return console.print_planned(&self.name);
        }
        self.context.confirm(format!("Retire machine {} permanently?", console.name(&self.name))).await?;
        // Another machine may have failed while the question was open.
        let current = Self::find(self.context, self.connection, &self.name, order).await?;
        host_checks::check_data_is_elsewhere(&current.report, &self.name)?;
        current.send(order).await?;
        if let Some(machine) = current.report.machines.iter().find(|machine| machine.name == self.name) {
            self.connection.client.machines().remove(&self.name).await?;
            if machine.roles.contains(&ServerRole::Supernode) {
                console.note("its disks may hold the CA's key: erase them, or replace the CA with `dbfs cert rotate`");
            }
        }
        current.print_result("retired")
    }

    async fn validate(&self, order: NodeOrder, verb: &str) -> Result<(), Failure> {
        for server in &self.servers {
            server.send_order(self.connection, order, true).await?;
        }
        let console = &self.context.console;
        let names = Vec::from_iter(self.servers.iter().map(|server| console.name(server.name())));
        if !names.is_empty() {
            console.message(&format!("This {verb} {}.", names.join(", ")));
        }
        Ok(())
    }

    async fn send(&self, order: NodeOrder) -> Result<(), Failure> {
        let clock = &self.context.seams.clock;
        for (done, server) in self.servers.iter().enumerate() {
            let began = clock.now();
            while let Err(failure) = server.send_order(self.connection, order, false).await {
                if failure.code != ErrorCode::NodeNeeded || clock.now().since(began) >= VOTE_WAIT_MAX {
                    let total = self.servers.len();
                    self.context.console.warn(&format!("stopped after {done} of {total} servers; repeat the command"));
                    return Err(failure);
                }
                clock.sleep(WAIT_PERIOD).await;
            }
        }
        Ok(())
    }

    fn print_result(&self, done: &str) -> Result<(), Failure> {
        let console = &self.context.console;
        let nodes = Vec::from_iter(self.servers.iter().map(NodeTarget::name));
        let json = json!({ "host": self.name, "nodes": nodes, "done": done });
        console.answer(&json, || format!("machine {} is {done}", console.name_out(&self.name)))
    }
}

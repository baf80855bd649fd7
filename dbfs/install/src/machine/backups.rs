//! Keeps a recent backup on every machine with a supernode. The leader writes its scheduled backups only to its own
//! data directory, so without these, the loss of that machine would also take the backups.

use std::collections::BTreeMap;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use client::machines::ServerRole;
use client::names::{NodeState, Report};
use common::task;
use common::time::Instant;
use proto::backup::v1::{ListBackupsReply, ListBackupsRequest};
use raft_server::backup::stored::{self, Author, Backup};
use raft_server::backup::writer::Writer;
use role::backup_failure::{to_failure, write_failure};
use tokio::task::JoinHandle;

use super::settings::Settings;
use super::setup::Machine;

const CHECK_PERIOD: Duration = Duration::from_secs(30);
/// The longest pause after a failure. Each attempt may copy gigabytes.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Backups {
    attempt: Option<JoinHandle<Result<(), Failure>>>,
    next_attempt: Instant,
    failures: u32,
    /// The roles of the machines in the latest status, by name.
    machines: BTreeMap<String, Vec<ServerRole>>,
    /// A machine has joined, left or changed its roles since the latest backup. A restore would undo that.
    is_outdated: bool,
    pub(super) problem: Option<String>,
}

impl Backups {
    /// Starts a backup if one may be due.
    pub(super) async fn advance(&mut self, context: &Context, machine: &Machine, client: &Client, status: &Report) {
        let settings = &machine.settings;
        let now = context.seams.clock.now();
        if let Some(attempt) = self.attempt.take_if(|attempt| attempt.is_finished()) {
            let failure = attempt.await.ok().and_then(Result::err);
            self.failures = if failure.is_some() { self.failures + 1 } else { 0 };
            self.is_outdated |= failure.is_some();
            self.next_attempt = now + (CHECK_PERIOD * self.failures.max(1)).min(RETRY_PAUSE_MAX);
            self.problem = failure.map(|failure| format!("cannot write a backup on this machine: {}", failure.message));
        }
        let machines = BTreeMap::from_iter(status.machines.iter().map(|it| (it.name.clone(), it.roles.clone())));
        self.is_outdated |= !self.machines.is_empty() && self.machines != machines;
        self.machines = machines;
        // While a rebuild is unconfirmed, the operator may still want another of the existing backups.
        let is_confirmed = status.backup.as_ref().is_some_and(|backup| backup.unconfirmed.is_empty());
        let is_default_directory = settings.base.supernode.backup.directory.as_os_str().is_empty();
        // After a restore on this machine, the supernodes must know the key of one of its nodes.
        let mut nodes = status.clusters.iter().flat_map(|cluster| &cluster.nodes);
        let has_joined = nodes.any(|node| node.member.host == machine.record.name && node.state == NodeState::Live)
            || !machine.record.roles.contains(&ServerRole::Chunkserver);
        let is_wanted = is_confirmed && is_default_directory && has_joined && self.machines.len() > 1;
        if is_wanted && self.attempt.is_none() && now >= self.next_attempt {
            let is_outdated = std::mem::take(&mut self.is_outdated);
            self.attempt =
                Some(task::spawn(write_if_due(context.clone(), settings.clone(), client.clone(), is_outdated)));
        }
    }

    pub(super) fn stop(&self) {
        self.attempt.iter().for_each(JoinHandle::abort);
    }
}

async fn write_if_due(context: Context, settings: Settings, client: Client, is_outdated: bool) -> Result<(), Failure> {
    let (clock, schedule) = (&context.seams.clock, &settings.base.supernode.backup);
    let directory = settings.data.backups();
    let latest = stored::find(&directory).unwrap_or_default().pop().and_then(|path| Backup::open(&path).ok());
    let age_millis = latest.map(|backup| clock.wall().as_millis().abs_diff(backup.created().as_millis()));
    // The margin lets the leader's own backup come first on its machine.
    let interval_millis = schedule.interval.as_millis();
    if !is_outdated && age_millis.is_some_and(|age| age < interval_millis.saturating_add(interval_millis / 10)) {
        return Ok(());
    }
    let keys = settings.base.encryption.load(&context).await?;
    let ListBackupsReply { clusters, timeline, .. } = client.backups().list(ListBackupsRequest {}).await?;
    let stores = client.backups().stores_to_back_up().await?;
    let writer =
        Writer::open(&directory, keys, clock.clone(), context.seams.random.clone()).await.map_err(to_failure)?;
    let writer = writer.beside(&directory, settings.base.supernode.limits.disk_reserve_bytes);
    let writer = writer.scheduled_by(Author { timeline, interval_millis });
    let backup = writer
        .write(clusters, stores, true, |request| client.backups().read_snapshot(request))
        .await
        .map_err(write_failure)?;
    writer.prune(backup, schedule.keep as usize).await.map(drop).map_err(to_failure)
}

//! The loop of the mounter: follows the staged volumes, and answers the node plugin.
//!
//! Invariant: no error after the start ends the loop or a mount. A file that cannot be read counts as unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use common::shutdown::Shutdown;
use proto::error::ErrorCode;
use server::seams::Seams;
use tokio::net::UnixStream;
use tokio::sync::watch;

use super::leftovers;
use super::metrics::{self, Heartbeats, Metrics};
use super::process::Launcher;
use super::volume::{Demand, Volume};
use crate::state::{StateDirectory, VolumeName};
use crate::status::{self, Answer, EXCHANGE_TIMEOUT, Question};

const TICK: Duration = Duration::from_secs(1);

struct Mounter {
    state: StateDirectory,
    launcher: Launcher,
    staged: BTreeSet<VolumeName>,
    volumes: BTreeMap<VolumeName, Volume>,
    ticks: u64,
    metrics: Metrics,
    heartbeats: watch::Sender<Heartbeats>,
    shutdown: Shutdown,
}

/// Runs until a signal has arrived and all mount processes have exited.
pub(crate) async fn run(context: &Context, state_directory: &Path, host: String, seams: &Seams) -> Result<(), Failure> {
    let endpoints = context.options.endpoints.join(",");
    let ca = context.options.ca.clone().filter(|_| !endpoints.is_empty());
    let ca =
        ca.ok_or_else(|| Failure::usage("the mounter needs --endpoints and --ca, or DBFS_ENDPOINTS and DBFS_CA"))?;
    let state = StateDirectory::create(state_directory)?;
    let _lock = lock(state_directory)?;
    let cannot_listen = |error| Failure::local("cannot listen on", &state.socket(), &error);
    let socket = crate::socket::listen(&state.socket()).map_err(cannot_listen)?;
    let listener = socket.to_async().map_err(cannot_listen)?;
    let heartbeats = watch::Sender::default();
    let metrics = metrics::register(&seams.metrics, &heartbeats.subscribe())
        .map_err(|error| Failure::of(ErrorCode::Process, format!("cannot register the metrics: {error}")))?;
    let mut mounter = Mounter {
        state,
        launcher: Launcher { host, endpoints, ca },
        staged: BTreeSet::new(),
        volumes: BTreeMap::new(),
        ticks: 0,
        metrics,
        heartbeats,
        shutdown: context.shutdown.clone(),
    };
    seams.readiness.set_ready(true);
    tracing::info!(directory = %state_directory.display(), "mounting the staged volumes");
    let clock = &seams.clock;
    loop {
        mounter.tick();
        if context.shutdown.is_triggered() && !mounter.volumes.values().any(Volume::has_process) {
            return Ok(());
        }
        let mut next_tick = std::pin::pin!(clock.sleep(TICK));
        loop {
            tokio::select! {
                () = &mut next_tick => break,
                Ok((stream, _)) = listener.accept() => {
                    // After a failure, the plugin asks again.
                    clock.timeout(EXCHANGE_TIMEOUT, mounter.answer(stream)).await;
                }
            }
        }
    }
}

fn lock(directory: &Path) -> Result<File, Failure> {
    let file = File::open(directory).map_err(|error| Failure::local("cannot open", directory, &error))?;
    let in_use = |_| Failure::of(ErrorCode::Mount, format!("another mounter uses {}", directory.display()));
    file.try_lock().map_err(in_use)?;
    Ok(file)
}

impl Mounter {
    async fn answer(&mut self, mut stream: UnixStream) -> io::Result<()> {
        let question: Question = status::receive(&mut stream).await?;
        self.advance();
        if let Some(volume) = question.flush.and_then(|name| self.volumes.get_mut(&name)) {
            volume.request_flush();
        }
        let answer: Answer = self.volumes.iter().map(|(name, volume)| (name.clone(), volume.status())).collect();
        status::send(&mut stream, &answer).await
    }

    fn tick(&mut self) {
        self.ticks += 1;
        self.advance();
        let mut unsaved_files = 0;
        for name in self.state.list_mount_states().unwrap_or_default() {
            let directory = self.state.mount_state(&name);
            unsaved_files += leftovers::count_unsaved_files(&directory);
            if !self.volumes.contains_key(&name) {
                leftovers::remove_some(&directory);
            }
        }
        let failed = self.volumes.values().filter(|volume| volume.status().failure.is_some());
        self.metrics.failed_volumes.set(failed.count() as i64);
        self.metrics.volumes.set(self.volumes.len() as i64);
        self.metrics.unsaved_files.set(unsaved_files as i64);
        let heartbeats = self.volumes.values().filter_map(|volume| Some((volume.id().to_owned(), volume.heartbeat()?)));
        self.heartbeats.send_replace(heartbeats.collect());
    }

    fn advance(&mut self) {
        self.read_staged_volumes();
        for (name, volume) in &mut self.volumes {
            let demand = if self.shutdown.is_triggered() {
                Demand::Shutdown
            } else if self.staged.contains(name) {
                Demand::Staged
            } else {
                Demand::Unstaged
            };
            let directory = self.state.mount_state(name);
            if volume.advance(demand, self.ticks, |staged| self.launcher.command(staged, &directory)) {
                self.metrics.restarts.inc();
            }
        }
        self.volumes.retain(|name, volume| volume.has_process() || self.staged.contains(name));
    }

    fn read_staged_volumes(&mut self) {
        match self.state.list_staged() {
            Ok(names) => self.staged = names,
            Err(error) => return tracing::warn!(%error, "cannot list the staged volumes"),
        }
        // A listing can miss a file while it is being replaced.
        self.staged.extend(self.volumes.keys().cloned());
        for name in self.staged.clone() {
            match (self.state.read(&name), self.volumes.get_mut(&name)) {
                (Ok(Some(staged)), Some(volume)) => volume.update(staged, self.ticks),
                (Ok(Some(staged)), None) => drop(self.volumes.insert(name, Volume::new(staged, self.ticks))),
                (Ok(None), _) => drop(self.staged.remove(&name)),
                (Err(error), _) => tracing::warn!(%error, "cannot read a staged volume"),
            }
        }
    }
}

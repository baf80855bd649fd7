//! A member's process. It has its own runtime, so that it can be paused or killed as a whole.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use common::net::reject_connections_until;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::tls::{ALPN_CONTROL, Reloadable};
use consensus::simulation::with_host;
use consensus::{Error, Settings};
use server::control::{Limits, Routes, serve};
use supernode::NamesMachine;
use tokio::runtime::{Builder, Handle, LocalOptions, LocalRuntime};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::disk::Disk;
use crate::host::HostId;

pub type Group = consensus::Group<NamesMachine>;

thread_local! {
    static CURRENT_HOST: Cell<Option<HostId>> = const { Cell::new(None) };
}

/// The host whose process is executing.
pub fn current_host() -> Option<HostId> {
    CURRENT_HOST.get()
}

pub struct Process {
    /// Empty while the member starts.
    pub opened: Rc<OnceCell<Result<Group, Error>>>,
    pub shutdown: Shutdown,
    disk: Arc<Disk>,
    runtime: LocalRuntime,
}

impl Process {
    pub fn start(settings: Settings, disk: Arc<Disk>) -> Self {
        let runtime =
            Builder::new_current_thread().enable_time().start_paused(true).build_local(LocalOptions::default());
        let process = Self { opened: Rc::default(), shutdown: Shutdown::new(), disk, runtime: runtime.unwrap() };
        let settings = Settings { clock: Clock::real(), shutdown: process.shutdown.clone(), ..settings };
        process.runtime.spawn_local(run_member(settings, Rc::clone(&process.opened)));
        process
    }

    pub fn group(&self) -> Option<&Group> {
        self.opened.get()?.as_ref().ok()
    }

    /// Starts `work` in the process, if its member is open. The channel closes if the process is killed.
    pub fn submit<T: 'static>(&self, work: impl AsyncFnOnce(Group) -> T + 'static) -> Option<oneshot::Receiver<T>> {
        let group = self.group()?.clone();
        let (done, outcome) = oneshot::channel();
        self.runtime.spawn_local(async move { drop(done.send(work(group).await)) });
        Some(outcome)
    }

    /// Runs the process for `span`, from the current simulated time.
    pub fn run_for(&self, span: Duration) {
        let start = Instant::from_std(std::time::Instant::now());
        let run = async {
            let missed = start - Instant::now();
            if !missed.is_zero() {
                tokio::time::advance(missed).await;
            }
            tokio::time::sleep_until(start + span).await;
        };
        CURRENT_HOST.set(Some(self.disk.host));
        with_host(self.disk.clone(), || self.runtime.block_on(run));
        CURRENT_HOST.set(None);
    }
}

async fn run_member(settings: Settings, opened: Rc<OnceCell<Result<Group, Error>>>) {
    let mut listener = settings.network.bind(&settings.record.control).await.unwrap();
    let opening = Box::pin(Group::open(settings.clone(), NamesMachine));
    let outcome = reject_connections_until(listener.as_mut(), settings.greeting(), opening).await;
    let Ok(group) = opened.get_or_init(|| outcome) else { return };
    let tls = Reloadable::new(group.identity().server_config(ALPN_CONTROL).unwrap());
    let routes = group.routes(Routes::new());
    let ending = Shutdown::new();
    task::spawn(serve(listener, tls, routes, Handle::current(), ending.clone(), settings.clock, Limits::default()));
    settings.shutdown.triggered().await;
    group.shutdown().await;
    ending.trigger();
}

//! A member's process. It has its own runtime, so that it can be paused or killed as a whole.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use common::net::reject_connections_until;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::tls::{ALPN_CONTROL, Reloadable};
use consensus::{Error, Settings};
use server::control::{Limits, Routes, serve};
use supernode::NamesMachine;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::disk::Disk;
use crate::executor::Executor;

pub type Group = consensus::Group<NamesMachine>;

pub struct Process {
    /// Empty while the member starts.
    pub opened: Rc<OnceCell<Result<Group, Error>>>,
    pub shutdown: Shutdown,
    pub executor: Executor,
}

impl Process {
    pub fn start(settings: Settings, disk: Arc<Disk>) -> Self {
        let process = Self { opened: Rc::default(), shutdown: Shutdown::new(), executor: Executor::new(disk) };
        let settings = Settings { clock: Clock::real(), shutdown: process.shutdown.clone(), ..settings };
        drop(process.executor.spawn(run_member(settings, Rc::clone(&process.opened))));
        process
    }

    pub fn group(&self) -> Option<&Group> {
        self.opened.get()?.as_ref().ok()
    }

    /// Starts `work` in the process, if its member is open. The channel closes if the process is killed.
    pub fn submit<T: 'static>(&self, work: impl AsyncFnOnce(Group) -> T + 'static) -> Option<oneshot::Receiver<T>> {
        let group = self.group()?.clone();
        Some(self.executor.spawn(async move { work(group).await }))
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

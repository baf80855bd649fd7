//! A machine with one mount and its programs. Killing the mount kills the programs too.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use client::Client;
use futures::future::LocalBoxFuture;
use mount::{Filesystem, Options};
use tokio::sync::oneshot;

use super::kernel::Kernel;
use super::supernodes::{Site, USER, retry};
use crate::executor::Executor;
use crate::host::HostId;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    Shared,
    WriteBack,
    Exclusive,
}

pub struct Machine {
    client: Rc<OnceCell<Client>>,
    ended: oneshot::Receiver<()>,
    executor: Executor,
}

impl Machine {
    /// Mounts the bucket, runs `programs`, and unmounts it.
    pub fn start(
        site: &Site,
        host: HostId,
        mode: Mode,
        programs: impl FnOnce(Kernel) -> LocalBoxFuture<'static, ()> + 'static,
    ) -> Self {
        let state = site.directory.join(format!("mount-{host}"));
        let mut options = Options::new(format!("/{USER}").parse().unwrap(), "/mnt".into(), state);
        options.host = format!("h{host}");
        options.exclusive = mode == Mode::Exclusive;
        options.write_back = mode == Mode::WriteBack;
        let executor = site.new_process(host);
        let client = Rc::new(OnceCell::new());
        let connected = Rc::clone(&client);
        let site = site.clone();
        let ended = executor.spawn(async move {
            let client = site.connect(host).await;
            let client = connected.get_or_init(|| client);
            // The lease of a killed mount must expire first.
            let attach = || Filesystem::attach_with_random(client.clone(), options.clone(), site.new_random());
            let filesystem = retry(async || attach().await.ok()).await;
            programs(Kernel::new(filesystem.clone(), mode)).await;
            let report = filesystem.close().await;
            tracing::info!(?report, "unmounted");
        });
        Self { client, ended, executor }
    }

    /// The address of the supernode that the mount takes for the leader.
    pub fn leader(&self) -> Option<String> {
        self.client.get()?.connection().supernodes().into_iter().next()
    }

    pub fn has_ended(&self) -> bool {
        !self.ended.is_empty()
    }

    pub fn run_for(&self, span: Duration) {
        self.executor.run_for(span);
    }
}

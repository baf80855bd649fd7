//! The threads and the network of mounts in the test's process, which a test can pause or cut off.
//!
//! A fault lasts until a call in the mount has to wait. A mount that wrongly answers from its cache therefore does so
//! before it can hear from the servers, and no test depends on the length of a fault.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use common::net::{Connection, Listen, Network, Pending, Transport};
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::runtime::{Builder, EnterGuard, Runtime};
use tokio::sync::watch;

const BUFFER_BYTES: usize = 256 << 10;

/// Dropping it ends all its tasks, and closes their connections.
pub(crate) struct Machine {
    /// Each paused thread runs again when its sender is dropped.
    paused: Mutex<Vec<SyncSender<()>>>,
    is_cut: watch::Sender<bool>,
    runtime: Runtime,
}

impl Machine {
    pub(crate) fn new(threads: usize) -> Arc<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(threads).enable_all().build().unwrap();
        Arc::new(Self { paused: Mutex::default(), is_cut: watch::Sender::new(false), runtime })
    }

    /// The network that [`Machine::cut_off`] affects.
    pub(crate) fn network(&self) -> Network {
        Network::from_transport(Arc::new(Uplink(self.is_cut.clone())))
    }

    pub(crate) fn enter(&self) -> EnterGuard<'_> {
        self.runtime.enter()
    }

    /// Runs `future`, and ends the fault if it has to wait.
    pub(crate) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = Box::pin(future);
        self.runtime.block_on(std::future::poll_fn(|context| {
            let poll = future.as_mut().poll(context);
            if poll.is_pending() {
                self.recover();
            }
            poll
        }))
    }

    /// Stops all tasks. The clock keeps running.
    pub(crate) fn pause(&self) {
        let mut paused = self.paused.lock();
        while paused.len() < self.runtime.metrics().num_workers() {
            let (sender, receiver) = sync_channel(0);
            self.runtime.spawn(async move { receiver.iter().count() });
            // This returns once the task occupies a thread.
            sender.send(()).unwrap();
            paused.push(sender);
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        !self.paused.lock().is_empty()
    }

    /// Holds back all bytes in both directions. They arrive when the fault ends.
    pub(crate) fn cut_off(&self) {
        self.is_cut.send_replace(true);
    }

    pub(crate) fn recover(&self) {
        self.paused.lock().clear();
        self.is_cut.send_if_modified(std::mem::take);
    }
}

#[derive(Clone)]
struct Uplink(watch::Sender<bool>);

impl Uplink {
    async fn wait_until(&self, is_cut: bool) {
        self.0.subscribe().wait_for(|it| *it == is_cut).map(drop).await;
    }

    async fn forward(self, mut near: Connection, mut far: Connection) {
        let mut copy = pin!(tokio::io::copy_bidirectional_with_sizes(&mut near, &mut far, BUFFER_BYTES, BUFFER_BYTES));
        loop {
            tokio::select! {
                biased;
                () = self.wait_until(true) => self.wait_until(false).await,
                _ = &mut copy => return,
            }
        }
    }
}

impl Transport for Uplink {
    fn bind<'a>(&'a self, _: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>> {
        Box::pin(async move {
            self.wait_until(false).await;
            let far = Network::tcp(None).connect(address).await?;
            let (connection, near) = tokio::io::duplex(BUFFER_BYTES);
            tokio::spawn(self.clone().forward(Box::new(near), far));
            Ok(Box::new(connection) as Connection)
        })
    }
}

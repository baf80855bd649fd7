//! Follows a change feed with long polls.
//!
//! Invariant: the cursor advances only when a batch is returned, so a failed or cancelled call loses no change.

use std::sync::Arc;
use std::time::Duration;

use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::changes::v1 as wire;

use super::change::Change;
use super::cursor::Cursor;
use crate::client::Client;
use crate::error::Error;
use crate::routing::CallSpec;

const POLL_WAIT_MILLIS: u32 = 15_000;
/// The period of a watcher's polls while other watchers hold all permits for long polls.
const SHORT_POLL_PERIOD: Duration = Duration::from_secs(1);
/// The pause after a failed poll is 1 to 2 times as long, so that the watchers of a supernode do not retry together.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(200);
const CALL: &str = "read changes";

/// Consecutive changes of a feed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Batch {
    /// The changes that the caller may see, oldest first. May be empty even if `more` is true.
    pub changes: Vec<Change>,
    /// Continues after this batch. Store it even after an empty batch, because older cursors expire sooner.
    pub cursor: Cursor,
    /// Whether the batch ends before the newest change.
    pub more: bool,
}

/// A reader of the changes at and below one path. Its methods are cancel safe.
#[derive(Debug)]
pub struct Watcher {
    client: Client,
    path: RemotePath,
    cursor: Cursor,
    changes_max: u32,
}

impl Client {
    /// Returns the cursor after all acknowledged changes in the bucket of `path`.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// std::fs::write("cursor.txt", client.change_cursor(&path).await?.to_string())?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Denied` or `NotFound` without the right `list`; `E_BUCKET_STATE` if the bucket does not record changes.
    pub async fn change_cursor(&self, path: &RemotePath) -> Result<Cursor, Error> {
        let request = wire::WatchRequest { path: path.to_string(), ..Default::default() };
        Cursor::from_wire(&self.read(CALL, request).await?.cursor)
    }

    /// Returns a reader of the changes after `cursor`. `path` is a bucket, or a path in it that need not exist.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let cursor: dbfs_client::changes::Cursor = std::fs::read_to_string("cursor.txt")?.parse()?;
    /// let batch = client.watch(&path, cursor).read().await?;
    /// println!("{} changes up to {}", batch.changes.len(), batch.cursor);
    /// # Ok(()) }
    /// ```
    pub fn watch(&self, path: &RemotePath, cursor: Cursor) -> Watcher {
        Watcher { client: self.clone(), path: path.clone(), cursor, changes_max: 0 }
    }
}

impl Watcher {
    /// Limits the changes in one batch. 0 selects the supernodes' limit of 1000.
    #[must_use]
    pub fn with_limit(self, changes_max: u32) -> Self {
        Self { changes_max, ..self }
    }

    /// Continues after the last returned batch.
    pub const fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Returns the next batch without waiting for a change. Once [`Batch::more`] is false, the caller has received all
    /// changes that were acknowledged before the call.
    ///
    /// # Errors
    /// Those of [`Client::change_cursor`]. After `E_CURSOR_EXPIRED`, take a new cursor and list again.
    pub fn read(&mut self) -> BoxFuture<'_, Result<Batch, Error>> {
        Box::pin(self.poll(0))
    }

    /// Waits up to 15 s for a change, and otherwise returns an empty batch. Retries for as long as the supernodes are
    /// unavailable or busy, and reports that to [`crate::handles::Connection::on_wait`].
    ///
    /// # Errors
    /// The permanent errors of [`Watcher::read`].
    pub fn wait(&mut self) -> BoxFuture<'_, Result<Batch, Error>> {
        Box::pin(async move {
            let router = Arc::clone(&self.client.0);
            let seams = &router.settings.seams;
            let mut failing_since = None;
            loop {
                let permit = seams.clock.timeout(SHORT_POLL_PERIOD, router.long_polls.acquire()).await;
                let error = match self.poll(if permit.is_some() { POLL_WAIT_MILLIS } else { 0 }).await {
                    Err(error) if error.kind().is_passing() => error,
                    outcome => return outcome,
                };
                let since = *failing_since.get_or_insert(seams.clock.now());
                router.waits.report(since, CALL, &error.into_rpc().message);
                seams.clock.sleep(RETRY_PAUSE_MIN.mul_f64(1.0 + seams.random.unit())).await;
            }
        })
    }

    async fn poll(&mut self, wait_millis: u32) -> Result<Batch, Error> {
        let router = &self.client.0;
        let spec = CallSpec {
            server_wait: Duration::from_millis(wait_millis.into()),
            // The time that a failed poll has waited must not count against the deadline of the client's other calls.
            of_group: false,
            ..CallSpec::any(CALL, router.supernodes())
        };
        let request = wire::WatchRequest {
            path: self.path.to_string(),
            cursor: self.cursor.to_string(),
            limit: self.changes_max,
            wait_millis,
        };
        let reply = router.ask(spec, request).await?;
        let changes = reply.events.into_iter().map(Change::try_from).collect::<Result<_, _>>()?;
        self.cursor = Cursor::from_wire(&reply.cursor)?;
        Ok(Batch { changes, cursor: self.cursor.clone(), more: reply.more })
    }
}

//! Caches the result of one query on the locally applied state, so that an idle cluster runs no queries.
//!
//! Invariant: on the leader, every commit that can change the state of a node or disk clears the topology cache. On
//! followers the topology may be up to 500 ms old. Followers use it only to sort replicas for readers, and readers
//! verify the data.

use std::sync::Arc;
use std::time::Duration;

use common::ids::LogIndex;
use common::time::{Clock, Instant};
use consensus::Group;
use parking_lot::Mutex;
use proto::error::RpcError;
use raft_server::group_error::group_error;
use rusqlite::Connection;

use super::store::ClusterMachine;

/// How long [`QueryCache::view`] may return a cached result after the tables have changed.
const FRESH_FOR: Duration = Duration::from_millis(500);

pub(crate) struct QueryCache<T> {
    group: Group<ClusterMachine>,
    clock: Clock,
    query: fn(&Connection) -> rusqlite::Result<T>,
    /// Guards the result and its age together.
    state: Mutex<State<T>>,
}

struct State<T> {
    cached: Option<Cached<T>>,
    /// Counts the calls of [`QueryCache::invalidate`], so that a query's result is not cached if the cache was cleared
    /// while the query ran.
    changes: u64,
}

struct Cached<T> {
    result: Arc<T>,
    read_at: Instant,
    revision: LogIndex,
}

impl<T: Send + 'static> QueryCache<T> {
    pub(crate) fn new(
        group: Group<ClusterMachine>,
        clock: Clock,
        query: fn(&Connection) -> rusqlite::Result<T>,
    ) -> Self {
        Self { group, clock, query, state: Mutex::new(State { cached: None, changes: 0 }) }
    }

    /// Clears the cache, so that the next use reads the tables.
    pub(crate) fn invalidate(&self) {
        let mut state = self.state.lock();
        state.cached = None;
        state.changes += 1;
    }

    /// Returns a result that may be up to 500 ms out of date.
    pub(crate) async fn view(&self) -> Result<Arc<T>, RpcError> {
        self.get(FRESH_FOR).await
    }

    /// Returns a result that includes every command that this member has applied.
    pub(crate) async fn current(&self) -> Result<Arc<T>, RpcError> {
        self.get(Duration::ZERO).await
    }

    async fn get(&self, fresh_for: Duration) -> Result<Arc<T>, RpcError> {
        let (now, revision) = (self.clock.now(), self.group.revision());
        let changes = {
            let state = self.state.lock();
            match &state.cached {
                Some(cached) if cached.revision == revision || now.since(cached.read_at) < fresh_for => {
                    return Ok(Arc::clone(&cached.result));
                }
                _ => state.changes,
            }
        };
        let result = Arc::new(self.group.read_local(self.query).await.map_err(|error| group_error(&error))?);
        let mut state = self.state.lock();
        if state.changes == changes {
            state.cached = Some(Cached { result: Arc::clone(&result), read_at: now, revision });
        }
        Ok(result)
    }
}

//! The state that a client shares with its clones: its servers, its token, its listeners and its shared cache.

use std::sync::Arc;

use super::handles::Connection;
use crate::shared_cache::CacheCounts;

impl Connection<'_> {
    /// The control addresses of all known supernodes, the leader first.
    pub fn supernodes(self) -> Vec<String> {
        self.0.0.supernodes().order(true)
    }

    /// Calls `listener` with the result of [`Connection::supernodes`] whenever the client learns of a new supernode,
    /// which it checks every 5 s. Store the addresses for the program's next start. `listener` must not block.
    pub fn on_new_supernodes(self, listener: impl Fn(Vec<String>) + Send + Sync + 'static) {
        self.0.0.set_members_listener(Arc::new(listener));
    }

    /// Replaces the token of this client and its clones, for example after a new login by another process. The client
    /// forgets any access key.
    pub fn set_token(self, token: String) {
        self.0.0.set_token(Some(token));
    }

    /// The id under which servers log and audit this client's requests: 32 hexadecimal digits.
    pub fn trace_id(self) -> String {
        self.0.0.trace.id().to_string()
    }

    /// Calls `listener` with a sentence that says why a transfer or a call is waiting, for example for a busy server.
    /// Waits are reported after 3 s, and at most every 10 s. Without a listener, they are logged. It also hears of
    /// uploads that start again in another cluster. `listener` must not block.
    pub fn on_wait(self, listener: impl Fn(&str) + Send + Sync + 'static) {
        self.0.0.waits.set_listener(Arc::new(listener));
    }

    /// The number of files that can be transferred in parallel, at least 1. It is derived from the number of file
    /// descriptors that were free when the client connected.
    pub fn files_at_once(self) -> usize {
        self.0.0.descriptors.files_at_once()
    }

    /// Whether the latest upload could have left its cluster for another one. `None` before the first upload.
    pub fn may_fail_over(self) -> Option<bool> {
        self.0.0.cluster_failures.may_fail_over()
    }

    /// How many uploads have left a failed cluster for another one.
    pub fn failovers(self) -> u64 {
        self.0.0.cluster_failures.failovers()
    }

    /// The outcomes of lookups in the shared cache; `None` if no cache is configured.
    pub fn cache_counts(self) -> Option<CacheCounts> {
        self.0.0.shared_cache.as_ref().map(|cache| cache.counts())
    }

    /// A message that tells the user why the shared cache was last unusable, for example an invalid URL or a wrong
    /// password. The message never contains the password. `None` if no problem occurred or no download needed the
    /// cache.
    pub fn cache_problem(self) -> Option<String> {
        self.0.0.shared_cache.as_ref()?.problem()
    }
}

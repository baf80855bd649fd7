//! Accounts for the memory that each connection's requests and replies use.
//!
//! Invariants (P10): each kind of connection stays within its memory limit. Each holder (the user, member, gateway
//! or source network that owns a connection) stays within its share of that limit. When the memory is exhausted, the
//! holder that uses the most memory loses its largest connection. A new peer therefore never waits for memory that
//! another peer is hoarding.

use std::sync::Arc;
use std::time::Duration;

use super::{ConnectionSlot, Inner, OpenConnection, SlotPool, State};

/// Bytes that are charged to a connection until this is dropped.
#[derive(Debug)]
pub struct HeldBytes {
    slot: Arc<ConnectionSlot>,
    bytes: u64,
}

impl ConnectionSlot {
    /// Charges `bytes` of request or reply memory to the connection. Returns `None` if its holder would exceed its
    /// share, or if the memory is exhausted and no other holder uses more.
    pub fn hold(self: &Arc<Self>, bytes: u64) -> Option<HeldBytes> {
        self.try_charge(bytes).then(|| HeldBytes { slot: Arc::clone(self), bytes })
    }

    /// Returns once the connection has held the same memory for `limit` without any change, which means that its peer
    /// is not reading replies.
    pub async fn stalls(&self, limit: Duration) {
        let mut before = None;
        loop {
            let now = self.charge_change_count();
            if now.is_some() && now == before {
                return;
            }
            before = now;
            self.clock().sleep(limit).await;
        }
    }

    /// How many times the connection's memory charge has changed; `None` if it holds no memory.
    fn charge_change_count(&self) -> Option<u64> {
        let mut state = self.slots.0.state.lock();
        let open = state.connection(self.number)?;
        (open.bytes > 0).then_some(open.bytes_changes)
    }

    fn try_charge(&self, bytes: u64) -> bool {
        let inner = &self.slots.0;
        let mut state = inner.state.lock();
        let taken = state.kind_of(self.number).is_some_and(|kind| kind.try_charge(inner, self.number, bytes));
        inner.update_counts(&state);
        taken
    }

    fn release_bytes(&self, bytes: u64) {
        let inner = &self.slots.0;
        let mut state = inner.state.lock();
        if let Some(kind) = state.kind_of(self.number) {
            kind.change_bytes(self.number, |held| held.saturating_sub(bytes));
        }
        inner.update_counts(&state);
    }
}

impl HeldBytes {
    /// Charges `more` bytes. Returns false, and charges nothing, if [`ConnectionSlot::hold`] would return `None`.
    #[must_use]
    pub fn grow(&mut self, more: u64) -> bool {
        let grown = self.slot.try_charge(more);
        if grown {
            self.bytes += more;
        }
        grown
    }

    /// Splits off up to `bytes`, so that they can be released earlier.
    #[must_use]
    pub fn split(&mut self, bytes: u64) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Self { slot: Arc::clone(&self.slot), bytes }
    }
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        self.slot.release_bytes(self.bytes);
    }
}

impl State {
    /// The kind of an open connection.
    pub(super) fn kind_of(&mut self, number: u64) -> Option<&mut SlotPool> {
        let State { unauthenticated, principals, members, .. } = self;
        [principals, members, unauthenticated].into_iter().find(|kind| kind.open.contains_key(&number))
    }

    pub(super) fn connection(&mut self, number: u64) -> Option<&mut OpenConnection> {
        self.kind_of(number)?.open.get_mut(&number)
    }
}

impl SlotPool {
    fn try_charge(&mut self, inner: &Inner, number: u64, bytes: u64) -> bool {
        let Some(holder) = self.open.get(&number).map(|open| open.holder.clone()) else {
            return false;
        };
        let own = self.held.get(&holder).map_or(0, |held| held.bytes).saturating_add(bytes);
        if own > self.bytes_share {
            return false;
        }
        while self.bytes.saturating_add(bytes) > self.bytes_max {
            // Evict only from a holder that uses more memory than the requester will use once `bytes` are charged.
            // Otherwise two holders would keep evicting each other.
            let largest = self.held.iter().max_by_key(|(_, held)| held.bytes);
            let Some((largest, _)) = largest.filter(|(_, held)| held.bytes > own) else {
                return false;
            };
            let of_largest = self.open.iter().filter(|(_, open)| open.holder == *largest);
            let first = of_largest.max_by_key(|(_, open)| open.bytes).map(|(number, _)| *number);
            if !first.is_some_and(|first| inner.evict_connection(self, first)) {
                return false;
            }
        }
        self.change_bytes(number, |held| held + bytes);
        true
    }

    fn change_bytes(&mut self, number: u64, change: impl FnOnce(u64) -> u64) {
        let Some(open) = self.open.get_mut(&number) else {
            return;
        };
        let (before, after) = (open.bytes, change(open.bytes));
        open.bytes = after;
        open.bytes_changes += 1;
        self.bytes = self.bytes - before + after;
        if let Some(held) = self.held.get_mut(&open.holder) {
            held.bytes = held.bytes - before + after;
        }
    }
}

//! [`UnixUsers`]: the calls of each Unix user of a mount with `--allow-other`, for `dbfs top`, and their names.
//!
//! Invariant: a call only adds to a bounded table. One loop looks up the names and sends the reports, and it sends
//! nothing while no call arrives and the leader has the names.

mod names;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::load::v1::{ReportUnixUsersRequest, UnixUserLoad};
use proto::load::{Amounts, UNIX_LOADS_MAX};
use tokio::sync::Notify;

use crate::context::Context;
use crate::registration::Registration;
use crate::servers::Servers;
use crate::state::handles::HandleId;
use names::NameResolver;

const REPORT_PERIOD: Duration = Duration::from_secs(1);

pub(crate) struct UnixUsers {
    context: Arc<Context>,
    servers: Arc<Servers>,
    registration: Arc<Registration>,
    tally: Mutex<Tally>,
    /// Notified by the first count after a report.
    busy: Notify,
}

#[derive(Default)]
struct Tally {
    /// The counts since the last report, by user id.
    counts: HashMap<u32, Amounts>,
    /// The user who has opened each open file.
    openers: HashMap<HandleId, u32>,
}

impl Tally {
    /// Ignores further users once the report is full. A busy user is among the first of each period.
    fn add(&mut self, uid: u32, amounts: Amounts) {
        if self.counts.len() < UNIX_LOADS_MAX || self.counts.contains_key(&uid) {
            *self.counts.entry(uid).or_default() += amounts;
        }
    }

    fn add_for_opener(&mut self, handle: HandleId, amounts: Amounts) {
        if let Some(uid) = self.openers.get(&handle).copied() {
            self.add(uid, amounts);
        }
    }
}

impl UnixUsers {
    pub(crate) fn new(context: &Arc<Context>, servers: &Arc<Servers>, registration: &Arc<Registration>) -> Self {
        Self {
            context: Arc::clone(context),
            servers: Arc::clone(servers),
            registration: Arc::clone(registration),
            tally: Mutex::default(),
            busy: Notify::new(),
        }
    }

    pub(crate) fn count_call(&self, uid: u32) {
        self.update(|tally| tally.add(uid, Amounts::REQUEST));
    }

    /// Counts a read or a write. The kernel's read-ahead and write-back have no reliable caller, so it counts for the
    /// user who has opened the file.
    pub(crate) fn count_transfer(&self, handle: HandleId, amounts: Amounts) {
        self.update(|tally| tally.add_for_opener(handle, amounts));
    }

    /// Has the name of a new owner of files looked up, although that user may never call.
    pub(crate) fn record_owner(&self, uid: u32) {
        self.update(|tally| tally.add(uid, Amounts::default()));
    }

    pub(crate) fn record_open(&self, handle: HandleId, uid: u32) {
        self.update(|tally| _ = tally.openers.insert(handle, uid));
    }

    pub(crate) fn record_release(&self, handle: HandleId) {
        self.update(|tally| _ = tally.openers.remove(&handle));
    }

    fn update(&self, change: impl FnOnce(&mut Tally)) {
        if !self.context.options.allow_other {
            return;
        }
        let mut tally = self.tally.lock();
        let was_idle = tally.counts.is_empty();
        change(&mut tally);
        if was_idle && !tally.counts.is_empty() {
            self.busy.notify_one();
        }
    }

    pub(crate) async fn run(&self) {
        let Context { options, clock, .. } = &*self.context;
        if !options.allow_other {
            return;
        }
        let mut names = NameResolver::start(options.owner.uid, clock.clone()).await;
        let mut renewals = self.registration.watch_names_revision();
        let mut revision_at_leader = 0;
        loop {
            let counts = std::mem::take(&mut self.tally.lock().counts);
            names.resolve(counts.keys().copied().collect()).await;
            let active = counts.into_iter().filter(|(_, amounts)| amounts.requests > 0);
            let loads =
                active.map(|(uid, amounts)| UnixUserLoad { user: Some(names.user(uid)), amounts: Some(amounts) });
            let request = ReportUnixUsersRequest {
                mount_id: self.servers.id,
                loads: loads.collect(),
                names: (names.revision() != revision_at_leader).then(|| names.to_wire()),
            };
            if !request.loads.is_empty() || request.names.is_some() {
                match self.servers.client.mounts().report_unix_users(request).await {
                    Ok(()) => revision_at_leader = names.revision(),
                    Err(error) => tracing::debug!(%error, "cannot report the Unix users"),
                }
            }
            tokio::select! {
                () = self.busy.notified() => clock.sleep(REPORT_PERIOD).await,
                Ok(()) = renewals.changed() => revision_at_leader = *renewals.borrow_and_update(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_counts_for_the_opener_of_its_handle() {
        let mut tally = Tally { openers: HashMap::from([(HandleId(1), 1001)]), ..Tally::default() };
        let write = Amounts { written_bytes: 4096, ..Amounts::REQUEST };
        tally.add_for_opener(HandleId(1), write);
        tally.add_for_opener(HandleId(2), write);
        assert_eq!(tally.counts, HashMap::from([(1001, write)]));
    }

    #[test]
    fn full_table_still_counts_its_users() {
        let mut tally = Tally::default();
        for uid in 1..=1000 {
            tally.add(0, Amounts::REQUEST);
            tally.add(uid, Amounts::REQUEST);
        }
        assert_eq!(tally.counts.len(), UNIX_LOADS_MAX);
        assert_eq!(tally.counts[&0].requests, 1000);
    }
}

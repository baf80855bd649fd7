//! The position of one webhook in the feed of one bucket. The table exists only after a webhook was added.
//!
//! Invariant: a change is judged by the rules that were in force when it was made. A subscription keeps earlier rules
//! until its position has passed their changes, so an edit of the rules neither drops nor adds a waiting event.

use common::ids::BucketId;
use proto::names_log::v1::{RulePeriod, RulePeriods};
use proto::webhooks::v1::Rule;
use raft_server::row::{self, Encoded, TableRow, sql};
use rusqlite::Connection;

use crate::model::changes::feed;

raft_server::row! {
    pub(crate) struct Subscription in subscriptions {
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) webhook: String,
        /// The changes up to this sequence need no delivery.
        pub(crate) position: u64,
        /// The feed has dropped changes before their delivery, and no administrator has acknowledged that.
        pub(crate) missed: bool,
        pub(super) periods: Encoded<RulePeriods>,
    }
}

impl Subscription {
    pub(super) fn new(bucket: BucketId, webhook: String, position: u64) -> Self {
        Self { bucket, webhook, position, missed: false, periods: Encoded::default() }
    }

    pub(crate) fn rules_at(&self, sequence: u64) -> &[Rule] {
        let period = self.periods.0.periods.iter().rfind(|period| period.after < sequence);
        period.map(|period| period.rules.as_slice()).unwrap_or_default()
    }

    pub(crate) fn current_rules(&self) -> &[Rule] {
        self.rules_at(u64::MAX)
    }

    /// Applies `rules` to the changes after `head`.
    pub(super) fn set_rules(&mut self, head: u64, rules: Vec<Rule>) {
        self.periods.0.periods.retain(|period| period.after < head);
        if self.current_rules() != rules {
            self.periods.0.periods.push(RulePeriod { after: head, rules });
        }
    }

    /// Drops the periods that have no more events. Deletes the row if nothing is left to deliver or report.
    pub(crate) fn save(mut self, tables: &Connection) -> rusqlite::Result<()> {
        let periods = &mut self.periods.0.periods;
        while let [first, next, ..] = periods.as_slice()
            && (first.rules.is_empty() || next.after <= self.position)
        {
            self.position = self.position.max(next.after);
            periods.remove(0);
        }
        let is_needed = self.missed || periods.iter().any(|period| !period.rules.is_empty());
        self.delete(tables)?;
        if is_needed { self.insert(tables) } else { Ok(()) }
    }

    pub(crate) fn delete(&self, tables: &Connection) -> rusqlite::Result<()> {
        let statement = "DELETE FROM subscriptions WHERE bucket_id = ?1 AND webhook = ?2";
        row::execute(tables, statement, (sql(self.bucket), &self.webhook))
    }
}

pub(crate) fn find(tables: &Connection, webhook: &str, bucket: BucketId) -> rusqlite::Result<Option<Subscription>> {
    row::first(tables, "SELECT * FROM subscriptions WHERE bucket_id = ?1 AND webhook = ?2", (sql(bucket), webhook))
}

pub(crate) fn of_webhook(tables: &Connection, webhook: &str) -> rusqlite::Result<Vec<Subscription>> {
    row::all(tables, "SELECT * FROM subscriptions WHERE webhook = ?1 ORDER BY bucket_id", [webhook])
}

/// The buckets whose feeds have changes after the position of `webhook`.
pub(crate) fn behind(tables: &Connection, webhook: &str) -> rusqlite::Result<Vec<BucketId>> {
    let query = "SELECT s.bucket_id FROM subscriptions s CROSS JOIN change_feeds f ON f.bucket_id = s.bucket_id
                 WHERE s.webhook = ?1 AND f.head > s.position";
    if feed::tables_exist(tables)? { row::all(tables, query, [webhook]) } else { Ok(Vec::new()) }
}

pub(super) fn delete_of_bucket(tables: &Connection, bucket: BucketId) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM subscriptions WHERE bucket_id = ?1", [sql(bucket)])
}

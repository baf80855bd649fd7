//! Searches for a bucket that promises to survive two failures, for which clusters need five voters.

use rusqlite::Connection;

use crate::model::buckets::{bucket, settings};
use crate::model::counter::ERASURE_BUCKETS;

/// The number of buckets that one step reads. Every heartbeat of a cluster takes one step.
const STEP_BUCKETS_MAX: u32 = 100;

/// A search that cycles through the buckets, and rests at a match for as long as that bucket matches.
#[derive(Clone, Default)]
pub(crate) struct ToleranceSearch {
    /// The next step begins after the bucket with this name.
    after: String,
    /// `None` until the search has found a match or reached the last bucket.
    pub(crate) found: Option<bool>,
}

impl ToleranceSearch {
    pub(crate) fn advance(mut self, tables: &Connection) -> rusqlite::Result<Self> {
        let uses_erasure = ERASURE_BUCKETS.get(tables)? > 0;
        let page = bucket::after(tables, &self.after, STEP_BUCKETS_MAX)?;
        let is_last = page.len() < STEP_BUCKETS_MAX as usize;
        for bucket in page {
            let policy = if uses_erasure { settings::of_bucket(tables, bucket.id)?.erasure } else { None };
            if bucket.copies >= 3 || policy.and_then(|policy| policy.code).is_some_and(|code| code.parity >= 2) {
                return Ok(Self { found: Some(true), ..self });
            }
            self.after = bucket.name;
        }
        Ok(if is_last { Self { after: String::new(), found: Some(false) } } else { self })
    }
}

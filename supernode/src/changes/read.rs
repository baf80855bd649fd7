//! Collects the changes that a caller may see. Every step checks the caller's rights and the cursor again.

use common::error::Kind;
use common::path::RemotePath;
use common::random::Random;
use prost::Message;
use proto::changes::v1::{Event, WatchReply, WatchRequest};
use proto::error::ErrorCode;
use proto::rights::Rights;
use rusqlite::Connection;

use super::core::cursor::{Cursor, CursorKey};
use super::core::scope::Scope;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::tense::{Series, Tense};
use crate::model::access::{entry_grant, rules};
use crate::model::changes::feed::{self, Feed, PAGE_BYTES_MAX};
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;

const EVENTS_MAX: u32 = 1000;
/// One more than a full reply, which shows whether another event follows.
const ROWS_PER_STEP: u32 = EVENTS_MAX + 1;

/// A reply in the making.
#[derive(Clone)]
pub(super) struct Reader {
    path: RemotePath,
    /// `None` stands for the present.
    cursor: Option<Cursor>,
    events_max: usize,
    events: Vec<Event>,
    event_bytes: usize,
    random: Random,
}

pub(super) enum Progress {
    /// A visible change follows, for which the reply has no room.
    Full,
    /// Further changes follow, which may all be hidden.
    Behind,
    /// The reader is at the head of this feed.
    CaughtUp(Feed),
}

impl Reader {
    pub(super) fn new(request: &WatchRequest, random: Random) -> Result<Self, Refusal> {
        let path = parse_path(&request.path)?;
        if path.is_root() {
            let refusal = Refusal::invalid(ErrorCode::Path, "/ has no change feed, because each bucket has its own");
            return Err(refusal.hint("watch a bucket, or a path in one"));
        }
        let cursor = Cursor::parse(&request.cursor);
        if cursor.is_none() && !request.cursor.is_empty() {
            let refusal = Refusal::invalid(ErrorCode::Invalid, "the cursor is malformed");
            return Err(refusal.hint("use the cursor of an earlier change, unchanged"));
        }
        let events_max = if request.limit == 0 { EVENTS_MAX } else { request.limit.min(EVENTS_MAX) } as usize;
        Ok(Self { path, cursor, events_max, events: Vec::new(), event_bytes: 0, random })
    }

    pub(super) fn advance(&mut self, tables: &Connection, caller: Caller) -> Result<Progress, ApplyError> {
        let scope = Scope { path: &self.path, visible: rules::visible(tables, caller, &self.path, Rights::LIST)? };
        let feed = find_feed(tables, caller, &scope)?;
        let key = CursorKey::new(&feed.secret.0);
        let position = self.cursor.map_or(Some(feed.head), |cursor| key.open(cursor));
        let mut position = position.filter(|it| (feed.floor..=feed.head).contains(it)).ok_or_else(|| self.expired())?;
        let mut progress = Progress::Behind;
        let hidden = entry_grant::last_hidden_change(tables, caller, self.path.bucket().unwrap_or_default())?;
        for recorded in feed::read_after(tables, &feed, position, ROWS_PER_STEP)? {
            let mut shown = scope.reduce(recorded.change);
            if let Some(change) = shown.take_if(|_| recorded.sequence <= hidden) {
                let then = caller.in_tense(Tense::At(Series::Changes.at(recorded.sequence)));
                let visible = rules::visible(tables, then, &self.path, Rights::LIST)?;
                let has_rights = visible.subtrees().next().is_some();
                shown = Scope { path: &self.path, visible }.reduce(change).filter(|_| has_rights);
            }
            if let Some(change) = shown {
                if self.events.len() == self.events_max || self.event_bytes >= PAGE_BYTES_MAX {
                    progress = Progress::Full;
                    break;
                }
                self.event_bytes += change.encoded_len();
                let cursor = key.seal(recorded.sequence, self.random.bytes()).to_text();
                self.events.push(Event { change: Some(change), cursor });
            }
            position = recorded.sequence;
        }
        self.cursor = Some(key.seal(position, self.random.bytes()));
        Ok(if position == feed.head { Progress::CaughtUp(feed) } else { progress })
    }

    pub(super) const fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub(super) fn finish(self, progress: &Progress) -> WatchReply {
        WatchReply {
            events: self.events,
            cursor: self.cursor.map(Cursor::to_text).unwrap_or_default(),
            more: !matches!(progress, Progress::CaughtUp(_)),
        }
    }

    fn expired(&self) -> Refusal {
        let message = format!("the cursor has expired, or is from another feed: list {} again", self.path);
        Refusal::new(Kind::Conflict, ErrorCode::CursorExpired, message)
            .hint("take a new cursor before the listing, and continue from that cursor")
    }
}

fn find_feed(tables: &Connection, caller: Caller, scope: &Scope<'_>) -> Result<Feed, ApplyError> {
    let needs = if scope.visible.subtrees().next().is_some() { Rights::NONE } else { Rights::LIST };
    let bucket = rules::authorize(tables, caller, scope.path, needs)?.bucket;
    if !bucket.view.is_live() {
        let message = format!("{} is in a snapshot, which never changes", scope.path);
        return Err(Refusal::invalid(ErrorCode::Path, message).hint("watch the bucket itself").into());
    }
    feed::of_bucket(tables, bucket.id)?.ok_or_else(|| {
        let message = format!("the bucket '{}' does not record its changes", bucket.name);
        let hint = format!("turn the feed on with `dbfs bucket set {} --changes on`", bucket.name);
        Refusal::new(Kind::Conflict, ErrorCode::BucketState, message).hint(hint).into()
    })
}

//! Tests of the feed's records, of what each caller sees, and of its limits. `tests/whole_group/replay/feed.rs` checks
//! that no command changes a name without a record.

mod limits;
mod records;
mod visibility;

use common::random::Random;
use proto::changes::v1::change::Cause;
use proto::changes::v1::{Change, WatchReply, WatchRequest};

use super::read::{Progress, Reader};
use crate::machine::fixture::{TestGroup, only};
use crate::model::error::split_refusal;

pub(crate) struct Watcher {
    user: String,
    request: WatchRequest,
}

impl Watcher {
    fn at(group: &TestGroup, user: &str, path: &str) -> Result<Self, String> {
        let mut watcher = Self { user: user.into(), request: WatchRequest { path: path.into(), ..Default::default() } };
        watcher.poll(group)?;
        Ok(watcher)
    }

    /// Turns on the feed of the user's own bucket.
    pub(crate) fn of_owner(group: &mut TestGroup, user: &str) -> Self {
        assert_eq!(set_feed(group, user, user, true), "ok");
        Self::at(group, user, &format!("/{user}")).unwrap()
    }

    fn poll(&mut self, group: &TestGroup) -> Result<WatchReply, String> {
        let mut reader = Reader::new(&self.request, Random::system()).map_err(|why| why.code().to_owned())?;
        let mut progress = Progress::Behind;
        while matches!(progress, Progress::Behind) {
            let step = split_refusal(reader.advance(&group.tables, group.as_caller(&self.user))).unwrap();
            progress = step.map_err(|why| why.code().to_owned())?;
        }
        let reply = reader.finish(&progress);
        self.request.cursor.clone_from(&reply.cursor);
        Ok(reply)
    }

    pub(crate) fn changes(&mut self, group: &TestGroup) -> Vec<Change> {
        self.poll(group).unwrap().events.into_iter().flat_map(|event| event.change).collect()
    }

    /// The kind, the cause and the paths of each new change. The path of a directory ends in a slash.
    fn lines(&mut self, group: &TestGroup) -> Vec<String> {
        let describe = |change: Change| {
            let mut words = vec![format!("{:?}", change.kind())];
            words.extend((change.cause() != Cause::Unspecified).then(|| format!("{:?}", change.cause())));
            words.extend(change.delete_marker.then(|| "marker".to_owned()));
            words.extend(Some(change.from_path).filter(|path| !path.is_empty()));
            words.push(change.path + if change.directory { "/" } else { "" });
            words.join(" ")
        };
        self.changes(group).into_iter().map(describe).collect()
    }
}

fn set_feed(group: &mut TestGroup, user: &str, bucket: &str, on: bool) -> String {
    group.configure_bucket(user, bucket, only!(changes: on))
}

fn fill(group: &mut TestGroup, user: &str, directory: &str, files: u64) {
    for number in 0..files {
        group.put_small(user, &format!("{directory}/{number}"), b"x");
    }
}

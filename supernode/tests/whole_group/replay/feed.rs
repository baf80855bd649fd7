//! After every command of a random log, a listing plus the replayed feed equals the tree.

use std::collections::{BTreeMap, BTreeSet};

use consensus::Machine;
use dbfs_supernode::names_machine;
use proto::changes::v1::Change;
use proto::changes::v1::change::Kind;
use raft_server::row::{self, Encoded, sql};
use rusqlite::Connection;

use super::generator::{Plan, generate};
use super::member::{Member, describe};

/// The key and the version at each path. A directory has neither.
type Listing = BTreeMap<String, (String, u64)>;

fn list(tables: &Connection) -> Listing {
    let query = "
        WITH RECURSIVE tree (directory_id, path) AS (
            SELECT directory_id, '/ada' FROM buckets WHERE name = 'ada'
            UNION ALL SELECT d.directory_id, path || '/' || name FROM tree t JOIN directories d ON parent_id = t.directory_id)
        SELECT path, '', 0 FROM tree
        UNION ALL SELECT path || '/' || name, substr(path || '/' || coalesce(rest, name), 6), version_id
        FROM tree JOIN files USING (directory_id) LEFT JOIN aliases USING (directory_id, name)";
    let rows: Vec<(String, String, u64)> = row::all(tables, query, []).unwrap();
    rows.into_iter().map(|(path, key, version)| (path, (key, version))).collect()
}

/// Returns `None` while the bucket has no feed.
fn changes_after(tables: &Connection, position: u64) -> Option<Vec<(u64, Change)>> {
    let query =
        "SELECT bucket_id, floor FROM change_feeds JOIN buckets USING (bucket_id) WHERE name = 'ada' AND is_open";
    let (bucket, floor): (u64, u64) = row::first(tables, query, []).ok()??;
    let query = "SELECT sequence, record FROM changes WHERE bucket_id = ?1 AND sequence > ?2 ORDER BY sequence";
    let rows = row::all(tables, query, (sql(bucket), sql(position.max(floor)))).unwrap();
    Some(rows.into_iter().map(|(sequence, Encoded(change))| (sequence, change)).collect())
}

fn replay(listing: &mut Listing, change: &Change, current: &Listing) {
    match change.kind() {
        Kind::Created | Kind::Modified | Kind::Moved => {
            listing.remove(&change.from_path);
            listing.insert(change.path.clone(), (change.key.clone(), change.version));
        }
        Kind::Deleted => drop(listing.remove(&change.path)),
        Kind::Rescan => listing.clone_from(current),
        Kind::Attributes | Kind::VersionDeleted | Kind::Unspecified => {}
    }
}

/// Returns the kinds of changes that it has seen.
fn check_log(seed: u64) -> BTreeSet<Kind> {
    let latest = names_machine().level().get();
    let mut member = Member::new();
    let mut follower = Listing::new();
    let mut position = 0;
    let mut listings = Vec::new();
    let mut kinds = BTreeSet::new();
    for step in generate(Plan { seed, first_level: latest, last_level: latest, commands: 600 }).steps {
        let event = step.event.unwrap();
        member.apply(step.now_millis, &event).unwrap();
        let current = list(&member.tables);
        let Some(changes) = changes_after(&member.tables, position) else {
            follower = current;
            position = 0;
            listings.clear();
            continue;
        };
        // A bucket that is created with a feed has its root directory before any cursor exists.
        if follower.is_empty() {
            follower.insert("/ada".to_owned(), (String::new(), 0));
        }
        for (sequence, change) in &changes {
            replay(&mut follower, change, &current);
            position = *sequence;
            kinds.insert(change.kind());
        }
        assert_eq!(follower, current, "seed {seed}: {}\n{changes:#?}", describe(&event));
        listings.push(current);
    }
    // A consumer takes its cursor first, so its listing may be from any later moment.
    let changes = changes_after(&member.tables, 0).unwrap_or_default();
    for mut listing in listings.into_iter().step_by(10) {
        changes.iter().for_each(|(_, change)| replay(&mut listing, change, &follower));
        assert_eq!(listing, follower, "seed {seed}");
    }
    kinds
}

#[test]
fn listing_plus_feed_equals_the_tree() {
    let first = dbfs_tests::seed(1);
    let kinds: BTreeSet<_> = (0..8).flat_map(|number| check_log(first.wrapping_add(number))).collect();
    assert!([Kind::Created, Kind::Modified, Kind::Moved, Kind::Deleted].iter().all(|kind| kinds.contains(kind)));
}

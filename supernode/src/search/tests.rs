//! Tests the criteria of searches and the sums of trees: their results, their pages, and the names that they reveal.

use std::collections::BTreeMap;

use common::encryption::Cipher;
use common::ids::BucketId;
use common::time::WallTime;
use proto::metadata::{MODIFIED_NANOS, S3_MODIFIED, UID};
use proto::names::v1::SumTreeReply;
use proto::names_log::v1::change_access::Change;
use proto::rights::Rights;

use super::criteria::Criteria;
use super::read::{Filter, search};
use super::sums::sum_tree;
use crate::access::tests::shares::{id, link};
use crate::core::page;
use crate::core::permission::Caller;
use crate::files::read::list::Listing;
use crate::machine::fixture::{TestGroup, ok, refusal, to_metadata};
use crate::model::search::index::{Progress, SearchIndex};
use crate::model::search::query::{Matching, Query};

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1000;
/// The time at which the files are stored and summed.
const NOW_MILLIS: u64 = 2000 * DAY_MILLIS;

impl<'a> Filter<'a> {
    pub(crate) fn by_name(pattern: &'a Query) -> Self {
        Self { pattern, criteria: Criteria::default() }
    }
}

/// All pages of the sums of `at`. Each reads at most `rows` rows.
pub(crate) fn sum_pages(group: &TestGroup, caller: Caller, at: &str, rows: u32) -> Vec<SumTreeReply> {
    let path = at.parse().unwrap();
    let mut position: Option<String> = None;
    let mut pages = Vec::new();
    while pages.is_empty() || position.is_some() {
        let asked = Listing { position: position.as_deref(), ..Listing::first_page(&path, 3, rows) };
        let reply = sum_tree(&group.tables, caller, &asked, WallTime::from_millis(NOW_MILLIS)).unwrap();
        position = page::position(&reply.next_page_token).unwrap();
        pages.push(reply);
    }
    pages
}

/// The bytes of each owner, as in `ada=3 ada/1001=4`. An implied id has a `+`.
fn bytes_by_owner(group: &TestGroup, user: &str, at: &str) -> String {
    let mut sums: BTreeMap<String, u64> = BTreeMap::new();
    for sum in sum_pages(group, group.as_caller(user), at, 2).into_iter().flat_map(|page| page.owners) {
        let sign = if sum.is_implied { "+" } else { "" };
        let unix_user = sum.unix_uid.map(|uid| format!("/{sign}{uid}")).unwrap_or_default();
        *sums.entry(format!("{}{unix_user}", sum.owner)).or_default() += sum.bytes;
    }
    Vec::from_iter(sums.iter().map(|(owner, bytes)| format!("{owner}={bytes}"))).join(" ")
}

fn bytes_by_age(group: &TestGroup, user: &str, at: &str) -> Vec<u64> {
    let pages = sum_pages(group, group.as_caller(user), at, 2);
    (0..pages[0].ages.len()).map(|band| pages.iter().map(|page| page.ages[band].bytes).sum()).collect()
}

/// The sizes of the files that `user` finds in `/ada`, which must be the same with and without the index.
fn find(group: &TestGroup, user: &str, criteria: Criteria) -> Vec<u64> {
    let place = tempfile::tempdir().unwrap();
    let index = SearchIndex::new(place.path(), Cipher::NONE);
    while index.update(&group.tables).unwrap() != Progress::Current {}
    let pattern = Query::parse("file", Matching::default()).unwrap();
    let filter = Filter { pattern: &pattern, criteria };
    let path = "/ada".parse().unwrap();
    let [walked, indexed] = [false, true].map(|uses_index| {
        let ranges = |buckets: &[BucketId], query: &Query| {
            if uses_index { index.ranges(&group.tables, buckets, query) } else { Ok(None) }
        };
        Listing::first_page(&path, 2, 3)
            .all_pages(|asked| search(&group.tables, group.as_caller(user), asked, &filter, ranges))
    });
    assert_eq!(walked, indexed);
    walked.into_iter().map(|entry| entry.file.unwrap().size_bytes).collect()
}

fn owned_by(name: &str) -> Criteria {
    Criteria { owner: Some(name.to_owned()), ..Criteria::default() }
}

fn store(group: &mut TestGroup, user: &str, path: &str, size: u64, metadata: &[(&str, &str)]) {
    let mut opening = group.open_command(user, path);
    opening.metadata = to_metadata(metadata);
    let upload = group.open_with(opening).unwrap();
    ok(group.publish(upload, size));
}

/// The sizes are powers of two, so that each sum identifies its files. `bob` may list only `/ada/team`.
fn project() -> TestGroup {
    let mut group = TestGroup::new();
    group.now = NOW_MILLIS;
    ok(group.make_directory("ada", "/ada/team"));
    ok(group.make_directory("ada", "/ada/empty/below"));
    ok(group.grant("ada", "/ada/team", "bob", Rights::LIST.union(Rights::WRITE)));
    let nanos = |days_ago: u64| ((NOW_MILLIS - days_ago * DAY_MILLIS) * 1_000_000).to_string();
    store(&mut group, "ada", "/ada/file", 1, &[(UID, "+1000")]);
    store(&mut group, "root", "/ada/private/file", 2, &[(MODIFIED_NANOS, nanos(30).as_str()), (UID, "7")]);
    store(&mut group, "bob", "/ada/team/a/file", 4, &[(MODIFIED_NANOS, nanos(31).as_str()), (UID, "1001")]);
    store(&mut group, "bob", "/ada/team/file-1", 8, &[(S3_MODIFIED, "-5"), (UID, "1002")]);
    store(&mut group, "bob", "/ada/team/file-2", 16, &[(MODIFIED_NANOS, i64::MAX.to_string().as_str())]);
    store(&mut group, "ada", "/ada/team/file-3", 32, &[(MODIFIED_NANOS, nanos(400).as_str()), (UID, "1001")]);
    group
}

#[test]
fn sums_are_by_owner_unix_user_and_modification_time() {
    let group = project();
    assert_eq!(bytes_by_owner(&group, "ada", "/ada"), "ada/+1000=1 ada/1001=32 bob=16 bob/1001=4 bob/1002=8 root/7=2");
    assert_eq!(bytes_by_age(&group, "ada", "/ada"), [1 + 16, 2, 4, 0, 32, 8]);
    assert_eq!(bytes_by_owner(&group, "ada", "/ada/team/file-1"), "bob/1002=8");
    assert_eq!(bytes_by_owner(&group, "ada", "/ada/empty"), "");
    for at in ["/", "/ada", "/ada/team"] {
        assert_eq!(bytes_by_owner(&group, "bob", at), "ada/1001=32 bob=16 bob/1001=4 bob/1002=8");
    }
}

#[test]
fn search_selects_by_owner_unix_user_and_either_time() {
    let group = project();
    let month_ago = Some((NOW_MILLIS - 30 * DAY_MILLIS).cast_signed());
    let any = Criteria::default;
    assert_eq!(find(&group, "ada", owned_by("bob")), [4, 8, 16]);
    assert_eq!(find(&group, "ada", Criteria { unix_uid: Some(1001), ..owned_by("bob") }), [4]);
    assert_eq!(find(&group, "ada", Criteria { unix_uid: Some(1001), ..any() }), [4, 32]);
    assert_eq!(find(&group, "ada", Criteria { unix_uid: Some(1000), ..any() }), [1]);
    assert_eq!(find(&group, "ada", Criteria { mtime_before_millis: month_ago, ..any() }), [4, 8, 32]);
    assert_eq!(find(&group, "ada", Criteria { mtime_after_millis: month_ago, ..any() }), [1, 2, 16]);
    assert!(find(&group, "ada", Criteria { older_wall_millis: Some(NOW_MILLIS), ..any() }).is_empty());
    assert_eq!(find(&group, "bob", Criteria { older_wall_millis: Some(NOW_MILLIS + 1), ..any() }), [4, 8, 16, 32]);
    assert!(find(&group, "bob", owned_by("root")).is_empty());
}

#[test]
fn files_of_a_removed_user_are_summed_and_found() {
    let mut group = project();
    ok(group.change("root", Change::DeleteBucket("bob".into())));
    ok(group.change("root", Change::RemoveUser("bob".into())));
    assert_eq!(bytes_by_owner(&group, "ada", "/ada/team/a"), "(removed)/1001=4");
    assert_eq!(find(&group, "ada", owned_by("(removed)")), [4, 8, 16]);
}

#[test]
fn snapshot_is_summed_as_it_was() {
    let mut group = project();
    let before = bytes_by_owner(&group, "ada", "/ada");
    group.snapshot("first");
    ok(group.delete("ada", "/ada/team/a", true));
    store(&mut group, "root", "/ada/file", 64, &[]);
    assert_eq!(bytes_by_owner(&group, "ada", "/ada@first"), before);
    assert_eq!(bytes_by_owner(&group, "ada", "/ada@first/file"), "ada/+1000=1");
    assert_ne!(bytes_by_owner(&group, "ada", "/ada"), before);
}

#[test]
fn pages_count_each_file_of_a_large_directory_once_and_no_marker() {
    let mut group = TestGroup::new();
    group.put_key("ada", "d/", b"").unwrap();
    // The names sort on both sides of the marker's.
    for number in 0..300 {
        group.put_small("ada", &format!("/ada/d/{}{number}", ["!", "\u{e4}"][number % 2]), b"");
    }
    let pages = sum_pages(&group, group.as_caller("ada"), "/ada", 100);
    let scanned: u64 = pages.iter().map(|page| page.progress.unwrap().scanned_files).sum();
    assert_eq!(scanned, 300);
    assert_eq!(pages[0].progress.unwrap().total_files, Some(300));
}

#[test]
fn progress_of_a_search_does_not_depend_on_hidden_names() {
    let pattern = Query::parse("secret", Matching::default()).unwrap();
    let filter = Filter { pattern: &pattern, criteria: owned_by("bob") };
    let path = "/ada/team".parse().unwrap();
    let progress_beside = |hidden_name: &str| {
        let mut group = project();
        for number in 0..10 {
            group.put("ada", &format!("/ada/private/{number}/{hidden_name}"));
        }
        let place = tempfile::tempdir().unwrap();
        let index = SearchIndex::new(place.path(), Cipher::NONE);
        while index.update(&group.tables).unwrap() != Progress::Current {}
        let ranges = |buckets: &[BucketId], query: &Query| index.ranges(&group.tables, buckets, query);
        let asked = Listing::first_page(&path, 10, 100);
        search(&group.tables, group.as_caller("bob"), &asked, &filter, ranges).unwrap().progress
    };
    assert_eq!(progress_beside("secret"), progress_beside("other"));
}

#[test]
fn only_a_caller_who_sees_the_whole_bucket_learns_that_the_index_gave_up() {
    let group = project();
    let place = tempfile::tempdir().unwrap();
    let index = SearchIndex::new(place.path(), Cipher::NONE);
    while index.update(&group.tables).unwrap() != Progress::Current {}
    let pattern = Query::parse("secret", Matching::default()).unwrap();
    let filter = Filter::by_name(&pattern);
    let is_same = |user: &str, at: &str| {
        let path = at.parse().unwrap();
        let [indexed, walked] = [false, true].map(|gives_up| {
            let ranges = |buckets: &[BucketId], query: &Query| {
                if gives_up { Ok(None) } else { index.ranges(&group.tables, buckets, query) }
            };
            let asked = Listing::first_page(&path, 10, 100);
            search(&group.tables, group.as_caller(user), &asked, &filter, ranges).unwrap()
        });
        indexed.progress == walked.progress && indexed.token == walked.token
    };
    for at in ["/", "/ada", "/ada/team"] {
        assert_eq!(["bob", "ada"].map(|user| is_same(user, at)), [true, false], "{at}");
    }
}

#[test]
fn tree_without_files_is_not_read() {
    let mut group = TestGroup::new();
    for number in 0..50 {
        ok(group.make_directory("ada", &format!("/ada/empty/{number}/below")));
    }
    group.put("ada", "/ada/full/file");
    assert_eq!(sum_pages(&group, group.as_caller("ada"), "/ada", 10).len(), 1);
}

#[test]
fn only_callers_who_can_grant_learn_that_a_user_is_unknown_and_links_learn_no_names() {
    let mut group = project();
    let key = group.create_key("ada", "/ada/team", Rights::LIST).unwrap();
    ok(group.change("ada", Change::CreateShare(link(1, "/ada/team"))));
    let shared = format!("ada:{}", id(1));
    let path = "/ada/team".parse().unwrap();
    let pattern = Query::parse("*", Matching::default()).unwrap();
    let code = |user: &str, owner: &str| {
        let filter = Filter { pattern: &pattern, criteria: owned_by(owner) };
        let asked = Listing::first_page(&path, 10, 100);
        refusal(search(&group.tables, group.as_caller(user), &asked, &filter, |_, _| Ok(None))).code().to_owned()
    };
    assert_eq!(code("bob", "nobody"), "E_USER_NOT_FOUND");
    assert_eq!(code("bob", ""), "E_USER_NAME");
    assert!(find(&group, &key, owned_by("nobody")).is_empty());
    assert_eq!(find(&group, &key, owned_by("ada")), [32]);
    assert_eq!(code(&shared, "bob"), "E_DENIED");
    assert_eq!(bytes_by_owner(&group, &shared, "/ada/team"), "");
    assert_eq!(bytes_by_age(&group, &shared, "/ada/team"), [16, 0, 4, 0, 32, 8]);
}

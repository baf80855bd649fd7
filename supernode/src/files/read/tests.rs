//! Tests of the read queries: results, permissions, order and paging.

use common::ids::{DirectoryId, UploadId, VersionId};
use common::path::RemotePath;
use common::time::ClusterTime;
use raft_server::row::NUMBER_MAX;

use super::list::{Listing, Page, flat, recursive};
use crate::core::page;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::visible::Visible;
use crate::machine::fixture::{KEEP_MILLIS, TestGroup, WINDOW_MILLIS, refusal};
use crate::model::error::ApplyError;
use crate::model::names::entry::{Entry, Kind, stat};
use crate::model::names::walk::{Budget, Start, Step, Walk};
use crate::model::schema::ROOT;
use crate::model::search::query::{Matching, Query};
use crate::model::snapshots::snapshot::View;
use crate::model::totals::{Total, below, installation};
use crate::model::uploads::session;
use crate::model::versions::resolve::{resolve, resolve_moved};
use crate::search::criteria::Criteria;
use crate::search::read::{Filter, search};
use crate::trash;
use crate::uploads::read::{get, prunable};

fn path(text: &str) -> RemotePath {
    text.parse().unwrap()
}

impl<'a> Listing<'a> {
    /// The first page of `path`, which has at most `limit` entries and reads at most `rows` rows.
    pub(crate) fn first_page(path: &'a RemotePath, limit: usize, rows: u32) -> Self {
        Self { path, prefix: "", position: None, limit, budget: Budget::rows(rows), directories: false, markers: false }
    }

    /// The entries of all pages that `read` returns.
    pub(crate) fn all_pages(&self, read: impl Fn(&Listing<'_>) -> Result<Page, ApplyError>) -> Vec<Entry> {
        let mut position: Option<String> = None;
        let mut all = Vec::new();
        for _ in 0..10_000 {
            let page = read(&Listing { position: position.as_deref(), ..self.clone() }).unwrap();
            assert!(page.entries.len() <= self.limit);
            all.extend(page.entries);
            position = page::position(&page.token).unwrap();
            if position.is_none() {
                return all;
            }
        }
        panic!("the listing never ends");
    }
}

type Lister = fn(&rusqlite::Connection, Caller, &Listing<'_>) -> Result<Page, ApplyError>;

fn list_all(bench: &TestGroup, user: &str, at: &str, prefix: &str, lister: Lister, limit: usize) -> Vec<String> {
    let at = path(at);
    let asked = Listing { prefix, ..Listing::first_page(&at, limit, 500) };
    let entries = asked.all_pages(|asked| lister(&bench.tables, bench.as_caller(user), asked));
    entries.into_iter().map(|entry| entry.path).collect()
}

fn bench_with_files() -> TestGroup {
    let mut bench = TestGroup::new();
    for name in ["a", "a-b", "a.txt", "ab/1", "ab/2", "ab-c", "b/x/y", "c"] {
        bench.put("ada", &format!("/ada/{name}"));
    }
    bench.put("bob", "/bob/secret");
    bench
}

#[test]
fn flat_listings_are_in_order_of_name() {
    let bench = bench_with_files();
    let expected = ["/ada/a", "/ada/a-b", "/ada/a.txt", "/ada/ab", "/ada/ab-c", "/ada/b", "/ada/c"];
    for limit in [1, 2, 3, 100] {
        assert_eq!(list_all(&bench, "ada", "/ada", "", flat, limit), expected, "limit {limit}");
    }
    assert_eq!(list_all(&bench, "ada", "/ada", "ab", flat, 1), ["/ada/ab", "/ada/ab-c"]);
    assert_eq!(list_all(&bench, "ada", "/ada/ab", "", flat, 10), ["/ada/ab/1", "/ada/ab/2"]);
    assert!(list_all(&bench, "ada", "/ada", "z", flat, 10).is_empty());
}

#[test]
fn recursive_listings_are_in_order_of_path() {
    let bench = bench_with_files();
    let mut expected: Vec<String> =
        ["a", "a-b", "a.txt", "ab/1", "ab/2", "ab-c", "b/x/y", "c"].iter().map(|name| format!("/ada/{name}")).collect();
    expected.sort();
    for limit in [1, 2, 3, 100] {
        assert_eq!(list_all(&bench, "ada", "/ada", "", recursive, limit), expected, "limit {limit}");
    }
    assert_eq!(list_all(&bench, "ada", "/ada", "ab", recursive, 1), ["/ada/ab-c", "/ada/ab/1", "/ada/ab/2"]);
    assert_eq!(list_all(&bench, "ada", "/ada", "ab/", recursive, 1), ["/ada/ab/1", "/ada/ab/2"]);
    assert_eq!(list_all(&bench, "ada", "/ada", "b/x/", recursive, 1), ["/ada/b/x/y"]);
    assert!(list_all(&bench, "ada", "/ada", "b/none/", recursive, 1).is_empty());
}

#[test]
fn page_ends_early_at_byte_limit() {
    let mut bench = TestGroup::new();
    for number in 0..300 {
        let mut opening = bench.open_command("ada", &format!("/ada/{number:03}"));
        opening.metadata = vec![proto::names_log::v1::Metadata { key: "note".to_owned(), value: "x".repeat(8_000) }];
        let id = bench.open_with(opening).unwrap();
        bench.publish(id, 1);
    }
    for lister in [flat as Lister, recursive as Lister] {
        let at = path("/ada");
        let asked = Listing::first_page(&at, 1000, 5000);
        let page = lister(&bench.tables, bench.as_caller("ada"), &asked).unwrap();
        assert!(page.entries.len() < 300 && !page.token.is_empty());
        assert_eq!(list_all(&bench, "ada", "/ada", "", lister, 1000).len(), 300);
    }
}

#[test]
fn listing_continues_after_changes_between_pages() {
    let mut bench = bench_with_files();
    let at = path("/ada");
    let asked = |position| Listing { position, ..Listing::first_page(&at, 4, 500) };
    let first = recursive(&bench.tables, bench.as_caller("ada"), &asked(None)).unwrap();
    assert_eq!(first.entries.last().unwrap().path, "/ada/ab-c");
    bench.delete("ada", "/ada/ab-c", false);
    bench.put("ada", "/ada/0-before");
    bench.put("ada", "/ada/ab/3-after");
    let position = page::position(&first.token).unwrap();
    let second = recursive(&bench.tables, bench.as_caller("ada"), &asked(position.as_deref())).unwrap();
    let paths: Vec<_> = second.entries.iter().map(|entry| entry.path.as_str()).collect();
    assert_eq!(paths, ["/ada/ab/1", "/ada/ab/2", "/ada/ab/3-after", "/ada/b/x/y"]);
}

#[test]
fn directories_precede_their_content_and_empty_ones_are_listed() {
    let mut bench = TestGroup::new();
    for name in ["a", "b/1", "b-c"] {
        bench.put("ada", &format!("/ada/{name}"));
    }
    for name in ["b/empty/deep", "z"] {
        bench.make_directory("ada", &format!("/ada/{name}"));
    }
    let with_directories: Lister = |tables, caller, asked| {
        let asked = Listing { directories: true, ..asked.clone() };
        recursive(tables, caller, &asked)
    };
    let all = ["/ada/a", "/ada/b-c", "/ada/b", "/ada/b/1", "/ada/b/empty", "/ada/b/empty/deep", "/ada/z"];
    for limit in [1, 2, 1000] {
        assert_eq!(list_all(&bench, "ada", "/ada", "", with_directories, limit), all);
        assert_eq!(list_all(&bench, "ada", "/ada/b", "", with_directories, limit), all[3..6]);
        assert_eq!(list_all(&bench, "ada", "/", "", with_directories, limit), [&["/ada"][..], &all].concat());
    }
}

#[test]
fn directories_keep_metadata() {
    let mut bench = TestGroup::new();
    bench.write_directory("/ada/d/e", 7, &[("dbfs.modified-nanos", "1")]);
    bench.write_directory("/ada/d/e", 7, &[("dbfs.modified-nanos", "2")]);
    bench.write_directory("/ada/d/e", 7, &[]);
    let kept = |at: &str| {
        let entry = bench.stat(at).unwrap();
        entry.metadata.into_iter().map(|one| one.value).collect::<Vec<_>>()
    };
    assert_eq!(kept("/ada/d/e"), ["2"]);
    assert!(kept("/ada/d").is_empty() && kept("/ada").is_empty());
    bench.rename("ada", "/ada/d/e", "/ada/f", false);
    let at = path("/ada");
    let asked = Listing { prefix: "f", directories: true, ..Listing::first_page(&at, 10, 500) };
    for lister in [flat as Lister, recursive] {
        let page = lister(&bench.tables, bench.as_caller("ada"), &asked).unwrap();
        assert_eq!(page.entries.first().unwrap().metadata.first().unwrap().value, "2");
    }
}

#[test]
fn hidden_buckets_cannot_be_listed_searched_or_inferred() {
    let bench = bench_with_files();
    assert_eq!(list_all(&bench, "ada", "/", "", flat, 1), ["/ada"]);
    assert_eq!(list_all(&bench, "root", "/", "", flat, 1), ["/ada", "/bob", "/root"]);
    assert!(list_all(&bench, "ada", "/", "bob", recursive, 1).is_empty());
    assert!(list_all(&bench, "ada", "/", "bob/", recursive, 1).is_empty());
    assert_eq!(list_all(&bench, "bob", "/", "", recursive, 1), ["/bob/secret"]);
    // A forged position inside another user's bucket reveals nothing about that bucket.
    let root = RemotePath::root();
    let forged = Listing { position: Some("bob/"), ..Listing::first_page(&root, 10, 500) };
    let page = recursive(&bench.tables, bench.as_caller("ada"), &forged).unwrap();
    assert!(page.entries.is_empty());
    // A path that the caller may not see gets the same error message as a missing path.
    let ada = bench.as_caller("ada");
    for text in ["/bob", "/bob/secret", "/bob/none"] {
        let hidden = refusal(stat(&bench.tables, ada, &path(text)));
        assert_eq!(hidden, Refusal::no_path(&path(text)));
        let version = Some(VersionId::new(1));
        for wanted in [None, version] {
            assert_eq!(hidden, refusal(resolve(&bench.tables, ada, &path(text), wanted, Default::default())));
        }
        assert_eq!(hidden, refusal(below(&bench.tables, ada, &path(text))));
        let at = path(text);
        let asked = Listing { path: &at, ..forged.clone() };
        let everything = Query::parse("*", Matching::default()).unwrap();
        let filter = Filter::by_name(&everything);
        assert_eq!(hidden, refusal(flat(&bench.tables, ada, &asked)));
        assert_eq!(hidden, refusal(recursive(&bench.tables, ada, &asked)));
        assert_eq!(hidden, refusal(search(&bench.tables, ada, &asked, &filter, |_, _| Ok(None))));
    }
    // A caller who may see the file is told that the file exists but the requested version does not.
    let secret = path("/bob/secret");
    let (bob, none) = (bench.as_caller("bob"), VersionId::new(1 << 40));
    let refused = refusal(resolve(&bench.tables, bob, &secret, Some(none), Default::default()));
    assert_eq!(refused, Refusal::no_version(&secret, none));
    assert_eq!(refusal(stat(&bench.tables, ada, &path("/none"))), Refusal::no_path(&path("/none")));
}

fn search_all(bench: &TestGroup, user: &str, at: &str, pattern: &str, rows_max: u32) -> Vec<String> {
    let pattern = Query::parse(pattern, Matching::default()).unwrap();
    let filter = Filter::by_name(&pattern);
    let entries = Listing::first_page(&path(at), 2, rows_max)
        .all_pages(|asked| search(&bench.tables, bench.as_caller(user), asked, &filter, |_, _| Ok(None)));
    entries.into_iter().map(|entry| entry.path).collect()
}

#[test]
fn searches_match_names_and_paths() {
    let bench = bench_with_files();
    assert_eq!(search_all(&bench, "ada", "/", "a-", 500), ["/ada/a-b"]);
    assert_eq!(search_all(&bench, "ada", "/ada", "*.txt", 500), ["/ada/a.txt"]);
    assert_eq!(search_all(&bench, "ada", "/ada", "ab/*", 500), ["/ada/ab/1", "/ada/ab/2"]);
    assert_eq!(search_all(&bench, "ada", "/", "*/ab/*", 500), ["/ada/ab/1", "/ada/ab/2"]);
    assert!(search_all(&bench, "ada", "/", "secret", 500).is_empty());
    assert_eq!(search_all(&bench, "root", "/", "secret", 500), ["/bob/secret"]);
}

#[test]
fn search_resumes_after_its_row_budget_runs_out() {
    let mut bench = TestGroup::new();
    for number in 0..600 {
        bench.put("ada", &format!("/ada/{}/{}/f{number:03}", number % 7, number % 5));
    }
    bench.put("ada", "/ada/6/9/needle");
    assert_eq!(search_all(&bench, "ada", "/", "needle", 20), ["/ada/6/9/needle"]);
    assert_eq!(search_all(&bench, "ada", "/", "f", 20).len(), 600);
    let caller = bench.as_caller("ada");
    let all = below(&bench.tables, caller, &path("/ada")).unwrap();
    assert_eq!(all, Total { files: 601, bytes: 60_100 });
    assert_eq!(installation(&bench.tables).unwrap(), all);
    let some = below(&bench.tables, caller, &path("/ada/1")).unwrap();
    assert_eq!((some.files, some.bytes), (86, 8_600));
}

#[test]
fn search_filters_by_size_and_time() {
    let mut bench = TestGroup::new();
    for (name, size) in [("small", 10), ("large", 1000)] {
        let id = bench.open("ada", &format!("/ada/{name}"));
        bench.publish(id, size);
        bench.now += 1_000;
    }
    let (at, pattern) = (path("/ada"), Query::parse("*", Matching::default()).unwrap());
    let found = |size_min, size_max, newer_wall_millis| {
        let asked = Listing::first_page(&at, 10, 100);
        let criteria = Criteria { size_min, size_max, newer_wall_millis, ..Criteria::default() };
        let filter = Filter { pattern: &pattern, criteria };
        let page = search(&bench.tables, bench.as_caller("ada"), &asked, &filter, |_, _| Ok(None)).unwrap();
        page.entries.into_iter().map(|entry| entry.path).collect::<Vec<_>>()
    };
    assert_eq!(found(Some(11), None, None), ["/ada/large"]);
    assert_eq!(found(None, Some(10), None), ["/ada/small"]);
    assert_eq!(found(None, None, Some(1_500)), ["/ada/large"]);
    // Zero is a valid size limit.
    assert!(found(Some(0), Some(0), None).is_empty());
    assert_eq!(found(Some(0), None, Some(0)), ["/ada/large", "/ada/small"]);
}

#[test]
fn entries_report_their_kind_and_attributes() {
    let bench = bench_with_files();
    let kind = |text| bench.stat(text).unwrap().kind;
    assert_eq!(kind("/"), Kind::Directory);
    assert_eq!(kind("/ada"), Kind::Bucket);
    assert_eq!(kind("/ada/ab"), Kind::Directory);
    assert_eq!(kind("/ada/a"), Kind::File);
    let entry = bench.stat("/ada/a").unwrap();
    let file = entry.file.unwrap();
    assert_eq!((file.size_bytes, file.cluster.as_deref(), entry.owner.as_str()), (100, Some("alpha"), "ada"));
}

#[test]
fn a_version_is_found_at_its_path_until_it_is_released() {
    let mut bench = TestGroup::new();
    let old = bench.put("ada", "/ada/x");
    let new = bench.put("ada", "/ada/x");
    let other = bench.put("ada", "/ada/y");
    let foreign = bench.put("bob", "/bob/x");
    let ask = |bench: &TestGroup, text: &str, version| bench.resolve("ada", text, version).map(|found| found.version);
    assert_eq!(ask(&bench, "/ada/x", None).unwrap(), new);
    assert_eq!(ask(&bench, "/ada/x", Some(new)).unwrap(), new);
    assert_eq!(ask(&bench, "/ada/x", Some(old)).unwrap(), old);
    for wrong in [other, foreign, VersionId::new(999)] {
        assert_eq!(refusal(ask(&bench, "/ada/x", Some(wrong))).code(), "E_NOT_FOUND");
    }
    assert_eq!(refusal(ask(&bench, "/ada", None)).code(), "E_IS_A_DIRECTORY");
    bench.delete("ada", "/ada/x", false);
    assert_eq!(refusal(ask(&bench, "/ada/x", None)).code(), "E_NOT_FOUND");
    assert_eq!(ask(&bench, "/ada/x", Some(new)).unwrap(), new);
    bench.empty_trash_fully();
    assert_eq!(refusal(ask(&bench, "/ada/x", Some(new))).code(), "E_NOT_FOUND");
}

#[test]
fn a_moved_version_is_found_in_its_bucket_until_it_is_released() {
    let mut bench = TestGroup::new();
    let version = bench.put("ada", "/ada/d/x");
    let foreign = bench.put("bob", "/bob/x");
    let ask = |bench: &TestGroup, text: &str, version| {
        let caller = bench.as_caller("ada");
        resolve_moved(&bench.tables, caller, &path(text), version, false, Default::default()).map(|found| found.version)
    };
    bench.rename("ada", "/ada/d", "/ada/e", false);
    bench.make_directory("ada", "/ada/d/x");
    assert_eq!(ask(&bench, "/ada/d/x", version).unwrap(), version);
    for text in ["/ada/d/x", "/bob/x"] {
        assert_eq!(refusal(ask(&bench, text, foreign)).code(), "E_NOT_FOUND");
    }
    bench.delete("ada", "/ada/e", true);
    assert_eq!(ask(&bench, "/ada/d/x", version).unwrap(), version);
    bench.empty_trash_fully();
    assert_eq!(refusal(ask(&bench, "/ada/d/x", version)).code(), "E_NOT_FOUND");
}

#[test]
fn upload_is_visible_to_its_owner_and_not_to_other_users() {
    let mut bench = TestGroup::new();
    let id = bench.open("ada", "/ada/x");
    assert!(get(&bench.tables, bench.as_caller("ada"), id).unwrap().entry.is_none());
    bench.publish(id, 5);
    let shown = get(&bench.tables, bench.as_caller("ada"), id).unwrap();
    assert_eq!(shown.entry.unwrap().file.unwrap().size_bytes, 5);
    let hidden = refusal(get(&bench.tables, bench.as_caller("bob"), id));
    assert_eq!(hidden, Refusal::no_upload(id));
    let none = UploadId::new(77);
    assert_eq!(refusal(get(&bench.tables, bench.as_caller("bob"), none)), Refusal::no_upload(none));
}

#[test]
fn only_old_sessions_with_a_recorded_outcome_can_be_forgotten() {
    let mut bench = TestGroup::new();
    let aborted = bench.open("ada", "/ada/a");
    bench.abort("ada", aborted).unwrap();
    let open = bench.open("ada", "/ada/b");
    bench.put("ada", "/ada/c");
    let at = |bench: &TestGroup, later: u64| {
        let before = (bench.now + later).saturating_sub(WINDOW_MILLIS);
        prunable(&bench.tables, ClusterTime::from_millis(before), 10).unwrap()
    };
    assert!(at(&bench, WINDOW_MILLIS + 60_001).is_empty(), "no outcome is recorded yet");
    session::set_recorded(&bench.tables, aborted).unwrap();
    assert!(at(&bench, 0).is_empty());
    assert_eq!(at(&bench, WINDOW_MILLIS + 60_001), [aborted]);
    assert_eq!(get(&bench.tables, bench.as_caller("ada"), open).unwrap().session.id, open);
}

#[test]
fn the_trash_shows_the_newest_first_and_only_to_its_owner() {
    let mut bench = TestGroup::new();
    for name in ["a", "b/c", "b/d", "e"] {
        bench.put("ada", &format!("/ada/{name}"));
    }
    bench.put("bob", "/bob/x");
    for name in ["a", "b/c", "b/d"] {
        bench.delete("ada", &format!("/ada/{name}"), false);
        bench.now += 1_000;
    }
    bench.delete("bob", "/bob/x", false);
    let shown = |bench: &TestGroup, user: &str, at: &str, limit: usize| {
        let at = path(at);
        let mut before = NUMBER_MAX;
        let mut all = Vec::new();
        loop {
            let asked = trash::read::Listing { parts: false, path: &at, before, limit, rows_max: 2 };
            let page = trash::read::list(&bench.tables, bench.as_caller(user), &asked, bench.time()).unwrap();
            assert!(page.items.len() <= limit);
            all.extend(page.items.into_iter().map(|shown| (shown.item.path, shown.size_bytes)));
            let Some(next) = page.next else {
                return all;
            };
            before = next;
        }
    };
    let paths = |bench: &TestGroup, user: &str, at: &str, limit| {
        shown(bench, user, at, limit).into_iter().map(|(path, _)| path).collect::<Vec<_>>()
    };
    for limit in [1, 2, 10] {
        assert_eq!(paths(&bench, "ada", "/", limit), ["/ada/b/d", "/ada/b/c", "/ada/a"]);
        assert_eq!(paths(&bench, "ada", "/ada/b", limit), ["/ada/b/d", "/ada/b/c"]);
    }
    assert_eq!(shown(&bench, "bob", "/", 10), [("/bob/x".to_owned(), Some(100))]);
    assert_eq!(paths(&bench, "root", "/", 10).len(), 4);
    // Items that are due for release are not listed.
    bench.now += KEEP_MILLIS - 2_000;
    assert_eq!(paths(&bench, "ada", "/ada", 10), ["/ada/b/d"]);
}

#[test]
fn walk_resumes_from_its_position_after_its_time_runs_out() {
    let mut bench = TestGroup::new();
    let all = ["ada/a", "ada/b/1", "ada/b/2", "ada/c/d/e", "bob/x"];
    for name in all {
        let user = name.split('/').next().unwrap();
        bench.put(user, &format!("/{name}"));
    }
    let (mut seen, mut position) = (Vec::new(), None::<String>);
    for _ in 0..100 {
        let start = &Start {
            directory: DirectoryId::new(ROOT),
            view: View::LIVE,
            visible: Visible::everything(),
            markers: true,
        };
        let budget = Budget::expired();
        let mut walk = Walk::<Entry>::new(&bench.tables, start, "", position.as_deref(), budget).unwrap();
        let before = seen.len();
        loop {
            match walk.step().unwrap() {
                Step::File(_) => {
                    seen.push(walk.position().to_owned());
                    assert!(seen.len() <= before + 1, "the walk continued past its deadline");
                }
                Step::Directory(..) | Step::Unnameable(_) => {}
                Step::Paused => break,
                Step::End => {
                    assert_eq!(seen, all);
                    return;
                }
            }
        }
        position = Some(walk.position().to_owned());
    }
    panic!("pagination never ends");
}

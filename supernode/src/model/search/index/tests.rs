//! An indexed search returns the same results as a walk, however far the index lags and whatever happens to its file.

use std::cell::Cell;

use common::encryption::Cipher;
use common::ids::BucketId;
use common::random::Random;
use tempfile::TempDir;

use crate::core::page;
use crate::files::read::list::Listing;
use crate::machine::fixture::{KEEP_MILLIS, TestGroup};
use crate::model::schema::NAME_CHANGES_KEPT;
use crate::model::search::index::{Error, Progress, SearchIndex};
use crate::model::search::query::{Matching, Query};
use crate::model::upgrade::old_levels;
use crate::search::read::{Filter, search};

struct Supernode {
    group: TestGroup,
    index: SearchIndex,
    place: TempDir,
    /// How many pages the index has served.
    indexed_pages: Cell<u32>,
    /// The options of searches.
    matching: Matching,
    directories: bool,
}

impl Supernode {
    /// Creates a supernode with files in `/ada/0` to `/ada/9`, and a complete index.
    fn with_files(files: u32) -> Self {
        let mut group = TestGroup::new();
        for number in 0..files {
            group.put_small("ada", &format!("/ada/{}/file-{number:04}", number % 10), b"");
        }
        Self::of_group(group)
    }

    fn of_group(group: TestGroup) -> Self {
        let place = tempfile::tempdir().unwrap();
        let (index, matching) = (SearchIndex::new(place.path(), Cipher::NONE), Matching::default());
        let supernode = Self { group, index, place, indexed_pages: Cell::new(0), matching, directories: false };
        supernode.catch_up();
        supernode
    }

    fn update(&self) -> Result<Progress, Error> {
        self.index.update(&self.group.tables)
    }

    fn catch_up(&self) {
        while self.update().unwrap() != Progress::Current {}
    }

    fn restart(&mut self) {
        self.index = SearchIndex::new(self.place.path(), Cipher::NONE);
    }

    /// The paths of each page.
    fn pages(&self, (user, at, pattern): (&str, &str, &str), rows: u32, uses_index: bool) -> Vec<Vec<String>> {
        let (at, pattern, tables) =
            (at.parse().unwrap(), Query::parse(pattern, self.matching).unwrap(), &self.group.tables);
        let filter = Filter::by_name(&pattern);
        let index = |buckets: &[BucketId], query: &Query| {
            let ranges = if uses_index { self.index.ranges(tables, buckets, query)? } else { None };
            self.indexed_pages.set(self.indexed_pages.get() + u32::from(ranges.is_some()));
            Ok(ranges)
        };
        let (mut pages, mut after) = (Vec::new(), None);
        while pages.is_empty() || after.is_some() {
            let first = Listing::first_page(&at, 7, rows);
            let asked = Listing { position: after.as_deref(), directories: self.directories, ..first };
            let page = search(tables, self.group.as_caller(user), &asked, &filter, index).unwrap();
            let next = page::position(&page.token).unwrap();
            assert!(next.is_none() || next > after, "every page makes progress");
            after = next;
            pages.push(page.entries.into_iter().map(|entry| entry.path).collect());
        }
        pages
    }

    fn find(&self, pattern: &str) -> Vec<String> {
        self.pages(("ada", "/ada", pattern), 50, true).concat()
    }

    fn rows(&self, table: &str) -> u64 {
        let count = format!("SELECT count(*) FROM {table}");
        raft_server::row::one(self.index.writer.lock().as_ref().unwrap(), &count, []).unwrap()
    }
}

#[test]
fn the_index_changes_no_result() {
    for seed in dbfs_tests::seeds_of_tier(0, 8) {
        let (random, mut supernode) = (Random::seeded(seed), Supernode::with_files(10));
        let below = |end: usize| (random.number() % end as u64) as usize;
        let pick = |from: &[&'static str]| from[below(from.len())];
        let word = || {
            (0..=below(4))
                .map(|_| pick(&["a", "b", "B", "-", "\u{e4}", "A\u{308}", "ß", "S", "\""]))
                .collect::<String>()
        };
        let directory =
            || pick(&["/ada/0/d", "/ada/0/d/d", "/ada/0/d-d", "/ada/0/bd", "/ada/0/ßB", "/ada/d", "/bob/d"]).to_owned();
        let mut files = vec!["/ada/none".to_owned()];
        for _ in 0..500 {
            let new = format!("{}/{}x", if below(3) == 0 { "/ada/0".to_owned() } else { directory() }, word());
            let old = files[below(files.len())].clone();
            let group = &mut supernode.group;
            match below(50) {
                0 => drop(group.rename("root", &directory(), &directory(), false)),
                1 => drop(group.delete("root", &directory(), true)),
                24 => drop(group.make_directory("root", &format!("{new}d"))),
                25 | 26 => {
                    let query = "SELECT coalesce(max(trash_id), 0) FROM trash";
                    let trash_id = raft_server::row::one(&group.tables, query, []).unwrap();
                    group.restore("root", trash_id, "", "");
                }
                2 => {
                    group.now += KEEP_MILLIS;
                    group.expire(100);
                }
                3 => supernode.restart(),
                4 if below(3) == 0 => supernode.index.unusable = true.into(),
                4..10 => drop(group.rename("root", &old, &new, true)),
                10..15 => drop(group.delete("root", &old, false)),
                15..24 => assert!(matches!(supernode.update(), Ok(_) | Err(Error::Outdated))),
                _ => drop(group.put_small("root", &new, b"")),
            }
            files.push(new);
            let (user, at) = [("ada", "/"), ("ada", "/ada/0"), ("root", "/"), ("root", "/ada")][below(4)];
            supernode.matching = Matching { ignore_case: below(2) == 0, words: below(2) == 0 };
            supernode.directories = below(2) == 0;
            let pattern =
                pick(&["W", "W", "Wx", "*W*", "W?*x", "**/d/W*", "d/W", "*d**Wx", "W*/", "x W", "d", "[A-b]W*"]);
            let pattern = pattern.replace('W', &word());
            let (asked, rows) = ((user, at, pattern.as_str()), [1, 5, 1000][below(3)]);
            let walked = supernode.pages(asked, 1000, false).concat();
            assert_eq!(supernode.pages(asked, rows, true).concat(), walked, "seed {seed}: {asked:?}");
        }
        assert!(supernode.indexed_pages.get() > 100, "seed {seed}");
    }
}

#[test]
fn rare_name_is_found_in_one_page_before_and_after_indexing() {
    let mut supernode = Supernode::with_files(1000);
    supernode.group.put_small("ada", "/ada/9/quiz", b"");
    for _ in ["before the index has it", "after"] {
        for pattern in ["q", "qu", "uiz", "q*z"] {
            assert_eq!(supernode.pages(("ada", "/", pattern), 50, true), [["/ada/9/quiz"]], "{pattern}");
        }
        supernode.restart();
        assert_eq!(supernode.update().unwrap(), Progress::Current, "a restart builds nothing");
    }
    assert!(supernode.pages(("ada", "/", "quiz"), 50, false).len() > 5);
}

#[test]
fn renamed_directory_is_found_in_one_page_before_and_after_indexing() {
    let mut supernode = Supernode::with_files(1000);
    (supernode.matching, supernode.directories) = (Matching { ignore_case: true, words: true }, true);
    assert_eq!(supernode.group.rename("ada", "/ada/9", "/ada/8/Große Pla\u{308}ne", false), "ok");
    for _ in ["before the index has it", "after"] {
        assert_eq!(supernode.pages(("ada", "/", "PLÄNE gross"), 50, true), [["/ada/8/Große Pla\u{308}ne"]]);
        assert_eq!(supernode.pages(("root", "/", "BOB"), 50, true), [["/bob"]]);
        supernode.catch_up();
    }
}

#[test]
fn index_from_before_directories_were_logged_is_rebuilt() {
    let mut supernode = Supernode::of_group(TestGroup::at_level(old_levels::PUBLIC_READ));
    supernode.group.make_directory("ada", "/ada/a/b/c/quiz");
    supernode.group.migrate(old_levels::BROWSING);
    supernode.directories = true;
    assert_eq!(supernode.find("quiz"), ["/ada/a/b/c/quiz"]);
    assert!(matches!(supernode.update(), Err(Error::Outdated)));
    supernode.catch_up();
    assert_eq!((supernode.find("quiz").len(), supernode.indexed_pages.get()), (1, 1));
}

#[test]
fn files_of_other_users_do_not_affect_search_pagination() {
    let mut supernode = Supernode::with_files(200);
    let pages = |supernode: &Supernode| supernode.pages(("ada", "/", "17"), 3, true);
    let alone = pages(&supernode);
    for number in 0..50 {
        supernode.group.put_small("bob", &format!("/bob/{number}/17"), b"");
    }
    assert_eq!(pages(&supernode), alone);
    supernode.catch_up();
    assert_eq!(pages(&supernode), alone);
}

#[test]
fn removed_names_leave_the_index() {
    let mut supernode = Supernode::with_files(200);
    for number in 0..200 {
        assert_eq!(supernode.group.delete("ada", &format!("/ada/{}/file-{number:04}", number % 10), false), "ok");
        supernode.catch_up();
    }
    for number in 0..10 {
        assert_eq!(supernode.group.delete("ada", &format!("/ada/{number}"), true), "ok");
    }
    supernode.catch_up();
    assert_eq!((supernode.rows("blocks"), supernode.rows("documents")), (0, 0));
    assert_eq!(supernode.group.count("name_changes"), i64::from(NAME_CHANGES_KEPT));
}

/// Installing a snapshot or restoring a backup replaces the tables, but not the index.
#[test]
fn index_that_does_not_match_its_tables_is_rebuilt() {
    for files_of_the_index in [50, 401, 450] {
        let mut supernode = Supernode::with_files(files_of_the_index);
        supernode.group = Supernode::with_files(400).group;
        supernode.group.put_small("ada", "/ada/9/quiz", b"");
        assert_eq!((supernode.find("quiz").len(), supernode.find("0059").len()), (1, 1));
        assert!(matches!(supernode.update(), Err(Error::Outdated)));
        supernode.catch_up();
        assert_eq!(supernode.pages(("ada", "/ada", "quiz"), 50, true), [["/ada/9/quiz"]]);
    }
}

#[test]
fn damaged_index_hides_no_files_and_is_rebuilt() {
    let mut supernode = Supernode::with_files(300);
    let path = supernode.index.path.clone();
    supernode.restart();
    let sound = std::fs::read(&path).unwrap();
    for at in (4000..sound.len()).step_by(4096) {
        supernode.restart();
        let mut damaged = sound.clone();
        damaged[at] ^= 1;
        std::fs::write(&path, damaged).unwrap();
        assert!(!matches!(supernode.update(), Err(Error::Tables(_))), "index damage is not fatal");
        assert_eq!(supernode.find("0299"), ["/ada/9/file-0299"]);
        supernode.catch_up();
        assert_eq!(supernode.pages(("ada", "/ada", "0299"), 50, true), [["/ada/9/file-0299"]]);
    }
}

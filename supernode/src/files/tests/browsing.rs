//! Tests sorted listings and the details of entries.

use proto::names::v1::{EntryDetails, ListOrder};
use proto::names_log::v1::change_access::Change;
use proto::rights::Rights;

use crate::access::tests::shares::link;
use crate::core::page;
use crate::core::permission::Caller;
use crate::files::read::details::add_details;
use crate::files::read::list::{Listing, Page};
use crate::files::read::sorted::{Order, SORTED_ENTRIES_MAX, sorted};
use crate::machine::fixture::{TestGroup, WINDOW_MILLIS};
use crate::model::error::split_refusal;
use crate::model::names::entry::stat;
use crate::model::upgrade::old_levels;

const BY_NAME: Order = Order { by: ListOrder::Name, descending: false };
const BY_SIZE: Order = Order { by: ListOrder::Size, descending: false };

/// A page of two entries of `/ada`, or the code of the refusal.
fn page(group: &TestGroup, user: &str, (prefix, order): (&str, Order), token: &str) -> Result<Page, String> {
    let path = "/ada".parse().unwrap();
    let position = page::position(token).unwrap();
    let asked = Listing { prefix, position: position.as_deref(), ..Listing::first_page(&path, 2, 1) };
    let page = split_refusal(sorted(&group.tables, group.as_caller(user), &asked, order)).unwrap();
    page.map_err(|refusal| refusal.code().to_owned())
}

fn names_of(page: &Page) -> Vec<String> {
    page.entries.iter().map(|entry| entry.path["/ada/".len()..].to_owned()).collect()
}

fn names(group: &TestGroup, user: &str, prefix: &str, order: Order) -> Vec<String> {
    let (mut token, mut all) = (String::new(), Vec::new());
    loop {
        let page = page(group, user, (prefix, order), &token).unwrap();
        all.extend(names_of(&page));
        if page.token.is_empty() {
            assert_eq!(page.total, Some(all.len() as u64));
            return all;
        }
        token = page.token;
    }
}

fn details(group: &TestGroup, caller: Caller, path: &str) -> EntryDetails {
    let mut entries = [stat(&group.tables, caller, &path.parse().unwrap()).unwrap()];
    add_details(&group.tables, caller, group.time(), &mut entries).unwrap();
    *entries[0].details.take().unwrap()
}

#[test]
fn names_sort_naturally() {
    let (nines, power) = ("9".repeat(200), format!("1{}", "0".repeat(200)));
    let mut expected = vec!["0", "00", "9", &nines, &power, "a", "A\u{308}b", "ac", "\u{e4}d", "B", "IMG_002", "IMG_2"];
    expected.extend(["img_2", "IMG_2a", "img_10", "IMG_100", "IMG_a", "v1.9", "v1.10", "z"]);
    let mut group = TestGroup::new();
    for name in &expected {
        group.put_small("ada", &format!("/ada/{name}"), b"");
    }
    assert_eq!(names(&group, "ada", "", BY_NAME), expected);
    assert_eq!(names(&group, "ada", "v1", BY_NAME), ["v1.9", "v1.10"]);
    expected.reverse();
    assert_eq!(names(&group, "ada", "", Order { descending: true, ..BY_NAME }), expected);
}

fn with_sizes() -> TestGroup {
    let mut group = TestGroup::new();
    for (name, size) in [("z", 5), ("y/big/f", 90), ("y/open/f", 1), ("x/f", 20), ("f10", 7), ("f9", 7)] {
        group.now += 10;
        assert_eq!(group.try_put("ada", &format!("/ada/{name}"), size), "ok");
    }
    group
}

#[test]
fn directories_come_first_and_have_the_size_of_their_content() {
    let mut group = with_sizes();
    assert_eq!(names(&group, "ada", "", BY_SIZE), ["x", "y", "z", "f9", "f10"]);
    assert_eq!(names(&group, "ada", "", Order { descending: true, ..BY_SIZE }), ["y", "x", "f10", "f9", "z"]);
    assert_eq!(names(&group, "ada", "", Order { by: ListOrder::Modified, ..BY_SIZE }), ["y", "x", "z", "f10", "f9"]);
    group.grant("ada", "/ada/x", "bob", Rights::LIST);
    group.grant("ada", "/ada/y/open", "bob", Rights::LIST);
    assert_eq!(names(&group, "bob", "", BY_SIZE), ["y", "x"], "the size of y is hidden");
}

#[test]
fn sorted_listing_continues_after_its_last_entry_is_deleted() {
    let mut group = with_sizes();
    let first = page(&group, "ada", ("", BY_SIZE), "").unwrap();
    let second = page(&group, "ada", ("", BY_SIZE), &first.token).unwrap();
    assert_eq!(names_of(&second), ["z", "f9"]);
    group.delete("ada", "/ada/f9", false);
    group.try_put("ada", "/ada/earlier", 1);
    assert_eq!(names_of(&page(&group, "ada", ("", BY_SIZE), &second.token).unwrap()), ["f10"]);
    for token in [second.token, page::token("f9")] {
        assert_eq!(page(&group, "ada", ("", BY_NAME), &token).unwrap_err(), "E_PAGE_TOKEN");
    }
}

#[test]
fn only_listed_entries_count_towards_the_limit_of_sorting() {
    let mut group = TestGroup::new();
    for number in 0..=SORTED_ENTRIES_MAX {
        group.make_directory("ada", &format!("/ada/{number}"));
    }
    group.grant("ada", "/ada/1", "bob", Rights::LIST);
    assert_eq!(page(&group, "ada", ("", BY_NAME), "").unwrap_err(), "E_TOO_MANY_ENTRIES");
    assert_eq!(names(&group, "ada", "9", BY_NAME), ["9"]);
    assert_eq!(names(&group, "bob", "", BY_NAME), ["1"]);
}

#[test]
fn markers_are_not_counted_even_if_they_are_older_than_the_level() {
    let mut group = TestGroup::at_level(old_levels::PUBLIC_READ);
    for (key, content) in [("a/", ""), ("a/b/", ""), ("a/b/f", "123"), ("a/c/", "4")] {
        group.put_key("ada", key, content.as_bytes()).unwrap();
    }
    group.migrate(old_levels::BROWSING);
    group.put_key("ada", "a/b/new/", b"").unwrap();
    let files = |group: &TestGroup, path| details(group, group.as_caller("ada"), path).files.unwrap();
    assert_eq!(["/ada", "/ada/a", "/ada/a/b"].map(|path| files(&group, path)), [2, 2, 1]);
    assert_eq!(group.rename("ada", "/ada/a/b", "/ada/b", false), "ok");
    assert_eq!(["/ada", "/ada/a", "/ada/b"].map(|path| files(&group, path)), [2, 1, 1]);
    assert_eq!(group.delete("ada", "/ada/b", true), "ok");
    assert_eq!(files(&group, "/ada"), 1);
    group.empty_trash_fully();
    assert_eq!(group.rename("ada", "/ada/a", "/ada/z", false), "ok");
    group.check_accounts();
}

#[test]
fn details_show_only_what_the_caller_may_know() {
    let mut group = with_sizes();
    group.grant("ada", "/ada/y/open", "bob", Rights::PUBLIC);
    group.grant("ada", "/ada/x", "*", Rights::LIST);
    assert_eq!(group.change("ada", Change::CreateShare(link(1, "/ada/y/open"))), "ok");
    let (ada, bob) = (group.as_caller("ada"), group.as_caller("bob"));
    let open = EntryDetails { files: Some(1), bytes: Some(1), rights: Rights::PUBLIC.bits(), ..Default::default() };
    let of_owner = EntryDetails { rights: Rights::ALL.bits(), granted: true, linked: true, ..open };
    assert_eq!([ada, bob].map(|caller| details(&group, caller, "/ada/y/open")), [of_owner, open]);
    let recipient = group.as_caller(&format!("ada:{}", link(1, "").key_id));
    assert_eq!(details(&group, recipient, "/ada/y/open"), open);
    for caller in [bob, recipient, Caller::anonymous().with_public(true)] {
        assert_eq!(details(&group, caller, "/ada"), EntryDetails::default());
    }
    assert_eq!(details(&group, Caller::anonymous().with_public(true), "/ada/x").bytes, Some(20));
    for path in ["/ada/x", "/ada/y", "/ada/y/open/f"] {
        let found = details(&group, ada, path);
        assert!(!found.granted && !found.linked, "{path}");
    }
    group.now += 3 * WINDOW_MILLIS;
    assert!(!details(&group, ada, "/ada/y/open").linked);
}

#[test]
fn only_a_caller_who_may_delete_learns_that_hidden_links_and_grants_exist() {
    let mut group = with_sizes();
    group.grant("ada", "/ada", "bob", Rights::PUBLIC);
    group.grant("ada", "/ada/x", "*", Rights::LIST);
    group.grant("ada", "/ada/y", "bob", Rights::WRITE);
    assert_eq!(group.change("ada", Change::CreateShare(link(1, "/ada/y/open"))), "ok");
    assert_eq!(group.change("bob", Change::CreateShare(link(2, "/ada/x"))), "ok");
    let hidden = |group: &TestGroup, user, path| {
        let found = details(group, group.as_caller(user), path);
        (found.hidden_links, found.hidden_grants)
    };
    assert_eq!(hidden(&group, "bob", "/ada"), (false, false));
    assert_eq!(hidden(&group, "ada", "/ada"), (false, false));

    group.grant("ada", "/ada", "bob", Rights::PUBLIC.union(Rights::DELETE));
    assert_eq!(hidden(&group, "bob", "/ada/x"), (false, true));
    assert_eq!(hidden(&group, "bob", "/ada/y"), (true, false));
    assert_eq!(hidden(&group, "bob", "/ada/y/open"), (true, false));
    assert_eq!(hidden(&group, "bob", "/ada/y/open/f"), (false, false));
    group.now += 3 * WINDOW_MILLIS;
    assert_eq!(hidden(&group, "bob", "/ada/y"), (false, false));
}

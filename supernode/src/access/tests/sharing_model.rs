//! Applies random grants, memberships, uploads, renames and deletions, and compares every caller's view with a simple
//! model (P9). `DBFS_SEED` selects the sequence.

use std::collections::{BTreeMap, BTreeSet};

use common::encryption::Cipher;
use common::random::Random;
use common::time::ClusterTime;
use proto::names::v1::ListOrder;
use proto::names_log::v1::change_access::Change;
use proto::rights::Rights;

use crate::core::page;
use crate::core::permission::Caller;
use crate::files::read::details::add_details;
use crate::files::read::list::{Listing, Page, flat, recursive};
use crate::files::read::sorted::{Order, sorted};
use crate::machine::fixture::TestGroup;
use crate::model::error::ApplyError;
use crate::model::names::entry;
use crate::model::search::index::SearchIndex;
use crate::model::search::query::{Matching, Query};
use crate::model::versions::resolve;
use crate::search::read::{Filter, search};
use crate::search::tests::sum_pages;
use crate::trash;

/// Names that are prefixes of each other, and that sort on both sides of the slash.
const NAMES: [&str; 3] = ["doc", "doc-b", "docs"];

/// A user, or one of their keys.
#[derive(Clone)]
struct Actor {
    login: String,
    user: &'static str,
    scope: &'static str,
    allows: Rights,
    /// Whether the grants to everyone count.
    public: bool,
}

#[derive(Default)]
struct Model {
    /// Each path, and whether it is a file.
    entries: BTreeMap<String, bool>,
    grants: BTreeMap<(String, &'static str), Rights>,
    team: BTreeSet<&'static str>,
    trash: Vec<String>,
    /// The users who have deleted an entry of each directory. No time passes, so their series never end.
    deleters: BTreeMap<String, BTreeSet<&'static str>>,
}

fn within(path: &str, top: &str) -> bool {
    top == "/" || format!("{path}/").starts_with(&format!("{top}/"))
}

fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).map(|(slash, _)| &path[..slash])
}

impl Model {
    fn may(&self, actor: &Actor, path: &str, right: Rights) -> bool {
        let holds = |grantee: &str| grantee == actor.user || (grantee == "@team" && self.team.contains(actor.user));
        let is_public = |top: &str| actor.public && !self.is_file(top);
        let applies = |top: &str, to: &str| within(path, top) && (holds(to) || (to == "*" && is_public(top)));
        let granted = self.grants.iter().any(|((top, to), rights)| applies(top, to) && rights.contains(right));
        let owns = actor.user == "root" || within(path, &format!("/{}", actor.user));
        (owns || granted) && within(path, actor.scope) && actor.allows.contains(right)
    }

    /// Whether the actor may list `path` or something below it.
    fn may_list_below(&self, actor: &Actor, path: &str) -> bool {
        let mut tops = self.grants.keys().map(|(top, _)| top.as_str()).chain([path, actor.scope]);
        path == "/" || tops.any(|top| within(top, path) && self.may(actor, top, Rights::LIST))
    }

    fn is_visible(&self, actor: &Actor, path: &str) -> bool {
        self.entries.get(path).is_some_and(|is_file| {
            if *is_file { self.may(actor, path, Rights::LIST) } else { self.may_list_below(actor, path) }
        })
    }

    fn is_file(&self, path: &str) -> bool {
        self.entries.get(path) == Some(&true)
    }

    fn is_below_file(&self, path: &str) -> bool {
        ancestors(path).any(|above| self.is_file(above))
    }

    fn insert(&mut self, path: &str, is_file: bool) {
        self.entries.extend(ancestors(path).map(|above| (above.to_owned(), false)));
        self.trash.extend(self.entries.insert(path.to_owned(), is_file).map(|_| path.to_owned()));
    }

    fn take(&mut self, top: &str) -> Vec<(String, bool)> {
        self.entries.extract_if(.., |path, _| within(path, top)).collect()
    }

    /// An empty directory enters the trash only if `user` has deleted entries of it, as `rm -r` does.
    fn delete(&mut self, user: &'static str, top: &str) {
        let is_empty_directory = self.take(top) == [(top.to_owned(), false)];
        if !is_empty_directory || self.deleters.get(top).is_some_and(|users| users.contains(user)) {
            self.trash.push(top.to_owned());
        }
        self.deleters.retain(|path, _| !within(path, top));
        self.deleters.entry(ancestors(top).last().unwrap().to_owned()).or_default().insert(user);
    }

    fn rename(&mut self, from: &str, to: &str) {
        for (old, is_file) in self.take(from) {
            let new = old.replacen(from, to, 1);
            self.insert(&new, is_file);
            if let Some(users) = self.deleters.remove(&old) {
                self.deleters.insert(new, users);
            }
        }
    }
}

struct Run {
    group: TestGroup,
    model: Model,
    random: Random,
    index: SearchIndex,
}

impl Run {
    fn pick<'a, T>(&self, items: &'a [T]) -> &'a T {
        &items[self.random.below(items.len() as u64) as usize]
    }

    fn path(&self, bucket: &str, depths: &[usize]) -> String {
        (0..*self.pick(depths)).fold(bucket.to_owned(), |path, _| format!("{path}/{}", self.pick(&NAMES)))
    }

    /// Tries one change, and returns whether it was accepted.
    fn change(&mut self, actor: &Actor) -> bool {
        let bucket = self.pick(&["/ada", "/ada", "/bob"]);
        let [path, to] = [(); 2].map(|()| self.path(bucket, &[1, 2, 2, 3, 3, 3]));
        let (top, grantee) = (self.path(bucket, &[0, 1, 1, 2, 2, 2]), *self.pick(&["ada", "bob", "@team", "*"]));
        let Self { group, model, random, .. } = self;
        let (exists, kind) = (model.entries.contains_key(&path), random.below(12));
        let (code, expected) = match kind {
            0 => {
                let joins = !model.team.remove(actor.user);
                model.team.extend(joins.then_some(actor.user));
                (group.set_member("team", actor.user, joins), true)
            }
            1..=3 => {
                let rights = Rights::from_known_bits((random.below(32) * random.below(2)) as u32);
                let rights = if grantee == "*" { rights.intersection(Rights::PUBLIC) } else { rights };
                let is_new =
                    !rights.is_empty() && model.grants.get(&(top.clone(), grantee)).is_none_or(|old| old.is_empty());
                let allowed = model.may(actor, &top, Rights::MANAGE)
                    && !(is_new && ((grantee == "*" && model.is_file(&top)) || model.is_below_file(&top)));
                model.grants.extend(allowed.then(|| ((top.clone(), grantee), rights)));
                (group.grant(&actor.login, &top, grantee, rights), allowed)
            }
            4 => {
                let allowed = exists && model.may(actor, &path, Rights::DELETE);
                if allowed {
                    model.delete(actor.user, &path);
                }
                (group.delete(&actor.login, &path, true), allowed)
            }
            5..=7 => {
                let is_free = !model.entries.contains_key(&to) && !model.is_below_file(&to) && !within(&to, &path);
                let needs = [(&path, Rights::READ), (&path, Rights::DELETE), (&to, Rights::WRITE)];
                let allowed =
                    exists && (is_free || path == to) && needs.iter().all(|(at, right)| model.may(actor, at, *right));
                if allowed {
                    model.rename(&path, &to);
                }
                (group.rename(&actor.login, &path, &to, false), allowed)
            }
            _ => {
                let allowed = model.may(actor, &path, Rights::WRITE)
                    && !model.is_below_file(&path)
                    && exists == model.is_file(&path);
                if allowed {
                    model.insert(&path, true);
                }
                (group.try_put(&actor.login, &path, 1), allowed)
            }
        };
        assert_eq!(code == "ok", expected, "change {kind} by {} at {path}, {to} or {top}: {code}", actor.login);
        expected
    }

    /// Collects all pages, and checks that no page token names a hidden path.
    fn pages(
        &self,
        actor: &Actor,
        at: &str,
        read: impl Fn(&Listing<'_>) -> Result<Page, ApplyError>,
    ) -> Option<Vec<String>> {
        let (path, mut after, mut found) = (at.parse().unwrap(), None::<String>, Vec::new());
        loop {
            let first = Listing::first_page(&path, *self.pick(&[1, 3, 100]), *self.pick(&[2, 1000]));
            let page = read(&Listing { position: after.as_deref(), ..first }).ok()?;
            found.extend(page.entries.into_iter().map(|entry| entry.path));
            after = page::position(&page.token).unwrap();
            let Some(position) = &after else { return Some(found) };
            let named = path.join(position.trim_end_matches('/')).unwrap();
            assert!(self.model.may_list_below(actor, named.as_str()), "a token shows {named} to {}", actor.login);
        }
    }

    fn compare(&self, actor: &Actor, at: &str) {
        let (model, tables, own_caller) = (&self.model, &self.group.tables, self.group.as_caller(&actor.login));
        // Grants to everyone count for reads below `/`, and never for the trash.
        let (own, caller, actor) = (actor, own_caller.with_public(true), &Actor { public: at != "/", ..actor.clone() });
        let (path, case) = (at.parse().unwrap(), format!("{} at {at}", actor.login));
        let reads = model.may(actor, at, Rights::READ) && model.entries.contains_key(at);
        assert_eq!(
            resolve::resolve(tables, caller, &path, None, Default::default()).is_ok(),
            reads && model.is_file(at),
            "read: {case}"
        );
        let is_shown = at == "/" || model.is_visible(actor, at);
        assert_eq!(entry::stat(tables, caller, &path).is_ok(), reads || is_shown, "stat: {case}");

        let expected = |keep: &dyn Fn(&str) -> bool| {
            let below =
                model.entries.keys().filter(|path| within(path, at) && model.is_visible(actor, path) && keep(path));
            (is_shown && !model.is_file(at)).then(|| below.cloned().collect::<Vec<_>>())
        };
        let children = expected(&|path| ancestors(path).last().unwrap_or("/") == at);
        assert_eq!(self.pages(actor, at, |asked| flat(tables, caller, asked)), children, "list: {case}");
        let files = expected(&|path| model.is_file(path));
        assert_eq!(self.pages(actor, at, |asked| recursive(tables, caller, asked)), files, "list -r: {case}");
        let pattern = Query::parse("docs", Matching::default()).unwrap();
        let filter = Filter::by_name(&pattern);
        let found = self.pages(actor, at, |asked| {
            search(tables, caller, asked, &filter, |buckets, texts| self.index.ranges(tables, buckets, texts))
        });
        assert_eq!(found, expected(&|path| model.is_file(path) && path.ends_with("docs")), "search: {case}");
        if self.random.below(4) == 0 {
            self.compare_sums(caller, at, files.as_deref());

            let pattern = Query::parse("S doC", Matching { ignore_case: true, words: true }).unwrap();
            let filter = Filter::by_name(&pattern);
            let found = self.pages(actor, at, |asked| {
                let asked = Listing { directories: true, ..asked.clone() };
                search(tables, caller, &asked, &filter, |buckets, query| self.index.ranges(tables, buckets, query))
            });
            let by_name = |mut paths: Vec<String>| {
                paths.sort();
                paths
            };
            assert_eq!(
                found.map(by_name),
                expected(&|path| path != at && path.ends_with("docs")),
                "search -iwd: {case}"
            );

            let order = Order { by: ListOrder::Size, descending: true };
            let asked = Listing::first_page(&path, 9, 1);
            let mut listed = sorted(tables, caller, &asked, order).ok().map(|page| page.entries);
            for entry in listed.iter_mut().flatten() {
                let caller = caller.with_public(actor.public);
                add_details(tables, caller, ClusterTime::default(), std::slice::from_mut(entry)).unwrap();
                let files =
                    model.entries.iter().filter(|(path, is_file)| **is_file && within(path, &entry.path)).count();
                let has_totals = entry.file.is_none() && model.may(actor, &entry.path, Rights::LIST);
                assert_eq!(entry.details.take().unwrap().files, has_totals.then_some(files as u64), "totals: {case}");
            }
            let listed = listed.map(|entries| by_name(entries.into_iter().map(|entry| entry.path).collect()));
            assert_eq!(listed, children, "sorted: {case}");
        }
        self.compare_trash(own, at);
    }

    /// `listed` has the files that `caller` may list, if `at` is a directory that the caller may see.
    fn compare_sums(&self, caller: Caller, at: &str, listed: Option<&[String]>) {
        let Some(listed) = listed else { return };
        let pages = sum_pages(&self.group, caller, at, 2);
        let summed: u64 = pages.iter().flat_map(|page| &page.owners).map(|sum| sum.files).sum();
        assert_eq!(summed, listed.len() as u64, "sums: {caller:?} at {at}");
        for total in pages.iter().filter_map(|page| page.progress?.total_files) {
            assert_eq!(total, summed, "progress: {caller:?} at {at}");
        }
    }

    fn compare_trash(&self, actor: &Actor, at: &str) {
        let model = &self.model;
        let tables = &self.group.tables;
        let caller = self.group.as_caller(&actor.login);
        let path = at.parse().unwrap();
        let mut items = Vec::new();
        let mut next = Some(raft_server::row::NUMBER_MAX);
        while let Some(before) = next {
            let asked = trash::read::Listing { path: &path, before, limit: 4, rows_max: 7, parts: false };
            let page = trash::read::list(tables, caller, &asked, ClusterTime::default()).unwrap_or_default();
            items.extend(page.items.into_iter().map(|listed| listed.item.path));
            next = page.next;
        }
        let trashed = model.trash.iter().rev().filter(|path| within(path, at) && model.may(actor, path, Rights::LIST));
        assert_eq!(items, trashed.cloned().collect::<Vec<_>>(), "trash: {} at {at}", actor.login);
    }
}

#[test]
fn reads_and_changes_of_every_caller_match_the_model() {
    let (random, mut accepted) = (Random::seeded(dbfs_tests::seed(1)), 0);
    for _ in 0..8 {
        let (mut group, directory) = (TestGroup::new(), tempfile::tempdir().unwrap());
        group.change("root", Change::CreateGroup("team".into()));
        let user =
            |user: &'static str| Actor { login: user.into(), user, scope: "/", allows: Rights::ALL, public: false };
        let mut actors = Vec::from(["root", "ada", "bob"].map(user));
        group.grant("ada", "/ada", "bob", Rights::LIST);
        for (user, scope) in [("root", "/ada/doc/docs"), ("bob", "/ada/doc"), ("ada", "/")] {
            let allows = Rights::from_known_bits((1 + random.below(31)) as u32);
            actors.push(Actor {
                login: group.create_key(user, scope, allows).unwrap(),
                user,
                scope,
                allows,
                public: false,
            });
        }
        group.grant("ada", "/ada", "bob", Rights::NONE);
        let model = Model {
            entries: ["/ada", "/bob", "/root"].map(|path| (path.to_owned(), false)).into(),
            ..Model::default()
        };
        let mut run =
            Run { group, model, random: random.clone(), index: SearchIndex::new(directory.path(), Cipher::NONE) };
        for step in 0..300 {
            if step % 20 == 0 {
                run.index.update(&run.group.tables).unwrap();
            }
            accepted += u32::from(run.change(run.pick(&actors)));
            run.compare(run.pick(&actors), "/");
            run.compare(run.pick(&actors), &run.path(run.pick::<&str>(&["/ada", "/bob"]), &[0, 1, 2, 3]));
        }
        run.group.check_accounts();
    }
    assert!(accepted > 400, "only {accepted} changes were accepted");
}

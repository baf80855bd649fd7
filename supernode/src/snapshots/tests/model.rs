//! Under random changes, a snapshot keeps answering every query as the live bucket did when it was taken.

use std::collections::{BTreeMap, BTreeSet};

use common::path::RemotePath;
use common::time::ClusterTime;
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop, prop_oneof};
use proptest::proptest;
use proto::buckets::v1::difference::Kind;
use proto::mounts::v1::{LookupRequest, Place, ReadDirectoryRequest};
use proto::names::v1::ListOrder;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1::change::Action;
use proto::objects::v1::{CopyFile, ListObjectsRequest, Pair, Tags, Unit};

use crate::files::read::details::add_details;
use crate::files::read::list::{self, Listing, Page};
use crate::files::read::sorted::{Order, sorted};
use crate::machine::fixture::TestGroup;
use crate::model::error::ApplyError;
use crate::model::names::entry::{self, Entry};
use crate::model::names::walk::Budget;
use crate::mounts::read::nodes;
use crate::objects::read::list::objects;

#[derive(Clone, Debug)]
enum Step {
    Put(String),
    PutKey(String),
    DeleteKey(String),
    Tag(String),
    MakeDirectory(String),
    Move(String, String),
    Copy(String, String),
    Delete(String),
    /// The number selects a trash item, or in the later steps a snapshot.
    Undelete(usize),
    ReleaseTrash,
    Snapshot,
    DeleteSnapshot(usize),
    Maintain,
    Restore(usize, Option<String>),
}

fn step() -> impl Strategy<Value = Step> {
    let join = |names: &'static [&'static str]| {
        prop::collection::vec(prop::sample::select(names), 1..4).prop_map(|names| names.join("/"))
    };
    let path = || join(&["a", "a-b", "c"]).prop_map(|path| format!("/ada/{path}"));
    let key = || join(&["a", "a", "c", ""]).prop_filter("empty", |key| !key.is_empty());
    prop_oneof![
        6 => path().prop_map(Step::Put),
        3 => key().prop_map(Step::PutKey),
        1 => key().prop_map(Step::DeleteKey),
        2 => key().prop_map(Step::Tag),
        2 => path().prop_map(Step::MakeDirectory),
        8 => (path(), path()).prop_map(|(from, to)| Step::Move(from, to)),
        2 => (path(), path()).prop_map(|(from, to)| Step::Copy(from, to)),
        4 => path().prop_map(Step::Delete),
        1 => any::<usize>().prop_map(Step::Undelete),
        2 => Just(Step::ReleaseTrash),
        4 => Just(Step::Snapshot),
        1 => any::<usize>().prop_map(Step::DeleteSnapshot),
        1 => Just(Step::Maintain),
        1 => (any::<usize>(), prop::option::of(join(&["a", "c"]))).prop_map(|(number, path)| Step::Restore(number, path)),
    ]
}

/// All pages of a listing.
fn pages(path: &RemotePath, query: impl Fn(&Listing<'_>) -> Result<Page, ApplyError>) -> Vec<Entry> {
    Listing { directories: true, ..Listing::first_page(path, 2, 1000) }.all_pages(query)
}

/// The content and the tags.
type File = (Vec<u8>, Vec<Pair>);

/// What readers see of a bucket, with paths in `/ada`.
#[derive(Debug, PartialEq)]
struct Observation {
    keys: BTreeMap<String, File>,
    /// `None` for directories.
    paths: BTreeMap<String, Option<File>>,
    sizes: BTreeMap<u64, u64>,
    answers: Vec<String>,
}

fn observe(group: &TestGroup, bucket: &str) -> Observation {
    let (tables, ada, top) = (&group.tables, group.as_caller("ada"), format!("/{bucket}").parse().unwrap());
    let mut seen =
        Observation { keys: BTreeMap::new(), paths: BTreeMap::new(), sizes: BTreeMap::new(), answers: Vec::new() };
    let mut all = pages(&top, |asked| list::recursive(tables, ada, asked));
    all.push(entry::stat(tables, ada, &top).unwrap());
    add_details(tables, ada, ClusterTime::default(), &mut all).unwrap();
    for mut entry in all {
        entry.details.as_mut().unwrap().rights = 0;
        seen.answers.push(format!("{entry:?}"));
        let (path, tags) = (entry.path.parse().unwrap(), |file: entry::File| file.attributes.unwrap_or_default().tags);
        seen.sizes.extend(entry.file.as_ref().map(|file| (file.version.get(), file.size_bytes)));
        let file = entry.file.map(|file| (group.read(&entry.path, None).unwrap(), tags(file)));
        if file.is_none() {
            let order = Order { by: ListOrder::Size, descending: true };
            seen.answers.push(format!("{:?}", pages(&path, |asked| list::flat(tables, ada, asked))));
            seen.answers.push(format!("{:?}", pages(&path, |asked| sorted(tables, ada, asked, order))));
        }
        seen.paths.insert(entry.path.replacen(bucket, "ada", 1), file);
    }
    let request = ListObjectsRequest { bucket: bucket.into(), limit: 1000, ..Default::default() };
    for object in objects(tables, ada, &request).unwrap().0 {
        seen.answers.push(format!("{object:?}"));
        seen.keys.insert(object.key, (group.read(&object.entry.path, None).unwrap(), object.attributes.tags));
    }
    let place = Some(Place { directory: proto::mounts::ROOT_NUMBER, name: bucket.into() });
    let request = LookupRequest { place, ..Default::default() };
    let mut nodes = Vec::from_iter(nodes::lookup(tables, ada, &request, ClusterTime::default()).unwrap().0.node);
    while let Some(node) = nodes.pop() {
        let (entry, mut inode) = (node.entry.unwrap(), node.inode.unwrap());
        if entry.version == 0 {
            let request = ReadDirectoryRequest { directory: inode.number, ..Default::default() };
            nodes.extend(nodes::read_directory(tables, ada, &request, 1000, Budget::rows(1000)).unwrap().nodes);
        }
        inode.number = 0;
        seen.answers.push(format!("{} {} {inode:?}", entry.path, entry.version));
    }
    let of_mounts = format!("/{}", bucket.replace("--at--", "@"));
    seen.answers
        .iter_mut()
        .for_each(|answer| *answer = answer.replace(&format!("/{bucket}"), "/ada").replace(&of_mounts, "/ada"));
    seen
}

/// Checks that the differences explain every entry of both states, and report no other.
fn check_diff(group: &TestGroup, (from, old): (&str, &Observation), (to, new): (&str, &Observation)) {
    let all = group.differences(from, to, "");
    let has = |kind: Kind, path: &str| all.iter().any(|it| it.kind() == kind && it.path == path);
    let moves: Vec<_> = all.iter().filter(|it| it.kind() == Kind::Moved).map(|it| (&it.from_path, &it.path)).collect();
    let follow = |path: &str, pairs: &mut dyn Iterator<Item = (&String, &String)>| {
        let below = |top: &str| path.strip_prefix(top).filter(|rest| rest.is_empty() || rest.starts_with('/'));
        let nearest = pairs.filter_map(|(top, other)| Some((below(top)?, other))).min_by_key(|(rest, _)| rest.len());
        nearest.map_or_else(|| path.to_owned(), |(rest, other)| format!("{other}{rest}"))
    };
    for (path, file) in &new.paths {
        let origin = follow(path, &mut moves.iter().map(|(from, to)| (*to, *from)));
        assert!(
            has(Kind::Added, path) || has(Kind::Changed, path) || old.paths.get(&origin) == Some(file),
            "{path}: {all:#?}"
        );
    }
    for (path, file) in &old.paths {
        let moved: RemotePath = follow(path, &mut moves.iter().copied()).parse().unwrap();
        let is_deleted =
            all.iter().any(|it| it.kind() == Kind::Deleted && it.path.parse::<RemotePath>().unwrap().contains(&moved));
        assert!(
            is_deleted || new.paths.get(moved.as_str()).is_some_and(|it| it.is_some() == file.is_some()),
            "{path}: {all:#?}"
        );
    }
    assert!(all.iter().all(|it| it.kind() == Kind::Deleted || new.paths.contains_key(&it.path)), "{all:#?}");
    assert!(moves.iter().all(|(from, _)| old.paths.contains_key(*from)), "{all:#?}");
    assert!(all.is_empty() || old.answers != new.answers, "{all:#?}");
}

fn apply(group: &mut TestGroup, taken: &mut Vec<(String, Observation)>, number: usize, step: Step) {
    let content = vec![number as u8; number + 1];
    let mut change_key = |key: &str, action| drop(group.change_key(key, None, action));
    match step {
        Step::DeleteKey(key) => change_key(&key, Action::Delete(Unit {})),
        Step::Tag(key) => change_key(
            &key,
            Action::SetTags(Tags { tags: vec![Pair { name: number.to_string(), value: String::new() }] }),
        ),
        Step::Copy(from, to) => change_key("", Action::CopyFile(CopyFile { from, from_version: None, to })),
        Step::Put(path) => {
            group.code(Command::PutFile(group.put_command("ada", &path, &content)));
        }
        Step::PutKey(key) => drop(group.put_key("ada", &key, if key.ends_with('/') { &[] } else { &content })),
        Step::MakeDirectory(path) => drop(group.make_directory("ada", &path)),
        Step::Move(from, to) => drop(group.rename("ada", &from, &to, true)),
        Step::Delete(path) => drop(group.delete("ada", &path, true)),
        Step::Undelete(back) => {
            let trash_id = group.newest_trash().saturating_sub(back as u64 % 3);
            group.restore("ada", trash_id, "", "");
        }
        Step::ReleaseTrash => group.empty_trash_fully(),
        Step::Snapshot => {
            group.snapshot(&format!("s{number}"));
            taken.push((format!("s{number}"), observe(group, "ada")));
        }
        Step::Maintain => drop(group.maintain_once()),
        Step::DeleteSnapshot(_) | Step::Restore(..) if taken.is_empty() => {}
        Step::DeleteSnapshot(at) => group.delete_snapshot("ada", &taken.remove(at % taken.len()).0).unwrap(),
        Step::Restore(at, path) => {
            let ((name, source), before) = (&taken[at % taken.len()], observe(group, "ada"));
            let Ok(restore) = group.begin_restore(name, path.as_deref().unwrap_or_default(), "") else { return };
            group.maintain_snapshots();
            let after = observe(group, "ada");
            let part = |seen: &Observation, is_inside: bool| -> Vec<_> {
                let inside = |key: &str| path.as_ref().is_none_or(|path| key.starts_with(&format!("{path}/")));
                let keys = seen.keys.clone().into_iter().filter(|(key, _)| Some(key) != path.as_ref());
                keys.filter(|(key, _)| inside(key) == is_inside).collect()
            };
            assert_eq!((part(&after, true), part(&after, false)), (part(source, true), part(&before, false)));
            let directories = |seen: &Observation| -> BTreeSet<_> {
                seen.paths.iter().filter(|it| it.1.is_none()).map(|it| it.0.clone()).collect()
            };
            assert!(path.is_some() || directories(&after) == directories(source));
            taken.push((restore.undo_snapshot, before));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_time: 20_000, ..ProptestConfig::with_cases(32) })]

    #[test]
    fn snapshots_keep_their_state_and_all_space_returns(steps in prop::collection::vec(step(), 1..70), versioned in prop::bool::weighted(0.25)) {
        let mut group = TestGroup::new().with_versioning(versioned);
        let mut taken = Vec::new();
        for (number, step) in steps.into_iter().enumerate() {
            group.now += 1;
            apply(&mut group, &mut taken, number, step);
        }
        group.check_accounts();
        let live = observe(&group, "ada");
        for (at, (name, seen)) in taken.iter().enumerate() {
            assert_eq!(&observe(&group, &format!("ada@{name}")), seen, "{name}");
            check_diff(&group, (name, seen), ("", &live));
            let (other, of_other) = &taken[at / 2];
            check_diff(&group, (name, seen), (other, of_other));
        }
        while let Some((name, _)) = taken.get(taken.len() / 2) {
            group.maintain_snapshots();
            group.empty_trash_fully();
            let before = group.snapshots();
            let exclusive = before.snapshots.iter().find(|snapshot| snapshot.name == *name).unwrap().exclusive_bytes;
            group.delete_snapshot("ada", name).unwrap();
            group.maintain_snapshots();
            assert!(before.held_bytes - group.snapshots().held_bytes >= exclusive);
            group.empty_trash_fully();
            taken.remove(taken.len() / 2);
            for (name, seen) in taken.first().into_iter().chain(taken.last()) {
                assert_eq!(&observe(&group, &format!("ada--at--{name}")), seen, "{name}");
            }
        }
        group.maintain_snapshots();
        group.empty_trash_fully();
        assert_eq!(["snapshots", "saved_entries", "held_versions", "held_totals"].map(|table| group.count(table)), [0; 4]);
        assert!(versioned || group.user("ada").used_bytes == live.sizes.values().sum::<u64>());
    }
}

//! Compares keys, versions and listings with a sorted map, under random changes.

use std::collections::BTreeMap;

use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop, prop_oneof};
use proptest::{prop_assert_eq, proptest};
use proto::objects::v1::change::Action;
use proto::objects::v1::{CopyObject, ListObjectsRequest, VersioningState};

use crate::machine::fixture::TestGroup;
use crate::objects::read::list;

#[derive(Clone, Debug)]
enum Step {
    Put(String),
    Delete(String),
    /// Here and in `Copy`, the number selects one of the existing versions.
    DeleteVersion(usize),
    Copy(usize, String),
    Versioning(VersioningState),
    ReleaseTrash,
}

#[derive(Clone, Debug)]
struct Version {
    id: u64,
    is_null: bool,
    /// `None` for a delete marker.
    content: Option<Vec<u8>>,
}

/// The versions of each key, newest first.
#[derive(Default)]
struct Model {
    keys: BTreeMap<String, Vec<Version>>,
    state: VersioningState,
}

/// A key or common prefix, with a version id.
type Item = (String, Option<u64>);

impl Model {
    fn write(&mut self, key: &str, id: u64, content: Option<Vec<u8>>) {
        let (versions, is_null) =
            (self.keys.entry(key.to_owned()).or_default(), self.state != VersioningState::Enabled);
        versions.retain(|version| !(is_null && version.is_null));
        if content.is_some() || self.state != VersioningState::Off {
            versions.insert(0, Version { id, is_null, content });
        }
    }

    fn pick(&self, number: usize) -> Option<(String, Version)> {
        let all: Vec<_> = self.keys.iter().flat_map(|(key, all)| all.iter().map(move |one| (key, one))).collect();
        all.get(number % all.len().max(1)).map(|(key, version)| ((*key).clone(), (*version).clone()))
    }

    fn list(&self, request: &ListObjectsRequest) -> Vec<Item> {
        let mut items = Vec::new();
        for (key, versions) in self.keys.iter().filter(|(key, _)| key.starts_with(&request.prefix)) {
            let current = versions.iter().take(1).filter(|version| version.content.is_some());
            let shown: Vec<_> = if request.versions { versions.iter().collect() } else { current.collect() };
            let end = key[request.prefix.len()..].find(&request.delimiter).filter(|_| !request.delimiter.is_empty());
            items.extend(shown.iter().map(|version| match end {
                Some(end) => (key[..request.prefix.len() + end + request.delimiter.len()].to_owned(), None),
                None => (key.clone(), Some(version.id)),
            }));
        }
        items.dedup();
        items.retain(|(key, _)| *key > request.after_key);
        items
    }
}

fn list_in_pages(group: &TestGroup, mut request: ListObjectsRequest) -> Vec<Item> {
    let mut items = Vec::new();
    loop {
        let (objects, pager) = list::objects(&group.tables, group.as_caller("ada"), &request).unwrap();
        let mut page: Vec<Item> = objects.into_iter().map(|it| (it.key, Some(it.version.get()))).collect();
        assert!(page.is_sorted_by_key(|(key, _)| key) && pager.common_prefixes.is_sorted());
        page.extend(pager.common_prefixes.into_iter().map(|prefix| (prefix, None)));
        page.sort_by(|left, right| left.0.cmp(&right.0));
        assert!(page.len() == request.limit as usize || !pager.truncated);
        assert!(!page.is_empty() || items.is_empty(), "a page was announced, but is empty");
        items.extend(page);
        if !pager.truncated {
            return items;
        }
        (request.after_key, request.after_version) = pager.last;
    }
}

fn apply(group: &mut TestGroup, model: &mut Model, number: usize, step: Step) {
    match step {
        Step::Put(key) => {
            let content = number.to_string().into_bytes();
            model.write(&key, group.put_key("ada", &key, &content).unwrap(), Some(content));
        }
        Step::Delete(key) => {
            let outcome = group.delete_key(&key, None);
            model.write(&key, outcome.version, None);
        }
        Step::DeleteVersion(number) => {
            let Some((key, version)) = model.pick(number) else { return };
            let id = if version.is_null { 0 } else { version.id };
            group.delete_key(&key, Some(id));
            model.keys.get_mut(&key).unwrap().retain(|other| other.id != version.id);
        }
        Step::Copy(number, key) => {
            let Some((source_key, source)) = model.pick(number).filter(|(_, it)| it.content.is_some()) else { return };
            let copy = CopyObject { source_key, source_version: source.id, description: None };
            let outcome = group.change_key(&key, None, Action::CopyObject(copy)).unwrap();
            model.write(&key, outcome.version, source.content);
        }
        Step::Versioning(state) => {
            group.configure(Action::SetVersioning(state.into()));
            model.state = state;
        }
        Step::ReleaseTrash => group.empty_trash_fully(),
    }
}

/// Generates strings with characters that sort next to the slash or are invalid in a path.
fn text(length: std::ops::Range<usize>) -> impl Strategy<Value = String> {
    let long = "x".repeat(256);
    let pieces = ["a", "a", "a", "/", "/", "/", "b", ".", "-", "0", "\0", "é", "\u{10FFFF}", &long].map(str::to_owned);
    let texts = prop::collection::vec(prop::sample::select(pieces.to_vec()), length).prop_map(|pieces| pieces.concat());
    texts.prop_filter("too long", |text| text.len() <= 1024)
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => text(1..6).prop_map(Step::Put),
        4 => text(1..3).prop_map(Step::Put),
        3 => text(1..4).prop_map(Step::Delete),
        4 => any::<usize>().prop_map(Step::DeleteVersion),
        3 => (any::<usize>(), text(1..4)).prop_map(|(source, key)| Step::Copy(source, key)),
        1 => prop::sample::select(vec![VersioningState::Enabled, VersioningState::Suspended]).prop_map(Step::Versioning),
        1 => Just(Step::ReleaseTrash),
    ]
}

fn listing() -> impl Strategy<Value = ListObjectsRequest> {
    let delimiter = prop_oneof![Just("/".to_owned()), text(0..3)];
    let after = prop_oneof![Just(String::new()), text(1..5)];
    (text(0..3), delimiter, after, 1..6_u32, any::<bool>()).prop_map(
        |(prefix, delimiter, after_key, limit, versions)| ListObjectsRequest {
            bucket: "ada".into(),
            prefix,
            delimiter,
            after_key,
            limit,
            versions,
            ..Default::default()
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn listings_and_content_match_a_sorted_map(
        steps in prop::collection::vec(step(), 30..90),
        listings in prop::collection::vec(listing(), 30),
    ) {
        let (mut group, mut model) = (TestGroup::new(), Model::default());
        steps.into_iter().enumerate().for_each(|(number, step)| apply(&mut group, &mut model, number, step));
        group.empty_trash_fully();
        let all = ListObjectsRequest { bucket: "ada".into(), limit: 1000, versions: true, ..Default::default() };
        for request in listings.into_iter().chain([all.clone()]) {
            prop_assert_eq!(list_in_pages(&group, request.clone()), model.list(&request), "{:?}", request);
        }
        // Every version can be read by path, and nothing is left once all are deleted.
        for object in list::objects(&group.tables, group.as_caller("ada"), &all).unwrap().0 {
            let (versions, id) = (&model.keys[&object.key], object.version.get());
            prop_assert_eq!(object.latest, versions[0].id == id);
            let expected = &versions.iter().find(|version| version.id == id).unwrap().content;
            prop_assert_eq!(&group.read(&object.entry.path, Some(id)), expected);
        }
        while model.pick(0).is_some() {
            apply(&mut group, &mut model, 0, Step::DeleteVersion(0));
        }
        group.empty_trash_fully();
        prop_assert_eq!((group.user("ada").entries, group.count("aliases"), group.count("contents")), (0, 0, 0));
    }
}

//! Which reads pass a recalled delegation whose holder has reported its queue.

use proto::mounts::v1::UnsentScope::{self, Attributes, Time, Tree};

use super::*;
use crate::model::delegations::queries::{Extent, check_read, is_being_recalled};
use crate::model::delegations::unsent;

fn report(paths: &[(&str, UnsentScope)]) -> wire::UnsentChanges {
    let to_wire =
        |(path, scope): &(&str, UnsentScope)| wire::UnsentPath { path: (*path).into(), scope: (*scope).into() };
    wire::UnsentChanges { paths: paths.iter().map(to_wire).collect(), ..Default::default() }
}

impl TestGroup {
    fn recall_queue(&mut self) {
        assert!(self.delegate(DELEGATE, ROOT, WriteBack).is_some());
        assert_eq!(self.try_put("ada", "/ada/up/d/other", 1), "E_BUSY");
    }

    /// Does what the leader does with a report. Returns whether it has committed it.
    fn report(&mut self, report: &wire::UnsentChanges) -> bool {
        let row = table::of_mount(&self.tables, DELEGATE.1).unwrap().remove(0);
        let resolved = unsent::resolve(&self.tables, &row, report).unwrap();
        resolved.map(|resolved| self.change_delegations("ada", DelegationChange::Unsent(resolved))).is_some()
    }

    fn passes(&self, path: &str, extent: Extent) -> bool {
        check_read(&self.tables, self.as_caller("ada"), &path.parse().unwrap(), extent).is_ok()
    }
}

#[test]
fn read_waits_only_if_a_reported_change_could_alter_its_answer() {
    const EXTENTS: [Extent; 4] = [Extent::Lookup, Extent::Entry, Extent::Children, Extent::Tree];
    let mut group = mounted();
    group.recall_queue();
    assert!(!group.passes("/ada/up/d/f", Extent::Entry));
    let paths =
        [("é/new", Tree), ("é", Time), ("x/y/edited", Tree), ("private", Attributes), ("odd", UnsentScope::None)];
    assert!(group.report(&report(&paths)));
    // The number of `EXTENTS` that pass.
    for (path, passing) in [
        ("/ada/up/d/f", 4),
        ("/ada/up/d/absent", 4),
        ("/ada/up/d/é/ne", 4),
        ("/ada/up/d/é/new-1", 4),
        ("/ada/up/d/é/new", 0),
        ("/ada/up/d/é/new/below", 0),
        ("/ada/up/d/é", 1),
        ("/ada/up/d/x/y", 2),
        ("/ada/up/d/x", 3),
        ("/ada/up/d/private", 0),
        ("/ada/up/d/private/f", 4),
        ("/ada/up/d/odd/f", 0),
        (ROOT, 2),
        ("/ada/up", 3),
        ("/", 3),
    ] {
        assert_eq!(EXTENTS.map(|extent| group.passes(path, extent)), [0, 1, 2, 3].map(|at| at < passing), "{path}");
    }
    assert_eq!([Extent::Locks, Extent::Deletion].map(|extent| group.passes("/ada/up/d/f", extent)), [false; 2]);
    assert_eq!(group.try_put("ada", "/ada/up/d/f", 1), "E_BUSY");
}

#[test]
fn listing_of_the_parent_waits_for_the_time_of_the_delegated_directory() {
    let mut group = mounted();
    group.recall_queue();
    assert!(group.report(&report(&[("", Time)])));
    assert_eq!([group.passes("/ada/up", Extent::Children), group.passes(ROOT, Extent::Lookup)], [false, true]);
    assert_eq!(group.mount(("ada", 9, false), Step::Begin, ROOT), "ok");
}

#[test]
fn linked_file_waits_at_all_its_names() {
    let mut group = mounted();
    group.put("ada", "/ada/up/d/e/unlinked");
    assert_eq!(group.link(SHARED, "/ada/up/d/f", "/ada/up/d/e/g"), "ok");
    let linked_files = vec![group.inode("/ada/up/d/f").number, u64::MAX];
    group.recall_queue();
    assert!(group.report(&wire::UnsentChanges { linked_files, ..report(&[]) }));
    let paths = ["/ada/up/d/f", "/ada/up/d/e/g", "/ada/up/d/e/unlinked"];
    assert_eq!(paths.map(|path| group.passes(path, Extent::Entry)), [false, false, true]);
    assert!(!group.passes("/ada/up/d/e", Extent::Children));
}

#[test]
fn report_counts_once_during_a_recall_and_ends_with_it() {
    for recall in [|it: &mut TestGroup| it.try_put("ada", "/ada/up/d/f", 1), TestGroup::take_snapshot] {
        let mut group = delegated(WriteBack);
        assert!(!group.report(&report(&[])) && !is_being_recalled(&group.tables, "/ada/up/d/f").unwrap());
        assert_eq!(recall(&mut group), "E_BUSY");
        assert!(is_being_recalled(&group.tables, "/ada/up/d/f").unwrap());
        assert!(!group.report(&report(&vec![("f", Tree); 20_000])));
        assert!(group.report(&report(&[("f", Tree)])) && !group.report(&report(&[])));
        assert!(!group.passes("/ada/up/d/f", Extent::Entry));
        group.obey_recalls(DELEGATE);
        assert_eq!(group.count("unsent_paths"), 0);
    }
}

#[test]
fn report_with_an_invalid_path_is_refused() {
    let mut group = mounted();
    group.recall_queue();
    let row = table::of_mount(&group.tables, DELEGATE.1).unwrap().remove(0);
    for path in ["../f", "a\0"] {
        assert_eq!(code(unsent::resolve(&group.tables, &row, &report(&[(path, Tree)]))), "E_PATH", "{path}");
    }
}

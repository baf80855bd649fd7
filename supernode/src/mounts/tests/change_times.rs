//! The change times that mounts see.

use proto::mounts::nanos;
use proto::objects::v1::change::Action as ObjectAction;
use proto::objects::v1::{Pair as Tag, Tags};

use super::*;

impl TestGroup {
    fn changed_for(&self, mount_id: u64, path: &str) -> i64 {
        let request = wire::LookupRequest { path: path.into(), in_place: true, mount_id, ..Default::default() };
        let (reply, _) = nodes::lookup(&self.tables, self.as_caller("ada"), &request, self.time()).unwrap();
        reply.node.unwrap().inode.unwrap().changed_nanos
    }

    /// Checks that `step` dates all `paths` from its commit, for a mount that has not made it.
    #[track_caller]
    fn assert_dates<T>(&mut self, paths: &[&str], step: impl FnOnce(&mut Self) -> T) {
        self.now += 10;
        step(self);
        for path in paths {
            // Each further change of a directory in one millisecond adds a nanosecond.
            let changed = self.changed_for(HOLDER.1, path);
            assert!((nanos(self.now)..nanos(self.now + 1)).contains(&changed), "{path}: {changed}");
        }
    }
}

#[test]
fn moves_restores_and_late_publications_date_from_their_commit() {
    for has_versions in [false, true] {
        let mut group = TestGroup::new().with_versioning(has_versions);
        group.put("ada", "/ada/d/f");
        let sealed = group.open("ada", "/ada/d/f");
        let publication = group.publish_command(sealed, 100);
        group.assert_dates(&["/ada/d/f"], |it| it.run_publish(publication));
        group.assert_dates(&["/ada/d/g", "/ada/d"], |it| it.rename("ada", "/ada/d/f", "/ada/d/g", false));
        group.assert_dates(&["/ada/e", "/ada"], |it| it.rename("ada", "/ada/d", "/ada/e", false));
        let tags = Tags { tags: vec![Tag { name: "a".into(), value: "b".into() }] };
        group.assert_dates(&["/ada/e/g"], |it| it.change_key("e/g", None, ObjectAction::SetTags(tags)));
        if !has_versions {
            group.delete("ada", "/ada/e", true);
            group.assert_dates(&["/ada/e"], |it| it.restore("ada", 2, "", ""));
            group.assert_dates(&["/ada/e/f"], |it| it.restore("ada", 1, "", "/ada/e/f"));
        }
        group.check_accounts();
    }
}

#[test]
fn delayed_change_has_its_own_time_only_for_its_mount() {
    let mut group = TestGroup::with_file(&["/ada/f"]);
    assert_eq!(group.mount(SHARED, Step::Begin, "/ada"), "ok");
    type Change = fn(&mut TestGroup) -> String;
    let changes: [(&[&str], Change); 7] = [
        (&["/ada/new", "/ada"], |it| it.mkdir(SHARED, "/ada/new", CHOSEN + 1)),
        (&["/ada/new/f", "/ada/new"], |it| it.write(SHARED, "/ada/new/f", CHOSEN + 2, b"new")),
        (&["/ada/new/f"], |it| it.set_attributes(SHARED, "/ada/new/f", &[("posix.mode", "600")], &[])),
        (&["/ada/new/g"], |it| it.move_to(SHARED, "/ada/new/f", "/ada/new/g")),
        (&["/ada/moved"], |it| it.move_to(SHARED, "/ada/new", "/ada/moved")),
        (&["/ada/moved/g", "/ada/link"], |it| it.link(SHARED, "/ada/moved/g", "/ada/link")),
        (&["/ada/link"], |it| {
            let remove = wire::Remove { place: it.place("/ada/moved/g"), ..Default::default() };
            it.act_in_place(SHARED, Action::Remove(remove))
        }),
    ];
    for (paths, change) in changes {
        group.assert_dates(paths, |it| assert_eq!(change(it), "ok"));
        assert!(paths.iter().all(|path| group.changed_for(SHARED.1, path) == TIME_NANOS), "{paths:?}");
    }
    let earlier = group.changed_for(SHARED.1, "/ada/f");
    assert_eq!(group.write(SHARED, "/ada/f", CHOSEN, b"late"), "ok");
    assert_eq!(group.changed_for(SHARED.1, "/ada/f"), earlier, "the change of another writer is dated back");
}

#[test]
fn change_of_one_name_by_path_dates_the_other_names() {
    let mut group = TestGroup::with_file(&["/ada/a", "/ada/b", "/ada/c", "/ada/f"]);
    group.assert_dates(&["/ada/a", "/ada/g"], |it| it.rename("ada", "/ada/f", "/ada/g", false));
    group.assert_dates(&["/ada/a", "/ada/b"], |it| it.delete("ada", "/ada/g", false));
    group.assert_dates(&["/ada/a", "/ada/b"], |it| it.put("ada", "/ada/c"));
}

#[test]
fn snapshots_keep_their_times_and_agree_on_stable_numbers() {
    let mut group = TestGroup::with_file(&["/ada/d/f"]);
    let first = nanos(group.now);
    group.snapshot("first");
    group.now += 10;
    group.rename("ada", "/ada/d/f", "/ada/d/g", false);
    group.put("ada", "/ada/d/other");
    group.snapshot("second");
    assert_eq!(group.changed_for(0, "/ada@first/d/f"), first);
    assert_eq!(group.changed_for(0, "/ada@second/d/g"), nanos(group.now));
    let stable = |path| group.node(path).unwrap().stable_number;
    assert_eq!(["/ada@first/d/f", "/ada@second/d/g", "/ada/d/g"].map(stable), [CHOSEN, CHOSEN, 0]);
    assert_eq!(stable("/ada@first/d"), stable("/ada@second/d"));
}

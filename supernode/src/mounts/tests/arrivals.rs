//! The records that decide whether the date of a file may also be that of other content.

use proto::objects::key_of_path;
use proto::objects::v1::Arrival;
use proto::objects::v1::change::Action as ObjectAction;

use super::*;
use crate::model::buckets::bucket;
use crate::model::names::arrival;
use crate::objects::tests::objects::change;

const FILE: &str = "/ada/d/f";

fn arrival_of(group: &TestGroup, path: &str) -> Arrival {
    let path: common::path::RemotePath = path.parse().unwrap();
    let bucket = bucket::resolve(&group.tables, &path).unwrap().unwrap();
    arrival::of_key(&group.tables, &bucket, &key_of_path(&path)).unwrap().unwrap()
}

#[test]
fn file_shares_its_second_with_one_that_has_left_its_path() {
    let departures: [fn(&mut TestGroup) -> String; 6] = [
        |it| it.delete("ada", FILE, false),
        |it| it.delete("ada", "/ada/d", true),
        |it| it.rename("ada", FILE, "/ada/aside", false),
        |it| it.rename("ada", "/ada/d", "/ada/aside", false),
        |it| it.unlink(SHARED, FILE, false),
        |it| leases::by_key(it, "d/f", None, ObjectAction::Delete(Default::default())),
    ];
    for (index, depart) in departures.into_iter().enumerate() {
        let mut group = TestGroup::new();
        group.put("ada", "/ada/d/sibling");
        group.put("ada", FILE);
        assert_eq!(arrival_of(&group, FILE), Arrival::default());
        assert_eq!(depart(&mut group), "ok", "{index}");
        group.put("ada", FILE);
        assert!(arrival_of(&group, FILE).shares_second, "{index}");

        group.now += 1000;
        assert_eq!(group.delete("ada", FILE, false), "ok");
        group.put("ada", FILE);
        assert_eq!(arrival_of(&group, FILE), Arrival::default(), "{index}");
        group.check_accounts();
    }
}

/// Writes and deletes the file `d/f` in the bucket `name`, and removes the bucket.
fn use_and_remove_bucket(group: &mut TestGroup, name: &str) {
    let path = format!("/{name}/d/f");
    group.put("ada", &path);
    assert_eq!(group.delete("ada", &path, false), "ok");
    let mut removal = change("", None, ObjectAction::DeleteBucket(Default::default()));
    removal.bucket = name.into();
    while group.change_object("ada", removal.clone()).unwrap().more {}
}

#[test]
fn file_shares_its_second_only_with_one_of_a_removed_bucket_of_its_name() {
    let mut group = TestGroup::new();
    use_and_remove_bucket(&mut group, "ada");
    assert_eq!(group.create_bucket("ada", "other"), "ok");
    group.put("ada", "/other/d/f");
    assert_eq!(arrival_of(&group, "/other/d/f"), Arrival::default());

    assert_eq!(group.create_bucket("ada", "ada"), "ok");
    group.put("ada", FILE);
    assert!(arrival_of(&group, FILE).shares_second);
    assert_eq!(group.count("removed_buckets"), 0);

    group.now += 1000;
    group.put("ada", "/ada/later");
    assert_eq!(arrival_of(&group, "/ada/later"), Arrival::default());
}

#[test]
fn removal_of_a_bucket_forgets_a_bounded_number_of_outdated_ones() {
    let mut group = TestGroup::new();
    let remove_new = |group: &mut TestGroup, name: &str| {
        assert_eq!(group.create_bucket("ada", name), "ok");
        use_and_remove_bucket(group, name);
        group.count("removed_buckets")
    };
    for count in 1..=20 {
        assert_eq!(remove_new(&mut group, &format!("early-{count}")), count);
    }
    group.now += 62_000;
    assert_eq!(remove_new(&mut group, "late-1"), 5);
    assert_eq!(remove_new(&mut group, "late-2"), 2);
}

#[test]
fn older_file_between_two_of_one_second_does_not_hide_the_first() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/older");
    group.now += 1000;
    group.put("ada", FILE);
    assert_eq!(group.rename("ada", "/ada/older", FILE, true), "ok");
    group.put("ada", FILE);
    assert!(arrival_of(&group, FILE).shares_second);
}

#[test]
fn files_of_a_snapshot_arrive_with_it() {
    let mut group = TestGroup::new();
    group.put("ada", FILE);
    group.now += 5000;
    group.snapshot("daily");
    assert_eq!(arrival_of(&group, "/ada@daily/d/f").wall_seconds, group.now / 1000);
}

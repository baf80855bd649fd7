//! The outcome of patches, and the versions that they leave behind.

use proto::mounts::v1::{Growth, Patch};
use proto::mounts::{PATCH_BYTES_MAX, PATCH_RANGES_MAX};
use proto::names::v1::PatchRange;
use proto::objects::v1::change::Action;
use proto::objects::v1::{DefaultRetention, ObjectLock};
use proto::rights::Rights;

use super::{LOG, Site, range, window_at};
use crate::changes::tests::Watcher;
use crate::machine::fixture::TestGroup;
use crate::mounts::tests::digest;
use crate::objects::tests::objects::versioned;

#[test]
fn disjoint_patches_merge_and_overlaps_and_truncations_conflict() {
    let mut site = Site::with_log(TestGroup::new());
    let [first, adjacent, overlapping, late] = [0, 2, 3, 5].map(|at| site.patch(LOG, vec![range(at, b"ab")]));
    let truncation = |site: &Site| Patch { truncated_to: Some(9), size: 9, ..site.patch(LOG, Vec::new()) };
    let stale_truncation = truncation(&site);
    assert!(!site.send(first).unwrap().patched.unwrap().is_merged);
    site.begin_idle_folds();
    site.finish_folds();
    assert!(site.send(adjacent).unwrap().patched.unwrap().is_merged);
    assert_eq!(site.send(overlapping), Err("E_VERSION".into()));
    assert_eq!(site.send(stale_truncation), Err("E_VERSION".into()));
    site.send(truncation(&site)).unwrap();
    assert_eq!(site.send(late), Err("E_VERSION".into()));
    assert_eq!(site.read(LOG, None).unwrap(), b"abab45678");
}

#[test]
fn patch_does_not_merge_across_trimmed_patches() {
    let mut site = Site::with_log(versioned());
    site.append(b"a", Growth::None);
    let stale = site.patch(LOG, vec![range(0, b"x")]);
    for offset in [11, 0, 5] {
        let mut patch = site.patch(LOG, vec![range(offset, b"y")]);
        patch.target.as_mut().unwrap().replaced = None;
        site.finish_folds();
        site.send(patch).unwrap();
        site.begin_idle_folds();
    }
    site.trim();
    assert_eq!(site.group.count("patches WHERE start_bytes = 0"), 0);
    assert_eq!(site.send(stale), Err("E_VERSION".into()));
}

#[test]
fn appends_leave_one_earlier_version_and_superseded_ones_stay_readable_until_the_file_is_deleted() {
    for group in [TestGroup::new(), versioned()] {
        let mut site = Site::with_log(group);
        let stale = site.appending(LOG, b"c", Growth::Appended);
        let superseded = site.append(b"a", Growth::Interim);
        site.append(b"b", Growth::Appended);
        let last = site.send(stale).unwrap().version;
        assert_eq!(site.read(LOG, None).unwrap(), b"0123456789abc");
        assert_eq!(site.read(LOG, Some(superseded)).unwrap(), b"0123456789a");
        assert_eq!(site.group.count("trash") + site.group.count("history"), 1);
        assert_eq!(site.group.user("ada").used_bytes, 13, "the earlier version shares all of its bytes");

        let version = (site.group.count("history") > 0).then_some(last);
        site.group.delete_key("log", version);
        site.group.empty_trash_fully();
        assert_eq!(site.read(LOG, Some(superseded)), None);
        site.assert_no_patches();
    }
}

#[test]
fn deleting_the_latest_version_destroys_its_patches_and_keeps_those_of_the_history() {
    let mut site = Site::with_log(versioned());
    site.append(b"a", Growth::None);
    let superseded = site.append(b"b", Growth::Interim);
    let latest = site.append(b"c", Growth::Appended);
    site.group.delete_key("log", Some(latest));
    site.group.empty_trash_fully();
    assert_eq!((site.read(LOG, Some(superseded)), site.group.count("patches")), (None, 1));
    site.append(b"d", Growth::Appended);
    assert_eq!(site.read(LOG, None).unwrap(), b"0123456789ad");
}

#[test]
fn object_lock_keeps_every_version_except_an_interim_one_whose_bytes_stay_locked() {
    let mut group = versioned();
    let default_retention = Some(DefaultRetention { compliance: true, days: 1, years: 0 });
    group.configure(Action::SetObjectLock(ObjectLock { default_retention }));
    let mut site = Site::with_log(group);
    let is_kept = |site: &Site, id: u64| site.group.count(&format!("history WHERE version_id = {id}")) == 1;

    let interim = site.append(b"a", Growth::Interim);
    let closed = site.append(b"b", Growth::Interim);
    assert_eq!(site.append(b"", Growth::Appended), closed);
    let held = site.append(b"c", Growth::Interim);
    site.group.change_key("log", None, Action::SetLegalHold(true)).unwrap();
    let overwritten = site.append(b"d", Growth::Interim);
    let mut false_claim = site.patch(LOG, vec![range(0, b"x")]);
    false_claim.target.as_mut().unwrap().set_growth(Growth::Interim);
    let last_retained = site.send(false_claim).unwrap().version;
    site.group.configure(Action::SetObjectLock(ObjectLock::default()));
    site.append(b"e", Growth::Interim);
    assert!(!is_kept(&site, interim));
    assert_eq!([closed, held, overwritten, last_retained].map(|id| is_kept(&site, id)), [true; 4]);
}

#[test]
fn small_file_has_its_digest_at_once_and_needs_no_cluster() {
    let mut site = Site::new(TestGroup::new());
    site.group.put_small("ada", LOG, b"one ");
    site.append(b"two", Growth::Appended);
    assert_eq!(site.group.entry(LOG).digest, digest(b"one two"));
    assert_eq!(site.group.read(LOG, None).unwrap(), b"one two");
    assert_eq!(site.begin_idle_folds(), 0);
    site.trim();
    site.assert_no_patches();
    assert_eq!(site.group.read(LOG, None).unwrap(), b"one two");
}

#[test]
fn patches_stop_at_the_limits_of_the_file_and_of_the_supernodes() {
    let mut site = Site::with_log(TestGroup::new());
    let large = site.appending(LOG, &vec![1; PATCH_BYTES_MAX], Growth::Appended);
    site.send(large.clone()).unwrap();
    assert_eq!(site.poll(site.planner(None)), 0);
    site.send(large.clone()).unwrap();
    assert_eq!(site.send(large.clone()), Err("E_NOT_INLINE".into()));
    assert_eq!(site.poll(site.planner(None)), 1, "the fold must not wait until the file is idle");
    site.finish_folds();
    site.bytes_max = 3 * PATCH_BYTES_MAX as u64;
    assert_eq!(site.send(large.clone()), Err("E_NOT_INLINE".into()));
    site.trim();
    site.send(large).unwrap();
}

#[test]
fn malformed_patch_is_refused() {
    let mut site = Site::with_log(TestGroup::new());
    let zeros = |offset, length| PatchRange { offset, length, ..PatchRange::default() };
    for ranges in [
        vec![zeros(1, 0)],
        vec![zeros(u64::MAX, 2)],
        vec![zeros(4, 1), zeros(2, 1)],
        vec![zeros(1, 2), zeros(2, 1)],
        vec![PatchRange { length: 3, ..range(0, b"ab") }],
        vec![range(0, &vec![1; PATCH_BYTES_MAX + 1])],
        (0..=PATCH_RANGES_MAX as u64).map(|offset| zeros(offset, 1)).collect(),
    ] {
        assert_eq!(site.send(Patch { ranges, size: 1 << 20, ..site.patch(LOG, Vec::new()) }), Err("E_INVALID".into()));
    }
    let endless = Patch { ranges: vec![zeros(u64::MAX - 1, 9)], size: u64::MAX, ..site.patch(LOG, Vec::new()) };
    assert!(site.send(endless).is_err());
    site.assert_no_patches();
}

#[test]
fn overwritten_bytes_do_not_reach_a_reader_of_the_new_path() {
    let mut site = Site::with_log(TestGroup::new());
    let secret = site.append(b"secret", Growth::Appended);
    site.send(site.patch(LOG, vec![range(0, &[b'-'; 16])])).unwrap();
    let moved = "/ada/shared/log";
    assert_eq!(site.group.rename("ada", LOG, moved, false), "ok");
    assert_eq!(site.group.grant("ada", "/ada/shared", "bob", Rights::READ), "ok");
    site.send(site.patch(moved, vec![range(0, b"+")])).unwrap();
    let must_wait =
        |site: &Site, user| site.resolve(user, moved, None, window_at(0)).unwrap().content.unfolded().is_some();
    assert!(must_wait(&site, "bob") && !must_wait(&site, "ada"));
    assert!(site.resolve("bob", moved, Some(secret), window_at(0)).is_none());

    site.begin_idle_folds();
    site.finish_folds();
    site.send(site.patch(moved, vec![range(1, b"+")])).unwrap();
    assert!(!must_wait(&site, "bob"));
}

#[test]
fn writer_who_may_not_read_can_only_append_to_a_visible_file() {
    let mut site = Site::with_log(TestGroup::new());
    site.group.grant("ada", "/ada", "bob", Rights::WRITE);
    assert_eq!(site.send_as("bob", site.appending(LOG, b"a", Growth::Appended)), Err("E_ABSENT".into()));
    site.group.grant("ada", "/ada", "bob", Rights::WRITE.union(Rights::LIST));
    site.send_as("bob", site.appending(LOG, b"a", Growth::Appended)).unwrap();
    assert_eq!(site.send_as("bob", site.patch(LOG, vec![range(0, b"x")])), Err("E_NOT_INLINE".into()));
}

#[test]
fn appends_leave_one_change_in_the_feed_and_keep_that_of_the_upload() {
    let mut site = Site::with_log(TestGroup::new());
    let mut watcher = Watcher::of_owner(&mut site.group, "ada");
    site.upload(LOG, b"head");
    for expected in [&[4, 54][..], &[104]] {
        for _ in 0..50 {
            site.append(b"x", Growth::default());
        }
        let sizes: Vec<u64> = watcher.changes(&site.group).iter().map(|change| change.size).collect();
        assert_eq!(sizes, expected);
    }
    assert_eq!(site.group.count("changes"), 2);
}

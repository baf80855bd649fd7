//! When folds begin, and what they change.

use common::ids::VersionId;
use proto::mounts::v1::Growth;
use proto::objects::PART_BYTES_MIN;
use proto::objects::v1::CompleteMultipart;
use proto::objects::v1::change::Action;
use proto::rights::Rights;

use super::{CLUSTER, LOG, Site, range};
use crate::buckets::tests::places::place;
use crate::folds::plan::Planner;
use crate::machine::fixture::TestGroup;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::patches::chain;
use crate::model::trash::purger::Scope;
use crate::model::versions::locate::Reading;
use crate::mounts::tests::digest;
use crate::mounts::tests::purges::scope_of;
use crate::replication::tests::World;

fn with_appended_log(group: TestGroup) -> Site {
    let mut site = Site::with_log(group);
    site.append(b"a", Growth::Appended);
    site
}

#[test]
fn fold_gives_the_version_its_digest_and_keeps_its_identity() {
    let mut site = with_appended_log(TestGroup::new());
    let before = site.group.entry(LOG);
    let prepared = site.patch(LOG, vec![range(0, b"x")]);
    assert_eq!(site.poll(site.planner(None)), 0);
    assert_eq!(site.begin_idle_folds(), 1);
    site.finish_folds();
    site.trim();
    site.assert_no_patches();
    let after = site.group.entry(LOG);
    assert_eq!(
        (after.version, after.patch_digest, after.digest),
        (before.version, before.digest, digest(b"0123456789a"))
    );
    assert_eq!((site.group.count("outbox"), site.group.user("ada").used_bytes), (1, 11));
    assert!(!site.send(prepared).unwrap().patched.unwrap().is_merged);
}

#[test]
fn only_a_cluster_in_the_place_folds_although_another_stores_the_base() {
    let mut site = with_appended_log(TestGroup::new());
    site.group.register("beta", [0xb2; 16]).unwrap();
    site.group.set_bucket(place("beta"));
    site.group.now += super::FOLD_AFTER_MILLIS;
    let beta = ClusterNumber::new(2);
    let begins = |cluster, accepting: &[ClusterNumber]| {
        let planner = Planner { cluster, accepting: accepting.iter().copied().collect(), ..site.planner(None) };
        planner.plan(&site.group.tables).unwrap().is_some()
    };
    assert!(begins(beta, &[CLUSTER, beta]));
    assert!(!begins(CLUSTER, &[CLUSTER, beta]));
    assert!(!begins(CLUSTER, &[CLUSTER]));
}

#[test]
fn reader_without_patches_finishes_although_appends_continue() {
    let mut site = with_appended_log(TestGroup::new());
    let ask = |site: &Site, awaited| site.resolve("ada", LOG, None, Reading { awaited, ..Reading::default() }).unwrap();
    let awaited = ask(&site, None).content.unfolded();
    site.append(b"b", Growth::Appended);
    assert_eq!(ask(&site, awaited).content.unfolded(), awaited);
    assert_eq!(site.poll(site.planner(awaited)), 1);
    site.append(b"c", Growth::Appended);
    site.finish_folds();
    let found = ask(&site, awaited);
    let file = found.entry.file.unwrap();
    assert_eq!(site.join(file.size_bytes, |_| found.content.clone()), b"0123456789a");
    assert_eq!(file.digest.bytes()[..], digest(b"0123456789a"));
    assert!(ask(&site, None).content.unfolded() > awaited, "a new read must not get the earlier version");
    assert_eq!(site.read(LOG, None).unwrap(), b"0123456789abc");
}

#[test]
fn failed_fold_is_reported_and_repeated_and_cannot_publish_late() {
    let mut site = with_appended_log(TestGroup::new());
    site.begin_idle_folds();
    let first = site.folds()[0];
    assert_eq!(site.poll(Planner { running: Vec::new(), ..site.planner(None) }), 0);
    assert_eq!(chain::status(&site.group.tables).unwrap().failing_files, 1);
    assert_eq!(site.begin_idle_folds(), 1);
    assert_eq!(site.finish_fold(first), "E_UPLOAD_ABORTED");
    site.finish_folds();
    assert_eq!(chain::status(&site.group.tables).unwrap().failing_files, 0);
}

#[test]
fn fold_of_a_deleted_file_is_refused_and_one_in_the_trash_gets_none() {
    let mut site = with_appended_log(TestGroup::new());
    site.begin_idle_folds();
    let upload = site.folds()[0].upload;
    site.group.delete("ada", LOG, false);
    site.group.empty_trash_fully();
    assert_eq!(site.publish(upload.version(), b"0123456789a".to_vec()), "E_ABSENT");

    let mut site = with_appended_log(site.group);
    site.group.delete("ada", LOG, false);
    assert_eq!(site.begin_idle_folds(), 0);
    assert!(site.planner(None).plan(&site.group.tables).unwrap().is_none());
}

#[test]
fn fold_prefers_the_cluster_of_the_base_and_waits_for_copies_in_an_asynchronous_bucket() {
    let mut world = World::new(TestGroup::new(), 2);
    assert_eq!(world.set_policy(2, false), "ok");
    let mut site = with_appended_log(world.group);
    site.group.now += super::FOLD_AFTER_MILLIS;
    let other = ClusterNumber::new(2);
    for (accepting, takes_over) in [([CLUSTER, other], false), ([other, other], true)] {
        let planner = Planner { cluster: other, accepting: accepting.into(), ..site.planner(None) };
        assert_eq!(planner.plan(&site.group.tables).unwrap().is_some(), takes_over);
    }
    site.begin_idle_folds();
    assert_eq!(site.finish_fold(site.folds()[0]), "E_REPLICATING");
    assert_eq!(site.group.count("patch_bases"), 1);
}

#[test]
fn short_space_folds_the_history_too() {
    let mut site = Site::with_log(TestGroup::new());
    site.group.enable_versioning();
    let versions = [b"a", b"b", b"c"].map(|line| site.append(line, Growth::None));
    site.bytes_max = 0;
    while site.poll(site.planner(None)) > 0 {
        site.finish_folds();
    }
    site.trim();
    site.assert_no_patches();
    assert_eq!(site.read(LOG, Some(versions[1])).unwrap(), b"0123456789ab");
}

#[test]
fn multipart_object_is_patched_across_its_parts_and_stays_readable_in_a_snapshot() {
    let mut site = Site::new(TestGroup::new());
    let multipart_id = site.group.begin_multipart();
    let mut expected = Vec::new();
    let mut parts = Vec::new();
    for (number, size) in [(1, PART_BYTES_MIN), (2, 7)] {
        let id = site.group.put_part(multipart_id, number, size);
        expected.extend_from_slice(site.stored.entry(VersionId::new(id)).or_insert(vec![number as u8; size as usize]));
        parts.push(id);
    }
    let complete = Action::CompleteMultipart(CompleteMultipart { multipart_id, parts, digests: None });
    site.group.change_key("big", None, complete).unwrap();
    site.send(site.patch("/ada/big", vec![range(PART_BYTES_MIN - 1, b"xy")])).unwrap();
    expected[PART_BYTES_MIN as usize - 1..][..2].copy_from_slice(b"xy");
    assert!(site.read("/ada/big", None).unwrap() == expected);

    site.group.snapshot("before");
    site.group.rename("ada", "/ada/big", "/ada/moved", false);
    site.begin_idle_folds();
    site.finish_folds();
    site.trim();
    assert_eq!(site.group.count("outbox"), 2);
    let found = site.resolve("ada", "/ada@before/big", None, Reading::default()).unwrap();
    assert!(site.join(PART_BYTES_MIN + 7, |_| found.content.clone()) == expected);
}

#[test]
fn fold_counts_as_a_write_of_whoever_made_the_last_patch() {
    for (rights, scope) in [(Rights::WRITE, Scope::Nothing), (Rights::ALL, Scope::Bucket)] {
        let mut site = Site::with_log(TestGroup::new());
        let key = site.group.create_key("ada", "/ada", rights).unwrap();
        site.send_as(&key, site.appending(LOG, b"more", Growth::Appended)).unwrap();
        site.group.now += super::FOLD_AFTER_MILLIS;
        site.poll(site.planner(None));
        let fold = site.folds()[0].upload.version();
        assert_eq!(scope_of(&site.group, fold), [scope]);
    }
}

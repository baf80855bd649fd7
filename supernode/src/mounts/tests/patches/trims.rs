//! When the content that a fold has replaced is released.

use proto::rights::Rights;

use super::*;
use crate::buckets::apply::delete::is_releasing;

impl Site {
    fn fold(&mut self) {
        assert_eq!(self.begin_idle_folds(), 1);
        self.finish_folds();
    }

    /// Appends each of `parts` to [`LOG`] as a blob, and returns the versions.
    fn append_blobs<const N: usize>(&mut self, parts: [&str; N]) -> [u64; N] {
        parts.map(|part| self.append_blob(LOG, part.as_bytes()).unwrap().version)
    }

    /// The cluster's versions that are not released.
    fn held(&self) -> Vec<&str> {
        let is_held = |id: &VersionId| self.group.count(&format!("outbox WHERE version_id = {}", id.get())) == 0;
        self.stored.iter().filter(|(id, _)| is_held(id)).map(|(_, bytes)| str::from_utf8(bytes).unwrap()).collect()
    }
}

#[test]
fn fold_releases_the_blobs_at_once_and_superseded_versions_stay_readable() {
    let mut site = Site::with_log(TestGroup::new());
    let [first, second, _] = site.append_blobs(["one", "two", "three"]);
    site.fold();
    assert_eq!(site.held(), ["0123456789", "0123456789onetwothree"]);
    assert_eq!(site.group.user("ada").used_bytes, 10 + 21);
    assert_eq!(site.read(LOG, Some(first)).unwrap(), b"0123456789one");
    assert_eq!(site.read(LOG, Some(second)).unwrap(), b"0123456789onetwo");
}

#[test]
fn fold_keeps_a_blob_whose_bytes_were_overwritten() {
    let mut site = Site::with_log(TestGroup::new());
    let [_, both] = site.append_blobs(["one", "two"]);
    site.send(site.patch(LOG, vec![range(11, b"N")])).unwrap();
    site.fold();
    assert_eq!(site.held(), ["0123456789", "one", "0123456789oNetwo"]);
    assert_eq!(site.read(LOG, Some(both)).unwrap(), b"0123456789onetwo");
}

#[test]
fn version_in_a_snapshot_keeps_only_its_own_blobs() {
    let mut site = Site::with_log(TestGroup::new());
    site.append_blobs(["one"]);
    site.group.snapshot("s");
    site.append_blobs(["two", "three"]);
    site.fold();
    assert_eq!(site.held(), ["0123456789", "one", "0123456789onetwothree"]);
    site.trim();
    site.group.delete("ada", LOG, false);
    site.purge_trash();
    assert_eq!(site.held(), ["0123456789", "one"]);
    assert_eq!(site.read("/ada@s/log", None).unwrap(), b"0123456789one");
}

#[test]
fn public_reader_of_a_superseded_version_gets_no_bytes_that_were_overwritten_later() {
    let mut site = Site::with_log(TestGroup::new());
    assert_eq!(site.group.grant("ada", "/ada", "*", Rights::READ), "ok");
    let [first, _] = site.append_blobs(["one", "secret"]);
    site.fold();
    let may_read_fold = |site: &Site| {
        let tables = &site.group.tables;
        let member = crate::model::patches::member::by_id(tables, VersionId::new(first)).unwrap().unwrap();
        let reader = site.group.as_caller("bob").with_public(true);
        Layers::at(tables, member.position()).unwrap().may_reveal_base(tables, reader).unwrap()
    };
    assert!(may_read_fold(&site));
    site.send(site.patch(LOG, vec![range(13, b"------")])).unwrap();
    assert!(!may_read_fold(&site));
}

#[test]
fn deletion_after_an_append_a_fold_and_an_overwrite_releases_everything_at_once() {
    for is_newest_first in [false, true] {
        let mut site = Site::with_log(TestGroup::new());
        site.append(b"line", Growth::Appended);
        site.fold();
        let mut overwrite = site.patch(LOG, vec![range(0, b"x")]);
        overwrite.target.as_mut().unwrap().replaced = None;
        site.send(overwrite).unwrap();
        site.group.delete("ada", LOG, false);
        if is_newest_first {
            let statement = "UPDATE trash SET due_millis = 0 WHERE trash_id = (SELECT max(trash_id) FROM trash)";
            site.group.tables.execute(statement, []).unwrap();
            site.group.expire(1000);
        }
        site.purge_trash();
        site.assert_no_patches();
        assert_eq!(site.group.count("versions"), 0);
    }
}

#[test]
fn deletion_of_a_bucket_does_not_wait_for_the_blob_of_a_dead_writer() {
    let mut site = Site::new(TestGroup::new());
    site.upload_blob("ada", LOG, b"abandoned").unwrap();
    let group = &site.group;
    assert!(!is_releasing(&group.tables, group.as_caller("ada"), "ada", group.time()).unwrap());
}

//! Appends whose bytes a cluster stores.

use proto::mounts::v1::{AppendedBlob, Growth};

use super::{LOG, Site, digest};
use crate::machine::fixture::TestGroup;
use crate::model::backups::origin;
use crate::model::counter::PATCH_BYTES;
use crate::model::patches::blob::BLOB_BYTES;
use crate::model::patches::chain::{self, PENDING_BYTES_MAX};
use crate::model::versions::{loss, references};

#[test]
fn blobs_are_appended_in_the_order_of_their_patches_and_only_once() {
    let mut site = Site::with_log(TestGroup::new());
    let [first, second] = [b"first", b"other"].map(|bytes| site.upload_blob("ada", LOG, bytes).unwrap());
    let late = site.appending_blob(LOG, &first);
    assert_eq!(site.read(LOG, None).unwrap(), b"0123456789");

    site.send(site.appending_blob(LOG, &second)).unwrap();
    site.append(b"-", Growth::Appended);
    assert!(site.send(late.clone()).unwrap().patched.unwrap().is_merged);
    assert_eq!(site.send(late).unwrap_err(), "E_NOT_INLINE");
    assert_eq!(site.read(LOG, None).unwrap(), b"0123456789other-first");
    site.group.check_accounts();

    site.begin_idle_folds();
    site.finish_folds();
    site.trim();
    assert_eq!(site.read(LOG, None).unwrap(), b"0123456789other-first");
    let released = format!("outbox WHERE version_id IN ({}, {})", first.version, second.version);
    assert_eq!(site.group.count(&released), 2);
}

#[test]
fn only_a_waiting_blob_whose_digest_is_known_can_be_appended() {
    let mut site = Site::with_log(TestGroup::new());
    let blob = site.upload_blob("ada", LOG, b"secret").unwrap();
    site.upload("/ada/deleted", b"deleted");
    let deleted = AppendedBlob { version: site.group.entry("/ada/deleted").version, digest: digest(b"deleted") };
    site.group.delete("ada", "/ada/deleted", false);
    let named = AppendedBlob { version: site.group.entry(LOG).version, digest: digest(b"0123456789") };
    let guessed = AppendedBlob { digest: digest(b"guess"), ..blob };
    let unknown = AppendedBlob { version: u64::MAX, ..blob.clone() };
    for wrong in [deleted, named, guessed, unknown] {
        assert_eq!(site.send(site.appending_blob(LOG, &wrong)).unwrap_err(), "E_NOT_INLINE", "{wrong:?}");
    }
    site.trim();
    assert_eq!(site.group.count(&format!("outbox WHERE version_id = {}", blob.version)), 1, "it has expired");
    assert_eq!(site.send(site.appending_blob(LOG, &blob)).unwrap_err(), "E_NOT_INLINE");
    site.group.check_accounts();
}

#[test]
fn lost_blob_is_reported_under_the_name_of_its_file_and_never_adopted_in_its_place() {
    let mut site = Site::with_log(TestGroup::new());
    let blob = site.upload_blob("ada", LOG, b"tail").unwrap();
    let id = common::ids::VersionId::new(blob.version);
    let origin = origin::of_upload(&site.group.tables, id.upload()).unwrap();
    assert_eq!((origin.path.as_str(), origin.maybe_partial), (LOG, true));

    site.send(site.appending_blob(LOG, &blob)).unwrap();
    let current = common::ids::VersionId::new(site.append(b"line", Growth::Appended));
    let tables = &site.group.tables;
    assert!(references::blobs_of(tables, current).unwrap().contains(&id));
    loss::set(tables, id, 4, loss::Cause::Missing).unwrap();
    assert_eq!(loss::of_version(tables, current).unwrap(), Some(loss::Cause::Missing));
}

#[test]
fn file_with_too_many_blobs_is_busy_until_its_fold() {
    let mut site = Site::with_log(TestGroup::new());
    site.append_blob(LOG, b"a").unwrap();
    let id = raft_server::row::one(&site.group.tables, "SELECT chain_id FROM patch_chains", []).unwrap();
    let mut full = chain::referenced(&site.group.tables, id).unwrap();
    assert!(full.pending_bytes > BLOB_BYTES);
    assert!(PATCH_BYTES.get(&site.group.tables).unwrap() < BLOB_BYTES);
    full.set_pending(PENDING_BYTES_MAX - BLOB_BYTES, site.group.time());
    full.store(&site.group.tables).unwrap();

    let blob = site.upload_blob("ada", LOG, b"b").unwrap();
    assert_eq!(site.send(site.appending_blob(LOG, &blob)).unwrap_err(), "E_BUSY");
    site.begin_idle_folds();
    site.finish_folds();
    site.send(site.appending_blob(LOG, &blob)).unwrap();
    assert_eq!(site.read(LOG, None).unwrap(), b"0123456789ab");
}

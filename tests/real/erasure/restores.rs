//! A cluster is restored from a backup whose records no longer exist, because the chunks were converted since.

use serde_json::json;

use super::{ErasureFixture, FILE, LENGTH};
use crate::rebuild::backups::{create, destroy_and_restore};
use crate::rebuild::{confirm, report};

#[test]
#[ignore = "soak"]
fn backup_from_before_coding_adopts_the_fragments_and_recovers_later_files() {
    let mut coded = ErasureFixture::start(3, &[]);
    coded.upload(FILE, LENGTH);
    create(&coded.installation);
    coded.upload("/admin/later", LENGTH);
    coded.convert("2+1");

    destroy_and_restore(&mut coded.installation, "alpha");
    let found = report(&coded.installation);
    assert!(found["affected"] == json!(["/admin/later"]) && found["unrecoverable"].is_null(), "{found}");
    assert!(coded.download(FILE).unwrap() == coded.files[FILE]);
    confirm(&coded.installation);
    coded.wait_until_stored_as("2+1");
    coded.assert_readable();
    coded.installation.wait_until_healthy();

    // The restored supernodes know neither the policy nor the later file.
    destroy_and_restore(&mut coded.installation, "");
    assert_eq!(report(&coded.installation)["affected"], json!([]));
    confirm(&coded.installation);
    let later = coded.files.remove("/admin/later").unwrap();
    coded.files.insert("/admin/lost+found/admin/later".to_owned(), later);
    coded.assert_readable();
    coded.wait_until_stored_as("off");
    coded.delete_all();
}

#[test]
#[ignore = "soak"]
fn backup_of_coded_chunks_adopts_the_replicas_that_replaced_them() {
    restore_after_conversion(3, "off");
}

#[test]
#[ignore = "soak"]
fn backup_of_coded_chunks_adopts_the_fragments_of_another_code() {
    restore_after_conversion(4, "3+1");
}

fn restore_after_conversion(nodes: u32, code: &str) {
    let mut coded = ErasureFixture::start(nodes, &[]);
    coded.upload(FILE, LENGTH);
    coded.convert("2+1");
    create(&coded.installation);
    coded.convert(code);

    destroy_and_restore(&mut coded.installation, "alpha");
    assert_eq!(report(&coded.installation)["affected"], json!([]));
    coded.assert_readable();
    confirm(&coded.installation);
    coded.wait_until_stored_as(code);
    coded.installation.wait_until_healthy();
    coded.assert_readable();
    coded.delete_all();
}

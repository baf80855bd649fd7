//! Holes take no space in uploaded replicas, in copies between nodes and in fragments.

use dbfs_tests::until;

use super::{ErasureFixture, FILE, MIB, holders};
use crate::piped_uploads::segment_bytes;

#[test]
fn sparse_file_stays_small_when_copied_and_coded_and_is_salvaged() {
    let mut fixture = ErasureFixture::start(4, &[]);
    let mut content = vec![0; 16 * MIB];
    (0..4).for_each(|chunk| content[4 * MIB * chunk + chunk] = 1);
    // Repair makes the third copy.
    fixture.retry("bucket set admin --copies 3");
    fixture.send("upload", FILE, content.clone());
    until("three replicas", || fixture.chunks(FILE).iter().all(|chunk| holders(&chunk["copies"]).len() == 3));
    until("holes in the replicas", || segment_bytes(&fixture.installation) < 4 * MIB as u64);
    fixture.convert("2+2");
    until("holes in the fragments", || segment_bytes(&fixture.installation) < 4 * MIB as u64);
    fixture.assert_readable();

    fixture.installation.kill_all();
    let target = fixture.installation.scratch().join("salvaged");
    fixture.run(&format!("salvage {} --to {}", fixture.installation.data().display(), target.display())).ok();
    assert!(std::fs::read(target.join("admin/file")).unwrap() == content);
}

//! Folds hold no more space than they need.

use client::upload::AppendOptions;

use super::*;
use crate::fail_points::RECLAIM_SOON;

const LOG: &str = "/admin/log";
const KEEP_TRASH: (&str, &str) = ("DBFS__SUPERNODE__TIMINGS__TRASH_KEEP", "1h");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn folds_charge_and_hold_only_their_own_chunks_and_a_reader_continues() {
    let mut fixture = FoldFixture::start(shape(1, 1), &[RECLAIM_SOON, &[KEEP_TRASH]].concat()).await;
    fixture.upload(FILE, LENGTH).await;
    fixture.write(FILE, 5, 2).await;
    fixture.fold(FILE).await;
    assert_eq!(fixture.run("status --json").json()["space"]["trash_bytes"], MIB);

    fixture.upload(LOG, MIB).await;
    let mut reader = None;
    for number in 0..4 {
        let content = fixture.generate(MIB);
        fixture.files.get_mut(LOG).unwrap().extend(&content);
        fixture.client.append(Source::bytes(content), &remote(LOG), AppendOptions::default()).await.unwrap();
        if number == 2 {
            reader = Some(fixture.client.open_reader(&remote(LOG), None).await.unwrap());
        }
    }
    let reader = reader.unwrap();
    assert!(reader.read_at(MIB as u64, 10).await.unwrap() == fixture.files[LOG][MIB..][..10]);
    fixture.fold(LOG).await;
    let content = fixture.files[LOG].clone();
    fixture.rename(LOG, "/admin/rotated").await;
    // The file has 4 chunks and 1 in the trash. The log has 5, and its first version 1.
    until("the appended blobs to be dropped", || {
        let found = fixture.metric_sum("dbfs_disk_chunks");
        transient(if found == 11 { Ok(()) } else { Err(found) })
    });
    assert!(reader.read_at(0, 5 * MIB).await.unwrap() == content[..4 * MIB]);
}

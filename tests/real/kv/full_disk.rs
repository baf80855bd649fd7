//! A store that fills the disks of most replicas refuses writes, and accepts them again after its keys are deleted.

use dbfs_tests::eventually;

use super::setup::{create_store, kv_directory, open_store, start, wait_until_healthy};
use crate::full_disk::SmallDisk;

const VALUE: &[u8] = &[1; 128 << 10];
/// More values than the disk can hold.
const VALUES_MAX: usize = 512;
/// With this file, the disk of 128 MiB has less free space than the reserve, even if the store is empty.
const FILLER_BYTES: usize = 25 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn a_full_disk_refuses_writes_and_allows_deletes() {
    let installation = start(3, &[("DBFS__CHUNKSERVER__LIMITS__DISK_RESERVE_BYTES", "104MiB")]);
    let mount = |node: &str| {
        let directory = kv_directory(&installation, node);
        std::fs::create_dir_all(&directory).unwrap();
        SmallDisk::mount(directory, "128m")
    };
    let [Some(first), Some(second)] = ["alpha-2", "alpha-3"].map(mount) else {
        return;
    };
    create_store(&installation, "data", 1, 3);
    let store = open_store(&installation, "data").await;
    let (mut stored, mut is_uncertain) = (0, false);
    let refusal = loop {
        match store.put(stored.to_string(), VALUE).await {
            Ok(()) => (stored, is_uncertain) = (stored + 1, false),
            // A slow attempt may have been applied before its retry was refused.
            Err(error) if error.code() == "E_OUTCOME_UNKNOWN" && !is_uncertain => is_uncertain = true,
            Err(error) => break error,
        }
        assert!(stored < VALUES_MAX, "no write was refused");
    };
    assert_eq!(refusal.code(), "E_NO_SPACE", "{refusal:?}");
    assert!(stored > 0);
    if is_uncertain {
        store.delete(stored.to_string()).await.unwrap();
    }
    assert_eq!(store.count().await.unwrap(), stored as u64);
    // The shard frees some space when it purges its log. Add a filler file, so that the free space stays below the
    // reserve while the keys are deleted.
    let fillers = [&first, &second].map(|disk| disk.path().join("filler"));
    for filler in &fillers {
        std::fs::write(filler, vec![0; FILLER_BYTES]).unwrap();
    }
    eventually("writes to be refused", async || {
        store.put("probe", "").await.is_err_and(|it| it.code() == "E_NO_SPACE")
    })
    .await;
    for key in (0..stored).map(|number| number.to_string()) {
        assert!(store.get(&key).await.unwrap().unwrap() == VALUE);
        assert!(store.delete(&key).await.unwrap());
    }
    for filler in fillers {
        std::fs::remove_file(filler).unwrap();
    }
    eventually("writes to work again", async || store.put("again", VALUE).await).await;
    wait_until_healthy(&installation, "data");
}

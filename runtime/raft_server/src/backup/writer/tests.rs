//! Writing, pruning and displacing backups.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

/// Serves the group's name as its database, in pieces of four bytes.
fn piece(request: &ReadSnapshotRequest) -> SnapshotPiece {
    let content = request.group.as_bytes();
    SnapshotPiece {
        length: content.len() as u64,
        digest: blake3::hash(content).as_bytes().to_vec().into(),
        group_id: vec![7; 16].into(),
        data: content.iter().skip(request.offset as usize).take(4).copied().collect(),
    }
}

/// Writes a scheduled backup of `stores`, which have two shards each. Requests fail if `fails` returns true.
async fn write(writer: &Writer, stores: &[&str], fails: impl Fn(&ReadSnapshotRequest) -> bool) -> Backup {
    // A backup's name is its creation time in milliseconds, so wait to get a distinct name.
    writer.clock.sleep(Duration::from_millis(2)).await;
    let fetch = |request| std::future::ready(if fails(&request) { Err("no leader") } else { Ok(piece(&request)) });
    let stores = stores.iter().map(|name| ((*name).to_owned(), 2)).collect();
    Backup::open(&writer.write(Vec::new(), stores, true, fetch).await.unwrap().path).unwrap()
}

async fn open(directory: &Path) -> Writer {
    Writer::open(directory, None, Clock::real(), Random::seeded(1)).await.unwrap()
}

#[tokio::test]
async fn unavailable_store_is_left_out_and_its_last_backup_survives_pruning() {
    let directory = tempfile::tempdir().unwrap();
    let writer = open(directory.path()).await;
    write(&writer, &["a", "b"], |_| false).await;
    let last_complete = write(&writer, &["a", "b"], |_| false).await;
    for _ in 0..2 {
        let partial = write(&writer, &["a", "b"], |request| request.group == "kv.a.1").await;
        let names = Vec::from_iter(partial.manifest.databases().map(|copy| copy.name.as_str()));
        assert_eq!(names, ["supernodes", "kv.b.0", "kv.b.1"]);
        assert_eq!(std::fs::read_dir(&partial.path).unwrap().count(), names.len() + 1);
        assert_eq!(partial.manifest.missing_stores[0].reason, "no leader");
        writer.prune(partial.clone(), 1).await.unwrap();
        assert_eq!(stored::find(directory.path()).unwrap(), [last_complete.path.clone(), partial.path]);
    }
    let complete = write(&writer, &["a", "b"], |_| false).await;
    writer.prune(complete.clone(), 1).await.unwrap();
    assert_eq!(stored::find(directory.path()).unwrap(), [complete.path]);
}

#[tokio::test]
async fn interrupted_copy_of_a_shard_starts_again() {
    let (directory, has_failed) = (tempfile::tempdir().unwrap(), AtomicBool::new(false));
    let fails_once = |request: &ReadSnapshotRequest| {
        request.group == "kv.a.b.1" && request.offset > 0 && !has_failed.swap(true, Ordering::Relaxed)
    };
    let backup = write(&open(directory.path()).await, &["a.b"], fails_once).await;
    let shard = &backup.manifest.store("a.b").unwrap().shards[1];
    assert!(has_failed.into_inner() && backup.verify(shard).is_ok());
    assert_eq!(stored::parse_shard_group(&shard.name), Some(("a.b", 1)));
}

#[tokio::test]
async fn backup_without_stores_has_the_first_format() {
    let directory = tempfile::tempdir().unwrap();
    let backup = write(&open(directory.path()).await, &[], |_| false).await;
    let text = std::fs::read_to_string(backup.path.join(MANIFEST)).unwrap();
    assert!(text.contains("\"format\": 1") && !text.contains("stores"), "{text}");
}

#[tokio::test]
async fn last_backup_of_an_earlier_key_survives_pruning_until_that_key_is_removed() {
    let (directory, old, new) = (tempfile::tempdir().unwrap(), "1".repeat(64), "2".repeat(64));
    let rotated = format!("{new}\n{old}");
    for (text, kept) in [(&old, 1), (&old, 1), (&rotated, 2), (&rotated, 2), (&new, 1)] {
        let keys = MasterKeys::read(text.as_bytes()).unwrap();
        let writer =
            Writer::open(directory.path(), Some(keys.clone()), Clock::real(), Random::seeded(1)).await.unwrap();
        let backup = write(&writer, &[], |_| false).await;
        assert_eq!(backup.record("host").key_id, Some(keys.current().to_string()));
        writer.prune(backup, 1).await.unwrap();
        assert_eq!(stored::find(directory.path()).unwrap().len(), kept);
    }
}

#[tokio::test]
async fn old_backups_give_way_only_if_that_helps_and_a_later_one_covers_them() {
    let directory = tempfile::tempdir().unwrap();
    let writer = open(directory.path()).await;
    let mut found = Vec::new();
    for stores in [&["a"][..], &[], &[], &[]] {
        found.push(write(&writer, stores, |_| false).await);
    }
    let installation = found[0].manifest.groups[0].id.as_str();
    // Each backup without a store has 10 bytes.
    let plan = |installation: &str, available, bytes| {
        let series = Series { installation: installation.to_owned(), timelines: 0..=0 };
        let plan = room::plan(found.clone(), &series, available, room::Need { bytes, reserve_bytes: 100 });
        let index = |backup: &Backup| found.iter().position(|it| it.path == backup.path).unwrap();
        (Vec::from_iter(plan.displaced.iter().map(index)), plan.refusal.is_none())
    };
    assert_eq!(plan(installation, 100, 10), (vec![1], true));
    assert_eq!(plan(installation, 100, 20), (vec![1, 2], true));
    assert_eq!(plan(installation, 100, 21), (vec![], false));
    assert_eq!(plan(installation, 90, 21), (vec![1], false), "the reserve is freed");
    assert_eq!(plan(installation, 79, 1), (vec![], false));
    assert_eq!(plan("another", 100, 10), (vec![], false));
}

#[tokio::test]
async fn only_scheduled_backups_keep_out_of_the_reserve_and_the_refusal_names_them() {
    let directory = tempfile::tempdir().unwrap();
    let writer = open(directory.path()).await;
    let earlier = write(&writer, &[], |_| false).await;
    let writer = writer.beside(directory.path(), ByteCount::new(1 << 60));
    writer.clock.sleep(Duration::from_millis(2)).await;
    let fetch = |request| std::future::ready(Ok::<_, String>(piece(&request)));
    let Err(WriteError::Store(error)) = writer.write(Vec::new(), Vec::new(), true, fetch).await else {
        panic!("the backup has used the reserve");
    };
    assert!(chain(&error).ends_with("earlier backups take 10 B"), "{}", chain(&error));
    assert_eq!(stored::find(directory.path()).unwrap(), [earlier.path]);
    writer.write(Vec::new(), Vec::new(), false, fetch).await.unwrap();
}

#[tokio::test]
async fn copy_waits_until_its_original_misses_a_backup_and_neither_deletes_those_of_the_other() {
    let directory = tempfile::tempdir().unwrap();
    let installation = ClusterId::try_from([7_u8; 16].as_slice()).unwrap();
    let original =
        async |interval_millis: u64| open(directory.path()).await.scheduled_by(Author { timeline: 0, interval_millis });
    let copy = async || {
        let author = Author { timeline: 5, interval_millis: 0 };
        open(directory.path()).await.scheduled_by_copy(author, installation).await.unwrap()
    };
    let first = write(&original(3_600_000).await, &[], |_| false).await;
    assert!(copy().await.is_none(), "the interval of the original counts");

    // The next backup of the original is overdue at once.
    let second = write(&original(0).await, &[], |_| false).await;
    let writer = copy().await.unwrap();
    write(&writer, &[], |_| false).await;
    let of_copy = write(&writer, &[], |_| false).await;
    writer.prune(of_copy.clone(), 1).await.unwrap();
    assert_eq!(stored::find(directory.path()).unwrap(), [first.path, second.path.clone(), of_copy.path.clone()]);
    drop(writer);

    let writer = original(3_600_000).await;
    let third = write(&writer, &[], |_| false).await;
    writer.prune(third.clone(), 2).await.unwrap();
    assert_eq!(stored::find(directory.path()).unwrap(), [second.path, of_copy.path, third.path]);
    drop(writer);

    let successor = open(directory.path()).await.scheduled_by(Author { timeline: 9, interval_millis: 0 });
    let last = write(&successor, &[], |_| false).await;
    successor.prune(last.clone(), 1).await.unwrap();
    assert_eq!(stored::find(directory.path()).unwrap(), [last.path]);
}

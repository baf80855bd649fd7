//! Directories that cannot be opened or whose owner is unknown: the store leaves them unchanged, reports them, and
//! attaches them once they are usable. The other disks stay in use.

use common::checksum::crc64;
use common::disk::PAGE_BYTES;
use common::error::Kind;
use common::ids::{ClusterUploadSeq, Epoch, NodeId, VersionId};
use dbfs_tests::simulated_disk::{Faults, SimulatedDisk};

use super::super::Store;
use super::super::checkpoint::trim_tombstones;
use super::super::config::DirectoryConfig;
use super::super::disk_identity::Identity;
use super::super::error::Error;
use super::super::index::{Content, DiskNumber, Entry, JournalEntry, SegmentId, State};
use super::super::record::Layout;
use super::super::schema::{Extent, FORMAT_VERSION, HEAD_BYTES};
use super::super::tombstone::TOMBSTONES_PER_DISK_MAX;
use super::lab::{IDENTITY, Lab, assert_each_stored, assert_stored, open_simulated, read, replica, write, write_each};

pub(super) const RECORDS: u64 = 8;

/// Two disks with records on both, and no running process.
pub(super) async fn two_disks(seed: u64) -> Lab {
    let (lab, store) = open_simulated(seed, 2).await;
    write_each(&store, 0..RECORDS, 100_000).await;
    assert!(store.usage().iter().all(|disk| disk.used.get() > 100_000));
    store.raise_epoch(Epoch::new(3)).await.unwrap();
    drop(store);
    lab.disks().iter().for_each(SimulatedDisk::end_process);
    lab
}

fn reason(store: &Store) -> String {
    let offline = store.offline();
    assert_eq!(offline.len(), 1, "{offline:?}");
    offline[0].reason.clone()
}

/// Asserts that the working disk takes the writes while the other disk is offline or refuses writes. Also asserts that
/// records on the unusable disk are not reported as absent.
async fn assert_the_other_works(store: &Store, sequence: u64) {
    assert_eq!(store.usage().iter().filter(|disk| disk.refuses_because.is_none()).count(), 1);
    write(store, sequence, 100_000).await.unwrap();
    assert_stored(store, sequence, 100_000).await;
    let mut away = 0;
    for sequence in 0..RECORDS {
        match read(store, sequence).await {
            Ok(content) => assert_eq!(content.len(), 100_000),
            Err(Error::Unrecovered { .. }) => away += 1,
            Err(error) => panic!("{sequence}: {error}"),
        }
    }
    assert!((1..RECORDS).contains(&away), "{away} of {RECORDS} records are on the unrecovered disk");
}

#[tokio::test]
async fn disk_rejoins_once_its_identity_is_readable() {
    let unreadable = Faults { unreadable: vec![("identity".to_owned(), 0)], ..Faults::default() };
    let denied = |disk: &SimulatedDisk| Faults {
        calls_failing: vec![(disk.calls() + 1..u64::MAX, libc::EACCES)],
        ..Faults::default()
    };
    for case in 0..3 {
        let lab = two_disks(60 + case).await;
        let disk = lab.disk();
        let told = match case {
            0 => {
                disk.set_faults(unreadable.clone());
                "Input/output error"
            }
            1 => {
                disk.set_faults(denied(disk));
                "Permission denied"
            }
            _ => {
                assert!(disk.flip("identity", 30, 1));
                "its identity file is damaged"
            }
        };
        let (names, steps) = (disk.names(), disk.steps());
        let (store, reports) = lab.open_as(IDENTITY).await;
        assert_eq!(reports.len(), 1);
        assert!(reason(&store).contains(told), "{}", reason(&store));
        assert_the_other_works(&store, 20).await;
        let dropped = store.drop_replicas(Epoch::new(4), &[replica(0), replica(1)]).await;
        assert_eq!(dropped.unwrap().replicas.len(), 2);
        assert_eq!((disk.names(), disk.steps()), (names, steps), "the offline disk is unchanged");

        disk.set_faults(Faults::default());
        if case == 2 {
            assert!(disk.flip("identity", 30, 1));
        }
        store.0.retry_all_disks().await;
        assert_eq!(store.offline(), []);
        assert_eq!(store.usage().len(), 2);
        assert_other_records_stored(&store).await;
        write(&store, 21, 100_000).await.unwrap();
        let (store, _) = lab.after_power_cut().await;
        assert_other_records_stored(&store).await;
        assert_stored(&store, 21, 100_000).await;
    }
}

async fn assert_other_records_stored(store: &Store) {
    for sequence in [0, 1] {
        let gone = read(store, sequence).await.unwrap_err();
        assert!(matches!(gone, Error::Dropped { .. }), "{gone}");
    }
    assert_each_stored(store, (2..RECORDS).chain([20]), 100_000).await;
}

/// Records of an unknown owner never become part of a new disk.
#[tokio::test]
async fn a_directory_that_lost_its_identity_gets_no_new_one() {
    let lab = two_disks(70).await;
    let identity = lab.disk().content("identity").unwrap();
    assert!(lab.disk().lose("identity"));
    let names = lab.disk().names();
    let (store, _) = lab.open_as(IDENTITY).await;
    assert!(reason(&store).contains("no DBFS 'identity' file"), "{}", reason(&store));
    assert_the_other_works(&store, 20).await;
    store.0.retry_all_disks().await;
    assert_eq!(lab.disk().names(), names);
    let (store, _) = {
        lab.disks().iter().for_each(SimulatedDisk::end_process);
        lab.disk().plant("identity", &identity);
        lab.open().await
    };
    assert_each_stored(&store, 0..RECORDS, 100_000).await;
}

/// The store refuses a disk that belongs to another node or is a copy of a directory in use. The remaining disk stays
/// in use.
#[tokio::test]
async fn foreign_or_duplicate_disk_does_not_affect_other_disks() {
    let other = Lab::simulated(72, 1);
    let foreign = Identity { node: NodeId::new(77), ..IDENTITY };
    drop(other.open_as(foreign).await);
    for is_copy in [false, true] {
        let lab = two_disks(71).await;
        let (source, told) = match is_copy {
            true => (lab.disk(), "it is a copy of disk 0"),
            false => (other.disk(), "it belongs to node 77"),
        };
        let identity = source.content("identity").unwrap();
        lab.disks()[1].plant("identity", &identity);
        let (store, _) = lab.open_as(IDENTITY).await;
        assert!(reason(&store).contains(told), "{}", reason(&store));
        assert_the_other_works(&store, 20).await;
    }
}

/// A node without disks is a full member: it follows its leader, and a disk that is attached later gets the current
/// epoch.
#[tokio::test]
async fn without_any_disk_a_node_follows_its_leader() {
    let lab = two_disks(73).await;
    for disk in lab.disks() {
        disk.set_faults(Faults { no_descriptors: true, ..Faults::default() });
    }
    let (store, reports) = lab.open_as(IDENTITY).await;
    assert!(reports.is_empty() && store.usage().is_empty());
    assert_eq!(store.offline().len(), 2);
    store.raise_epoch(Epoch::new(9)).await.unwrap();
    assert_eq!(store.epoch(), Epoch::new(9));
    let refused = write(&store, 20, 100).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::Retry);
    assert!(refused.to_string().contains("disk 0"), "{refused}");
    let dropped = store.drop_replicas(Epoch::new(9), &[replica(0)]).await.unwrap();
    assert!(dropped.replicas.is_empty(), "no disk has the tombstone");

    lab.disks().iter().for_each(|disk| disk.set_faults(Faults::default()));
    store.0.retry_all_disks().await;
    assert_eq!(store.offline(), []);
    assert_each_stored(&store, 0..RECORDS, 100_000).await;
    let (store, _) = lab.after_power_cut().await;
    assert_eq!(store.epoch(), Epoch::new(9));
    let stale = store.drop_replicas(Epoch::new(8), &[replica(0)]).await.unwrap_err();
    assert_eq!(stale.kind(), Kind::Stale);
}

/// The store does not create a new disk in a directory whose file system is not mounted. A directory that cannot be
/// created does not end the process.
#[tokio::test]
async fn a_directory_whose_file_system_is_missing_is_left_alone() {
    let mut lab = Lab::real(std::env::temp_dir(), true);
    let folder = tempfile::tempdir().unwrap();
    let (disk, blocked) = (folder.path().join("a/disk"), folder.path().join("file/disk"));
    std::fs::write(folder.path().join("file"), "in the way").unwrap();
    let mounts = folder.path().join("mounts");
    lab.config_mut().mounts_dir = Some(mounts.clone());
    let entry = |path: &std::path::Path| DirectoryConfig { path: path.to_owned(), capacity_bytes: None };
    lab.config_mut().directories.extend([entry(&disk), entry(&blocked)]);
    let (store, _) = lab.open_as(IDENTITY).await;
    assert!(reason(&store).contains("Not a directory"), "{}", reason(&store));
    store.close().await.unwrap();
    drop(store);

    // Pretend that both directories were on a separate file system until now.
    for file in std::fs::read_dir(&mounts).unwrap() {
        std::fs::write(file.unwrap().path(), "/disks/1").unwrap();
    }
    std::fs::remove_dir_all(&disk).unwrap();
    let (store, _) = lab.open_as(IDENTITY).await;
    assert_eq!(store.usage().len(), 1, "a disk that has its identity file may change its mount point");
    let offline = store.offline();
    assert!(offline[0].reason.contains("/disks/1 is not mounted"), "{offline:?}");
    assert!(!disk.exists());
    write(&store, 1, 100).await.unwrap();
    std::fs::remove_dir_all(&mounts).unwrap();
    std::fs::remove_file(folder.path().join("file")).unwrap();
    store.0.retry_all_disks().await;
    assert_eq!(store.offline(), []);
    assert!(disk.join("identity").exists() && blocked.join("identity").exists());
}

/// Whichever operation fails in the very first start, the next process gets a usable, durable disk.
#[tokio::test]
async fn a_first_start_that_failed_leaves_a_directory_that_can_be_used() {
    for call in 1..40 {
        for seed in 0..6 {
            let lab = Lab::simulated(100 * call + seed, 1);
            lab.disk().set_faults(Faults { calls_failing: vec![(call..call + 1, libc::EIO)], ..Faults::default() });
            drop(lab.open_as(IDENTITY).await);
            lab.disk().set_faults(Faults::default());
            let (store, _) = lab.after_kill().await;
            write(&store, 1, 100).await.unwrap();
            assert_stored(&lab.after_power_cut().await.0, 1, 100).await;
        }
    }
}

/// Tombstones beyond the limit are kept only if their records may be on an offline disk.
#[test]
fn offline_disk_does_not_prevent_trimming_tombstones_of_other_disks() {
    let (here, away) = (DiskNumber(0), DiskNumber(1));
    let mut content = Content::default();
    content.disk(away).held = Some("offline".to_owned());
    content.apply(here, JournalEntry::Tombstone(replica(0)));
    let entry = Entry {
        disk: here,
        segment: SegmentId(1),
        extent: Extent::between(4096, 8192).unwrap(),
        length: 1,
        layout: Layout::Packed,
        state: State::Stored,
        upload: ClusterUploadSeq::new(1),
        version: VersionId::new(1),
        index: 0,
    };
    for sequence in 1..TOMBSTONES_PER_DISK_MAX as u64 + 10 {
        content.records.insert(replica(sequence), entry);
        content.apply(here, JournalEntry::Tombstone(replica(sequence)));
        content.remove_reclaimed(replica(sequence));
    }
    trim_tombstones(&mut content, here);
    let count = |content: &mut Content| content.disk(here).tombstones.oldest_first().count();
    assert_eq!(count(&mut content), TOMBSTONES_PER_DISK_MAX + 1);
    assert!(content.has_tombstone(replica(0)));
    content.disk(away).held = None;
    trim_tombstones(&mut content, here);
    assert_eq!(count(&mut content), TOMBSTONES_PER_DISK_MAX);
    assert!(!content.has_tombstone(replica(0)));
}

/// Sets the first structure in a file to the next format version, and keeps its checksum valid.
fn bump_format_version(disk: &SimulatedDisk, name: &str, length: usize) {
    let mut content = disk.content(name).unwrap();
    let (body, sum) = content[..length].split_at_mut(length - 8);
    let before = crc64(body);
    body[8..10].copy_from_slice(&(FORMAT_VERSION + 1).to_be_bytes());
    let changed = (before ^ crc64(body)).to_be_bytes();
    sum.iter_mut().zip(changed).for_each(|(sum, changed)| *sum ^= changed);
    disk.plant(name, &content);
}

#[tokio::test]
async fn directory_of_a_newer_build_is_refused_and_unchanged() {
    for (kind, length) in [("segment-", HEAD_BYTES), ("journal-", PAGE_BYTES), ("checkpoint-", HEAD_BYTES)] {
        let lab = two_disks(90).await;
        if kind == "checkpoint-" {
            let (store, _) = lab.open().await;
            store.checkpoint().await.unwrap();
            drop(store);
            lab.disks().iter().for_each(SimulatedDisk::end_process);
        }
        let disk = lab.disk();
        let name = disk.names().into_iter().find(|name| name.starts_with(kind)).unwrap();
        bump_format_version(disk, &name, length);
        let files = || disk.names().into_iter().map(|name| (disk.content(&name), name)).collect::<Vec<_>>();
        let before = files();
        let (store, _) = lab.open_as(IDENTITY).await;
        let refused = store.usage().into_iter().find_map(|disk| disk.refuses_because).unwrap();
        assert!(refused.contains("a newer build wrote"), "{refused}");
        assert_the_other_works(&store, 20).await;
        assert!(files() == before, "a disk with a {kind} from a newer build was modified");
    }
}

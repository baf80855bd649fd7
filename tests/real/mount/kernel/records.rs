//! Four mounts append to one file, and a fifth follows it, while processes are killed and folds run.

use std::process::Stdio;

use dbfs_tests::{Foreground, Installation, Shape, until};

use super::appenders::{Appenders, LOG};
use super::{Mounted, run, shell, start_with};
use crate::mount::assert_same;
use crate::old_reader::OldReader;

const MOUNTS: [&str; 4] = ["a", "b", "c", "d"];
/// Some records are then stored before their appender asks for it.
const FLAGS: &[&str] = &["--flush-interval", "300ms"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Patches {
    On,
    Off,
}

#[derive(Clone, Copy, Debug)]
enum Victim {
    NamesLeader,
    ClusterLeader,
    Node,
}

impl Victim {
    fn find(self, installation: &Installation) -> String {
        match self {
            Self::NamesLeader => installation.leader_of("names"),
            Self::ClusterLeader => installation.leader_of("alpha"),
            Self::Node => installation.follower_of("alpha"),
        }
    }
}

/// Each round kills a server and a mount.
fn append_under_faults(patches: Patches, rounds: usize) {
    let setting = (patches == Patches::Off).then_some(("DBFS__SUPERNODE__LIMITS__PATCH_TOTAL_BYTES_MAX", "0"));
    let Some(mut installation) = start_with("", Shape::ONE_CLUSTER, 0, setting.as_slice()) else { return };
    let old_reader = OldReader::new(&installation);
    let mut mounts = MOUNTS.map(|name| Some(Mounted::new(&installation, name, FLAGS)));
    let follower = Mounted::new(&installation, "follower", &[]);
    let mut appenders = match patches {
        Patches::On => Appenders::default(),
        // The race between the uploads of several mounts is not fair.
        Patches::Off => Appenders::with_lead_max(20),
    };
    // The first mount has two appenders.
    MOUNTS.iter().chain(&MOUNTS[..1]).for_each(|name| appenders.start(&installation, name));
    appenders.wait_for_progress();
    let mut tail = shell(&installation, "exec tail --follow --bytes +1 follower/log >followed");
    let mut tail = Foreground(tail.stderr(Stdio::inherit()).spawn().unwrap());

    let mut has_folded = false;
    for round in 0..rounds {
        let victim = [Victim::NamesLeader, Victim::ClusterLeader, Victim::Node][round % 3];
        let server = victim.find(&installation);
        let index = (round + 1) % MOUNTS.len();
        println!("killing {server} ({victim:?}) and mount {}", MOUNTS[index]);
        std::thread::scope(|scope| {
            let fold = scope.spawn(|| old_reader.fold(LOG));
            mounts[index] = None;
            installation.process(&server).kill();
            appenders.wait_for_failure(MOUNTS[index]);
            mounts[index] = Some(Mounted::new(&installation, MOUNTS[index], FLAGS));
            appenders.start(&installation, MOUNTS[index]);
            appenders.wait_for_progress();
            has_folded |= !fold.join().unwrap().patch_digest.is_empty();
        });
        installation.start_missing();
        installation.wait_until_healthy();
    }
    let log = appenders.stop_and_verify(&installation);
    assert_eq!(has_folded, patches == Patches::On);
    assert_eq!(run(&installation, "ls follower"), "log\n", "there is a conflict copy");

    let followed = installation.scratch().join("followed");
    until("tail to reach the end", || {
        assert_eq!(tail.0.try_wait().unwrap(), None);
        followed.metadata().unwrap().len() >= log.len() as u64
    });
    dbfs_tests::signal(tail.0.id(), "TERM");
    tail.0.wait().unwrap();
    assert_same(&std::fs::read(followed).unwrap(), log.as_bytes(), "the output of tail");
    MOUNTS.iter().for_each(|name| drop(run(&installation, &format!("cmp followed {name}/log"))));
    assert_eq!(old_reader.fold(LOG).digest[..], blake3::hash(log.as_bytes()).as_bytes()[..]);
    mounts.into_iter().flatten().chain([follower]).for_each(|mount| mount.unmount(&installation));
}

#[test]
fn acknowledged_records_are_appended_exactly_once() {
    append_under_faults(Patches::On, 3);
}

#[test]
fn acknowledged_records_are_appended_exactly_once_without_patches() {
    append_under_faults(Patches::Off, 2);
}

#[test]
#[ignore = "soak"]
fn acknowledged_records_survive_many_faults() {
    append_under_faults(Patches::On, 24);
}

#[test]
#[ignore = "soak"]
fn acknowledged_records_survive_many_faults_without_patches() {
    append_under_faults(Patches::Off, 12);
}

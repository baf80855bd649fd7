//! Decides which processes a machine runs, and on which disks they keep their data.
//!
//! A Raft group survives the loss of a disk only with three voters on three disks. While other machines cannot provide
//! them, a machine with several disks runs the missing members itself. Its data directory serves as the third disk.
//! A machine without a cluster is there to add one vote, so it runs one supernode.

use std::path::Path;

use client::machines::ServerRole;

use super::record::{Process, Purpose, Record};

/// The smallest number of voters that survives a failure.
pub(super) const VOTERS: usize = 3;

/// Adds the processes that the machine lacks.
pub(super) fn add_missing(record: &mut Record, data_dir: &Path) {
    add_missing_beside(record, data_dir, record.other_supernodes.len());
}

/// Like [`add_missing`], but relies on only `other_supernodes` of the supernodes on other machines.
pub(super) fn add_missing_beside(record: &mut Record, data_dir: &Path, other_supernodes: usize) {
    let staying = || record.disks.iter().filter(|disk| !disk.is_leaving);
    let disks: Vec<u16> = staying().filter(|disk| disk.purpose != Purpose::Metadata).map(|disk| disk.number).collect();
    let is_data_dir_separate = staying().all(|disk| !data_dir.starts_with(&disk.path));
    let needs_arbiter =
        disks.len() == 2 && is_data_dir_separate && record.other_nodes.is_empty() && !record.awaits_cluster;
    let mut locations: Vec<Option<u16>> = staying().map(|disk| Some(disk.number)).collect();
    if locations.len() == 2 && is_data_dir_separate {
        locations.push(None);
    }

    let missing = VOTERS.saturating_sub(other_supernodes);
    let wanted = if locations.len() >= missing && !record.cluster.is_empty() { missing.max(1) } else { 1 };
    for &location in &locations {
        if record.of_role(ServerRole::Supernode).filter(|process| !record.is_leaving(process)).count() < wanted {
            add(record, ServerRole::Supernode, location, &format!("supernode-{}", location.unwrap_or(0)));
        }
    }
    for disk in disks {
        add(record, ServerRole::Chunkserver, Some(disk), &format!("disk-{disk}"));
    }
    if needs_arbiter {
        add(record, ServerRole::Chunkserver, None, "arbiter");
    }
    add(record, ServerRole::Gateway, None, "gateway");
}

/// Adds a process, unless the machine may not have the role or `disk` already has a process of the role.
fn add(record: &mut Record, role: ServerRole, disk: Option<u16>, suffix: &str) {
    if !record.roles.contains(&role) || record.of_role(role).any(|process| process.disk == disk) {
        return;
    }
    let slot = (0..u16::MAX).find(|slot| record.of_role(role).all(|process| process.slot != *slot));
    let name = format!("{}-{suffix}", record.name);
    record.processes.push(Process { name, role, slot: slot.unwrap_or_default(), disk });
}

#[cfg(test)]
mod tests {
    use super::super::record::Disk;
    use super::*;

    fn machine(disks: u16, others: usize) -> Record {
        let disk = |number| Disk {
            number,
            path: format!("/d{number}").into(),
            label: "l".into(),
            is_leaving: false,
            purpose: Purpose::WholeNode,
        };
        let mut record = Record::new();
        record.name = "m".to_owned();
        record.cluster = "alpha".to_owned();
        record.roles = vec![ServerRole::Supernode, ServerRole::Chunkserver, ServerRole::Gateway];
        record.disks = (1..=disks).map(disk).collect();
        record.other_supernodes = vec![String::new(); others];
        record.other_nodes = vec![String::new(); others];
        record
    }

    fn plan(record: &mut Record, data_dir: &str) -> String {
        add_missing(record, Path::new(data_dir));
        record.processes.iter().map(|process| &process.name[2..]).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn groups_get_three_members_on_three_disks_if_possible() {
        for (disks, others, expected) in [
            (1, 0, "supernode-1 disk-1 gateway"),
            (2, 0, "supernode-1 supernode-2 supernode-0 disk-1 disk-2 arbiter gateway"),
            (4, 0, "supernode-1 supernode-2 supernode-3 disk-1 disk-2 disk-3 disk-4 gateway"),
            (1, 1, "supernode-1 disk-1 gateway"),
            (2, 1, "supernode-1 supernode-2 disk-1 disk-2 gateway"),
            (2, 3, "supernode-1 disk-1 disk-2 gateway"),
        ] {
            let mut record = machine(disks, others);
            assert_eq!(plan(&mut record, "/data"), expected);
            assert_eq!(plan(&mut record, "/data"), expected, "a second start adds nothing");
        }
    }

    #[test]
    fn data_directory_on_a_disk_gets_no_voter() {
        assert_eq!(plan(&mut machine(2, 0), "/d1/data"), "supernode-1 disk-1 disk-2 gateway");
    }

    #[test]
    fn metadata_disk_gets_the_supernode_and_no_node() {
        let mut record = machine(3, 3);
        record.disks[0].purpose = Purpose::Metadata;
        assert_eq!(plan(&mut record, "/data"), "supernode-1 disk-2 disk-3 gateway");
    }

    #[test]
    fn only_granted_roles_run() {
        let mut record = machine(2, 5);
        record.roles = vec![ServerRole::Chunkserver];
        assert_eq!(plan(&mut record, "/data"), "disk-1 disk-2");
    }

    #[test]
    fn machine_without_a_cluster_runs_one_supernode() {
        let mut record = machine(3, 1);
        record.cluster.clear();
        record.roles = vec![ServerRole::Supernode];
        assert_eq!(plan(&mut record, "/data"), "supernode-1");
    }

    #[test]
    fn lost_supernodes_of_other_machines_get_successors() {
        let mut record = machine(2, 2);
        let before = plan(&mut record, "/data");
        add_missing_beside(&mut record, Path::new("/data"), 1);
        assert_eq!(plan(&mut record, "/data"), format!("{before} supernode-2"));
    }

    #[test]
    fn leaving_disk_gets_successors_for_its_voters() {
        let mut record = machine(3, 0);
        let before = plan(&mut record, "/data");
        record.disks[0].is_leaving = true;
        assert_eq!(plan(&mut record, "/data"), format!("{before} supernode-0 arbiter"));
    }
}

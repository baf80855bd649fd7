//! Partial failures with real processes and default settings (P16): service resumes, and the status names the fault.
//!
//! With `--nocapture`, the tests print how long the requests took that began with each fault, and later ones.

mod reports;
mod service;
mod table;

use dbfs_tests::{DiskFault, DiskFaults, Hosts, Installation, Shape, enter_namespaces, until};

use self::service::Service;
use self::table::{CLIENTS, Cut, Direction, Packets, cuts_of};
use crate::settings::{DEAD_SOON, Overrides};
use crate::workloads::replacement::{Replacement, wipe};

#[derive(Clone, Copy, PartialEq)]
enum Load {
    /// One file or key through each interface.
    Light,
    /// Also a tree of small files, and large concurrent appends.
    Bulk,
}

#[test]
fn sample_of_cuts_is_survived_and_reported() {
    let cuts = [
        Cut::Host(1, Direction::Inbound, Packets::ToPorts),
        Cut::Host(2, Direction::Inbound, Packets::ToDataPort),
        Cut::Link(CLIENTS, 1, Packets::All),
        Cut::Island(1, Direction::Both),
        Cut::Link(2, 1, Packets::ToPorts),
    ];
    survive(&cuts, Load::Light);
}

#[test]
#[ignore = "soak"]
fn every_cut_of_host_1_is_survived_and_reported() {
    survive(&cuts_of(1), Load::Bulk);
}

#[test]
#[ignore = "soak"]
fn every_cut_of_host_2_is_survived_and_reported() {
    survive(&cuts_of(2), Load::Bulk);
}

#[test]
#[ignore = "soak"]
fn every_cut_of_host_3_is_survived_and_reported() {
    survive(&cuts_of(3), Load::Bulk);
}

/// The new members of host 3 join during the cut, or as soon as it has healed.
#[test]
#[ignore = "soak"]
fn every_cut_of_a_host_that_is_being_replaced_is_survived() {
    let Some((mut installation, hosts)) = start_on_hosts(DEAD_SOON) else { return };
    let servers = ["supernode-3", "alpha-3"];
    let mut service = Service::prepare(&installation);
    service.add_bulk_loads(&installation);
    for cut in cuts_of(3) {
        place_leaders(&installation, "alpha-1");
        let replacement = Replacement::plan(&installation, &servers);
        hosts.set_filters(&cut.filters(&installation));
        wipe(&mut installation, &servers);
        eprintln!("{cut:?} during the replacement: {}", service.check());
        hosts.set_filters(&[]);
        replacement.finish(&mut installation);
    }
    service.verify_all_files();
}

/// Returns `None` if the test has run in another process, or cannot run here.
fn start_on_hosts(settings: Overrides) -> Option<(Installation, Hosts)> {
    if !enter_namespaces(Hosts::PROGRAMS, Shape::ONE_CLUSTER.processes() + 1, "cuts need root, iproute2 and iptables") {
        return None;
    }
    let mut installation = Installation::start_with_gateways(Shape::ONE_CLUSTER, 1, settings);
    let hosts = Hosts::of(&mut installation);
    installation.wait_until_healthy();
    Some((installation, hosts))
}

fn survive(cuts: &[Cut], load: Load) {
    let Some((installation, hosts)) = start_on_hosts(&[]) else { return };
    let mut service = Service::prepare(&installation);
    if load == Load::Bulk {
        service.add_bulk_loads(&installation);
    }
    for &cut in cuts {
        // Leaders on different hosts make one of the links the link between the two groups.
        let is_between_servers = matches!(cut, Cut::Link(from, to, _) if from != CLIENTS && to != CLIENTS);
        place_leaders(&installation, if is_between_servers { "alpha-2" } else { "alpha-1" });
        service.check();
        hosts.set_filters(&cut.filters(&installation));
        eprintln!("{cut:?} at first: {}", service.check());
        reports::check(&installation, cut);
        eprintln!("{cut:?} later: {}", service.check());
        hosts.set_filters(&[]);
        installation.wait_until_healthy();
    }
    service.verify_all_files();
}

#[test]
fn leaders_with_a_hung_disk_are_replaced_and_reported() {
    let mut installation = Installation::start_with_gateways(Shape::ONE_CLUSTER, 1, &[]);
    let disks = ["supernode-1", "alpha-1"].map(|name| {
        let faults = DiskFaults::prepare(&installation.scratch().join(name));
        installation.process(name).environment.extend(faults.environment());
        installation.restart(name, &[]);
        (name, faults)
    });
    installation.wait_until_healthy();
    let mut service = Service::prepare(&installation);
    place_leaders(&installation, "alpha-1");
    for (name, faults) in &disks {
        faults.begin(DiskFault::Hang, &installation.data().join(name));
    }
    eprintln!("hung disks at first: {}", service.check());
    for (name, _) in &disks {
        until(&format!("the status to name the disk of {name}"), || {
            let problems = installation.status().unwrap_or_default()["problems"].clone();
            let mut texts = problems.as_array().into_iter().flatten().map(ToString::to_string);
            if texts.any(|text| text.contains(name) && text.contains("disk")) { Ok(()) } else { Err(problems) }
        });
    }
    assert_ne!(installation.leader_of("names"), "supernode-1");
    assert_ne!(installation.leader_of("alpha"), "alpha-1");
    eprintln!("hung disks later: {}", service.check());
    for (_, faults) in &disks {
        faults.end();
    }
    installation.wait_until_healthy();
    service.verify_all_files();
}

/// Makes `supernode-1` and `node` the leaders.
fn place_leaders(installation: &Installation, node: &str) {
    for (group, leader) in [("supernodes", "supernode-1"), ("alpha", node)] {
        until(&format!("{leader} to lead"), || installation.try_run(["cluster", "transfer-leader", group, leader]));
    }
    installation.wait_until_healthy();
}

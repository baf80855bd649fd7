//! Partial failures with real processes and default settings (P16): service resumes, and the status names the fault.
//!
//! With `--nocapture`, the tests print how long the requests took that began with each fault, and later ones.

mod reports;
mod service;
mod table;

use dbfs_tests::{DiskFault, DiskFaults, Hosts, Installation, Isolation, Shape, isolate, skip, until};

use self::service::Service;
use self::table::{CLIENTS, Cut, Direction, Packets, cuts_of};

#[test]
fn sample_of_cuts_is_survived_and_reported() {
    survive(&[
        Cut::Host(1, Direction::Inbound, Packets::ToPorts),
        Cut::Host(2, Direction::Inbound, Packets::ToDataPort),
        Cut::Link(CLIENTS, 1, Packets::All),
        Cut::Island(1, Direction::Both),
        Cut::Link(2, 1, Packets::ToPorts),
    ]);
}

#[test]
#[ignore = "soak"]
fn every_cut_of_host_1_is_survived_and_reported() {
    survive(&cuts_of(1));
}

#[test]
#[ignore = "soak"]
fn every_cut_of_host_2_is_survived_and_reported() {
    survive(&cuts_of(2));
}

#[test]
#[ignore = "soak"]
fn every_cut_of_host_3_is_survived_and_reported() {
    survive(&cuts_of(3));
}

fn survive(cuts: &[Cut]) {
    match isolate(Hosts::PROGRAMS, Shape::ONE_CLUSTER.processes() + 1) {
        Isolation::Inside => {}
        Isolation::Passed => return,
        Isolation::Unavailable => return skip("cuts need root, iproute2 and iptables"),
    }
    let mut installation = Installation::start_with_gateways(Shape::ONE_CLUSTER, 1, &[]);
    let hosts = Hosts::of(&mut installation);
    installation.wait_until_healthy();
    let mut service = Service::prepare(&installation);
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

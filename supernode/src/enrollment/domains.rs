//! The failure domains of machines.

use std::collections::BTreeMap;

use common::site::domain;
use rusqlite::Connection;

use super::{sites, tables};
use crate::model::clusters::site;

#[derive(Default)]
pub(crate) struct LocatedMachine {
    /// Its site, or else the name of its cluster.
    pub(crate) domain: String,
    /// Empty: none.
    pub(crate) cluster: String,
    /// The address and the host names that it has reported.
    pub(crate) hosts: Vec<String>,
}

/// The machines by their names. A machine with neither a site nor a cluster has no entry.
pub(crate) fn locate_machines(tables: &Connection) -> rusqlite::Result<BTreeMap<String, LocatedMachine>> {
    let of_clusters = site::all(tables)?;
    let mut machines = BTreeMap::new();
    for machine in tables::machines(tables)? {
        let record = &machine.record.0;
        let domain = domain(&record.cluster, sites::of_machine(&of_clusters, record)).to_owned();
        if !domain.is_empty() {
            let report = machine.report();
            let hosts = report.hosts.iter().chain([&report.address]).cloned().collect();
            machines.insert(machine.name.clone(), LocatedMachine { domain, cluster: record.cluster.clone(), hosts });
        }
    }
    Ok(machines)
}

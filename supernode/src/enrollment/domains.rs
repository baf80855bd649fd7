//! The failure domains of machines.

use std::collections::BTreeMap;

use common::site::domain;
use rusqlite::Connection;

use super::{sites, tables};
use crate::model::clusters::site;

/// The site of each machine by its name, or else the name of its cluster. A machine with neither has no entry.
pub(crate) fn domains(tables: &Connection) -> rusqlite::Result<BTreeMap<String, String>> {
    let of_clusters = site::all(tables)?;
    let mut domains = BTreeMap::new();
    for machine in tables::machines(tables)? {
        let record = &machine.record.0;
        let name = domain(&record.cluster, sites::of_machine(&of_clusters, record));
        if !name.is_empty() {
            domains.insert(machine.name.clone(), name.to_owned());
        }
    }
    Ok(domains)
}

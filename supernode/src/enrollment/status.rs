//! The machines in the installation's status.

use proto::names::v1::MachineStatus;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use super::core::rollout;
use super::settings;
use super::tables::{Machine, machines};

/// Only administrators see paths and problems.
pub(crate) fn read(tables: &Connection, is_admin: bool) -> rusqlite::Result<Vec<MachineStatus>> {
    let shared = if is_admin { settings::all(tables)? } else { Vec::new() };
    let describe = |machine: Machine| {
        let own = settings::select_for(&machine, &shared);
        let notices =
            if is_admin { rollout::notices(&settings::describe(&machine, &shared), &own) } else { Vec::new() };
        let log::MachineReport { address, mut processes, .. } = machine.report();
        for process in processes.iter_mut().filter(|_| !is_admin) {
            process.location.clear();
            process.problem.clear();
        }
        let log::MachineRecord { roles, cluster, .. } = machine.record.0;
        MachineStatus { name: machine.name, address, roles, cluster, processes, notices }
    };
    Ok(machines(tables)?.into_iter().map(describe).collect())
}

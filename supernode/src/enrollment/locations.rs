//! Loads the clusters and the sites of all machines into memory, so that `Hello` locates a client without a query.

use std::sync::Arc;

use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use super::domains::domains;
use super::tables;
use crate::context::Context;
use crate::core::location_map::LocationMap;
use crate::model::clusters::cluster;

pub(crate) async fn refresh(context: Arc<Context>) -> Result<Step, RpcError> {
    let map = context.read_local(|db| Ok(read_map(db)?)).await?;
    *context.locations.lock() = map;
    Ok(Step::Idle)
}

fn read_map(db: &Connection) -> rusqlite::Result<LocationMap> {
    let mut map = LocationMap::default();
    for cluster in cluster::all(db)?.iter().filter(|cluster| !cluster.retired) {
        map.add_cluster(&cluster.name, &cluster.site, &cluster.members.0.members);
    }
    if !map.has_several_clusters() {
        return Ok(map);
    }
    let sites = domains(db)?;
    for machine in tables::machines(db)? {
        let Some(site) = sites.get(&machine.name) else { continue };
        let report = machine.report();
        let mut names = vec![machine.name.as_str(), report.address.as_str()];
        names.extend(report.hosts.iter().map(String::as_str));
        map.add_machine(&machine.record.0.cluster, site, &names);
    }
    Ok(map)
}

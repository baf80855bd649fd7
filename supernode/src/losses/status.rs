//! The amount of lost content, and the reasons why it may be greater.

use proto::error::RpcError;
use proto::loss::v1::LossStatus;
use rusqlite::Connection;

use super::verify::is_silent;
use crate::context::Context;
use crate::model::clusters::cluster;
use crate::model::versions::{loss, loss_check};

pub(crate) async fn read(context: &Context) -> Result<LossStatus, RpcError> {
    let query = |tables: &Connection| {
        let ((versions, bytes), mut checking) = (loss::open_totals(tables)?, Vec::new());
        for running in loss_check::running(tables)?.iter().filter(|running| running.follows_event()) {
            checking.extend(cluster::by_number(tables, running.cluster)?.map(|cluster| cluster.name));
        }
        Ok(LossStatus { versions, bytes, checking })
    };
    context.read_local(query).await
}

/// Why more blobs may be unreadable than are recorded: at most one sentence per cluster.
pub(super) async fn incomplete_because(context: &Context) -> Result<Vec<String>, RpcError> {
    let (clusters, running) =
        context.read_local(|tables| Ok((cluster::all(tables)?, loss_check::running(tables)?))).await?;
    let (reports, mut reasons) = (context.reports.all(context.policy()), Vec::new());
    for cluster in clusters {
        let report = reports.get(&cluster.id).filter(|_| !is_silent(context, &cluster));
        let repair = report.and_then(|report| report.status.repair.as_ref());
        let reason = match repair.map(|repair| repair.unreadable_unknown_because.as_str()) {
            None if !cluster.retired => "it does not report",
            _ if running.iter().any(|check| check.cluster == cluster.number) => "its files are being checked",
            Some(reason) if !reason.is_empty() && !cluster.retired => reason,
            _ => continue,
        };
        reasons.push(format!("the number of unreadable files in cluster {} is not known yet: {reason}", cluster.name));
    }
    Ok(reasons)
}

//! `dbfs leader`: shows the leaders of the names group and of each cluster.

use crate::context::Context;
use crate::output::failure::Failure;
use client::names::GroupState;
use proto::error::ErrorCode;

/// Shows the leaders of the names group and of each cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Show only this cluster, or `names` for the supernodes
    #[arg(value_name = "CLUSTER")]
    cluster: Option<String>,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let connection = context.connection_without_quorum().await?;
    let installation = connection.client.monitoring().status().await?;
    let mut groups = vec![installation.names];
    groups.extend(installation.clusters.into_iter().map(GroupState::from));
    if let Some(wanted) = &args.cluster {
        groups.retain(|group| group.name == *wanted);
        let group = groups.first().ok_or_else(|| {
            Failure::of(ErrorCode::NotFound, format!("there is no cluster '{wanted}'"))
                .hint("`dbfs leader` shows all clusters")
        })?;
        if group.leader.is_none() {
            return Err(Failure::of(ErrorCode::NoLeader, format!("cluster {wanted} has no leader")));
        }
    }
    let row = |group: &GroupState| {
        let leader = group.leader.clone().unwrap_or_else(|| "none".to_owned());
        vec![
            group.name.clone(),
            leader,
            group.leader_control.clone().unwrap_or_default(),
            format!("term {}", group.term),
        ]
    };
    context.console.list(&["GROUP", "LEADER", "ADDRESS", "TERM"], &groups, row)
}

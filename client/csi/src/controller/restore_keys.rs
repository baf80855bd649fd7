//! `dbfs csi restore-keys`. The controller never does this by itself, because that would undo a revocation.

use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use proto::error::ErrorCode;
use serde_json::json;

use super::login::Credentials;
use super::volume::{KEY_NAME, Volume};
use super::volume_id::VolumeId;
use crate::identity::{DEFAULT_NAME, parse_driver_name};

/// Creates the missing access keys of dynamic volumes, after a revocation or a change of the key seed
///
/// Needs the environment of `dbfs csi controller`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    /// The ids of the volumes. Default: all volumes of the driver
    #[arg(value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Also revoke the keys of earlier seeds. Mounts that still use such a key stop working
    #[arg(long)]
    revoke_old: bool,
    /// The name of the driver that created the volumes
    #[arg(long, value_name = "NAME", default_value = DEFAULT_NAME, value_parser = parse_driver_name)]
    driver_name: String,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    context.console.only_reports();
    let credentials = Credentials::read(context)?;
    let client = context.connect(&context.target(None)?, None).await?;
    credentials.log_in(&client).await?;
    let buckets = client.buckets().list().await?;
    let ids: Vec<VolumeId> = buckets
        .iter()
        .filter(|it| args.volumes.is_empty() || args.volumes.contains(&it.name))
        .filter_map(|it| VolumeId::parse(&args.driver_name, &it.name).filter(|id| id.owns(it)))
        .collect();
    if let Some(unknown) = args.volumes.iter().find(|name| ids.iter().all(|id| id.as_str() != *name)) {
        let message = format!("{unknown:?} is not a dynamic volume of {}", args.driver_name);
        return Err(Failure::new(Exit::NotFound, ErrorCode::NotFound, message));
    }
    let dry_run = args.dry_run;
    if args.revoke_old && !dry_run {
        context.confirm("Revoke the keys of earlier seeds?".to_owned()).await?;
    }
    let mut created = 0;
    let mut revoked = 0;
    for id in &ids {
        let current = crate::volume::derive_key(&credentials.seed, id.as_str()).id;
        let keys = client.keys().list(Some(id.as_str())).await?;
        if keys.iter().all(|key| key.id != current) {
            created += 1;
            if !dry_run {
                Volume { client: client.clone(), id: id.clone() }.create_key(&credentials.seed).await?;
            }
        }
        for old in keys.iter().filter(|key| args.revoke_old && key.name == KEY_NAME && key.id != current) {
            revoked += 1;
            if !dry_run {
                client.keys().revoke(&old.id).await?;
            }
        }
    }
    let volumes = ids.len();
    let result = json!({ "volumes": volumes, "created": created, "revoked": revoked, "dry_run": dry_run });
    let tense = if dry_run { "to be " } else { "" };
    let text = format!("volumes: {volumes}, keys {tense}created: {created}, keys {tense}revoked: {revoked}");
    context.console.answer(&result, || text)
}

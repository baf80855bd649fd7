//! Creates and changes stores.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use client::Client;
use client::kv::{StoreInfo, StoreOptions, StoreState};
use proto::account::{check_name_of, owning_group};
use proto::error::ErrorCode;
use proto::kv::SHARDS_MAX;

use super::show;
use crate::commands::preflight::{self, parse_name, print_planned};
use crate::commands::quota::Quota;
use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;

#[derive(Clone, Debug, clap::Args)]
pub struct CreateArgs {
    /// The name of the store. Stores and buckets share one set of names
    store: String,
    /// The number of shards. It cannot be changed later; default: 1, which lets a transaction use any keys
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    shards: Option<u32>,
    /// The number of replicas of each shard; with 1, a disk failure loses data
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = PossibleValuesParser::new(["1", "3", "5"]).try_map(|text| text.parse::<u32>()))]
    replicas: u32,
    /// The limit for keys and values, for example 10GiB. Each shard gets an equal part
    #[arg(long, value_name = "SIZE")]
    quota: Option<Quota>,
    /// The owner: a user, or group:NAME; default: yourself
    #[arg(long, value_name = "USER", value_parser = parse_name)]
    owner: Option<String>,
    /// The cluster whose nodes hold the store; default: the supernodes choose
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    cluster: Option<String>,
    /// Print what would be created
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct SetArgs {
    /// The name of the store
    #[arg(value_parser = parse_name)]
    store: String,
    /// The limit for keys and values, for example 10GiB, or `none`. Existing keys are kept even if they exceed it
    #[arg(long, value_name = "SIZE")]
    quota: Quota,
    /// Print what would be changed
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    let (console, name) = (&context.console, &args.store);
    check_name_of("store", name).map_err(|reason| Failure::of(ErrorCode::BucketName, reason))?;
    let mut options = StoreOptions::new(args.shards.unwrap_or(1), args.replicas);
    (options.quota, options.owner, options.cluster) = (args.quota.and_then(|it| it.0), args.owner, args.cluster);
    let connection = context.connection(None).await?;
    let client = &connection.client;
    require_admin(&connection).await?;
    let store = match client.stores().info(name).await {
        Ok(existing) => {
            options.shards = args.shards.unwrap_or(existing.shards.len() as u32);
            check_same_settings(&existing, &options)?;
            if args.dry_run {
                return print_planned(console, name, &format!("keep store {name}, which has these settings"));
            }
            match existing.state {
                StoreState::Starting | StoreState::Unknown => client.stores().wait_for(name).await?,
                _ => existing,
            }
        }
        Err(error) if error.error_code() != ErrorCode::KvStoreNotFound => return Err(error.into()),
        Err(_) if args.dry_run => {
            check_new(client, name, &options).await?;
            let layout = show::layout(options.shards.into(), options.replicas);
            return print_planned(console, name, &format!("create store {name}: {layout}"));
        }
        Err(_) => client.stores().create(name, &options).await?,
    };
    if store.state == StoreState::Healthy && store.resp.is_empty() {
        console.warn("no node serves the Redis protocol: check `chunkserver.kv.listen` and the logs of the nodes");
    }
    show::summary(console, &store)
}

fn check_same_settings(existing: &StoreInfo, wanted: &StoreOptions) -> Result<(), Failure> {
    let differs = |wanted: &Option<String>, actual: &str| wanted.as_ref().is_some_and(|wanted| wanted != actual);
    let settings = [
        (existing.shards.len() != wanted.shards as usize, format!("--shards {}", existing.shards.len())),
        (existing.replicas != wanted.replicas, format!("--replicas {}", existing.replicas)),
        (existing.quota != wanted.quota, format!("--quota {}", Quota(existing.quota))),
        (differs(&wanted.owner, &existing.owner), format!("--owner {}", existing.owner)),
        (differs(&wanted.cluster, &existing.cluster), format!("--cluster {}", existing.cluster)),
    ];
    let other: Vec<String> = settings.into_iter().filter_map(|(differs, text)| differs.then_some(text)).collect();
    if other.is_empty() {
        return Ok(());
    }
    let message = format!("store '{}' already exists with {}", existing.name, other.join(" "));
    Err(Failure::of(ErrorCode::BucketExists, message).hint("choose another name; `dbfs kv set` changes the quota"))
}

/// For a dry run, checks that the owner and the cluster exist, and that no bucket is called `name`.
async fn check_new(client: &Client, name: &str, options: &StoreOptions) -> Result<(), Failure> {
    match options.owner.as_deref().and_then(owning_group) {
        Some(group) => drop(preflight::find_group(client, group).await?),
        None => preflight::require_users(client, options.owner.as_slice()).await?,
    }
    if client.buckets().list().await?.iter().any(|bucket| bucket.name == name) {
        return Err(Failure::of(ErrorCode::BucketExists, format!("the bucket {name} already exists")));
    }
    if let Some(wanted) = &options.cluster
        && client.monitoring().status().await?.clusters.iter().all(|cluster| cluster.name != *wanted)
    {
        return Err(Failure::of(ErrorCode::ClusterNotFound, format!("there is no cluster {wanted:?}")));
    }
    Ok(())
}

pub(super) async fn set(context: &Context, args: SetArgs) -> Result<(), Failure> {
    let (connection, name) = (context.connection(None).await?, &args.store);
    if args.dry_run {
        require_admin(&connection).await?;
        connection.client.stores().info(name).await?;
        return print_planned(&context.console, name, &format!("change store {name}: quota {}", args.quota));
    }
    show::summary(&context.console, &connection.client.stores().set_quota(name, args.quota.0).await?)
}

pub(super) async fn require_admin(connection: &Connection) -> Result<(), Failure> {
    require_login(connection)?;
    preflight::require_admin(&connection.client).await?;
    Ok(())
}

pub(super) fn require_login(connection: &Connection) -> Result<(), Failure> {
    match connection.access_key_id {
        Some(_) => Err(Failure::of(ErrorCode::Denied, "an access key cannot create, change or drop stores")),
        None => Ok(()),
    }
}

//! `dbfs mkdir`: creates directories.

use std::collections::BTreeMap;

use common::path::RemotePath;
use proto::error::ErrorCode;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::batch::{BatchResult, RetryCommand};
use crate::transfer::destination;
use crate::transfer::remote::{parse_writables, profile_of};
use crate::transfer::rights;
use client::Client;
use client::access::Rights;

/// Creates directories and any missing parents. An existing directory is not an error.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Remote directories
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<String>,
    /// Print what would be created
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remotes = parse_writables(&args.paths)?;
    let profile = profile_of(&remotes)?;
    let client = context.connection(profile).await?.client;
    for remote in &remotes {
        check(&client, &remote.path).await?;
    }
    let console = &context.console;
    if args.dry_run {
        return remotes.iter().try_for_each(|remote| console.print_planned(remote.path.as_str()));
    }
    let mut parts = BatchResult::new(context, "created");
    for remote in &remotes {
        let path = remote.path.as_str();
        let created = client.make_directory(&remote.path, BTreeMap::new()).await;
        parts.add(path, created, |entry| console.item(&entry, || format!("{}/", console.name_out(path))))?;
    }
    parts.finish(Some(RetryCommand { words: vec!["dbfs", "mkdir"], profile, last: None }))
}

/// Fails if `path` is a file, is below one, or is in no bucket.
pub(super) async fn check(client: &Client, path: &RemotePath) -> Result<(), Failure> {
    // Do not look up the path if the caller may write but not list. The parent directories may be hidden from that
    // caller.
    if rights::fetch(client, path).await?.is_some_and(|own| own.contains(Rights::WRITE) && !own.contains(Rights::LIST))
    {
        return Ok(());
    }
    let failure = match destination::find_nearest(client, path).await? {
        Some(there) if there.is_file() && there.path == *path => {
            Failure::of(ErrorCode::Exists, format!("{path} is a file")).hint("choose another name")
        }
        Some(there) if there.is_file() => Failure::of(ErrorCode::NotADirectory, format!("{} is a file", there.path)),
        None if !path.is_root() => {
            Failure::of(ErrorCode::NotFound, format!("{path} is in no bucket that you can access"))
                .hint("`dbfs bucket list` shows the buckets, and `dbfs bucket create` creates one")
        }
        _ => return Ok(()),
    };
    Err(failure.at(path.as_str()))
}

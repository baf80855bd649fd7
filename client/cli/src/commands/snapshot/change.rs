//! `dbfs snapshot create`, `lock` and `delete`.

use client::Client;
use client::access::Rights;
use client::snapshots::Snapshot;
use common::path::RemotePath;
use proto::error::ErrorCode;
use serde_json::json;

use super::list::{check_unlocked, describe, with_path};
use super::target::Target;
use crate::commands::preflight::print_planned;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::rights;

#[derive(Clone, Debug, clap::Args)]
pub struct Selection {
    /// The bucket, or BUCKET@NAME
    bucket: String,
    /// The name of the snapshot; for a new one, by default the time in UTC
    name: Option<String>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct CreateArgs {
    #[command(flatten)]
    selection: Selection,
    /// Forbid everyone to delete it until this date in UTC (2027-01-31), or for this long (30d). Needs manage
    #[arg(long, value_name = "DATE|DURATION")]
    lock_until: Option<String>,
}

#[derive(Clone, Debug, clap::Args)]
pub struct LockArgs {
    #[command(flatten)]
    selection: Selection,
    /// The end of the lock: a date in UTC (2027-01-31), or a duration from now (30d)
    #[arg(long, value_name = "DATE|DURATION")]
    until: String,
}

impl Selection {
    fn target(&self) -> Result<Target, Failure> {
        Target::parse_bucket(&self.bucket, self.name.as_ref())
    }
}

pub(super) async fn create(context: &Context, args: &CreateArgs) -> Result<(), Failure> {
    let (target, now) = (args.selection.target()?, context.seams.clock.wall());
    let until = args.lock_until.as_deref().map(|text| human::future_time(text, now)).transpose()?;
    let (client, bucket, name) = (target.connect(context).await?, &target.bucket, target.name().ok());
    if args.selection.dry_run {
        let needs = if until.is_some() { Rights::MANAGE } else { Rights::WRITE };
        if preflight(&client, bucket, needs).await?.iter().flatten().any(|other| Some(other.name.as_str()) == name) {
            return Err(Failure::of(ErrorCode::Exists, format!("bucket '{bucket}' already has this snapshot"))
                .hint("choose another name"));
        }
        let path = format!("/{bucket}@{}", name.unwrap_or("TIME"));
        return print_planned(&context.console, &path, &format!("create snapshot {path}"));
    }
    print(context, bucket, &client.snapshots().create(bucket, name, until).await?)
}

pub(super) async fn lock(context: &Context, args: &LockArgs) -> Result<(), Failure> {
    let (target, until) = (args.selection.target()?, human::future_time(&args.until, context.seams.clock.wall())?);
    let (bucket, name, client) = (&target.bucket, target.name()?, target.connect(context).await?);
    if args.selection.dry_run {
        if let Some(longer) = find_managed(&client, bucket, name).await?.filter(|it| it.locked_until > Some(until)) {
            check_unlocked(bucket, &longer).map_err(|failure| failure.hint("a lock can only be extended"))?;
        }
        let path = format!("/{bucket}@{name}");
        return print_planned(&context.console, &path, &format!("lock {path} until {} UTC", human::date(until)));
    }
    print(context, bucket, &client.snapshots().lock(bucket, name, until).await?)
}

pub(super) async fn delete(context: &Context, args: &Selection) -> Result<(), Failure> {
    let target = args.target()?;
    let (bucket, name, client) = (&target.bucket, target.name()?, target.connect(context).await?);
    let path = format!("/{bucket}@{name}");
    if args.dry_run || !context.options.yes {
        let mut object = format!("snapshot {path} permanently");
        if let Some(found) = find_managed(&client, bucket, name).await? {
            check_unlocked(bucket, &found)?;
            object += &format!(" ({}; {} exist nowhere else)", describe(&found), found.exclusive);
        }
        if args.dry_run {
            return print_planned(&context.console, &path, &format!("delete {object}"));
        }
        context.confirm(format!("Delete {object}?")).await?;
    }
    client.snapshots().delete(bucket, name).await?;
    context.console.answer(&json!({ "bucket": bucket, "name": name, "path": path }), || format!("{path}  deleted"))
}

fn print(context: &Context, bucket: &str, snapshot: &Snapshot) -> Result<(), Failure> {
    let text = || format!("/{bucket}@{}  {}", snapshot.name, describe(snapshot));
    context.console.answer(&with_path(bucket, snapshot, None), text)
}

/// Checks the caller's rights. Returns the snapshots, or `None` if the caller may not list them.
async fn preflight(client: &Client, bucket: &str, needs: Rights) -> Result<Option<Vec<Snapshot>>, Failure> {
    let snapshots = match client.snapshots().list(bucket).await {
        Err(error) if error.error_code() == ErrorCode::Denied => None,
        list => Some(list?.snapshots),
    };
    match rights::fetch(client, &RemotePath::root().join(bucket)?).await?.map(|own| needs.without(own)) {
        None | Some(Rights::NONE) => Ok(snapshots),
        Some(missing) => Err(Failure::of(ErrorCode::Denied, format!("missing rights at /{bucket}: {missing}"))),
    }
}

/// Like [`preflight`], for one snapshot that the caller must manage.
async fn find_managed(client: &Client, bucket: &str, name: &str) -> Result<Option<Snapshot>, Failure> {
    let missing = || {
        Failure::of(ErrorCode::NotFound, format!("bucket '{bucket}' has no snapshot '{name}'"))
            .hint(format!("`dbfs snapshot list {bucket}` shows its snapshots"))
    };
    let snapshots = preflight(client, bucket, Rights::MANAGE).await?;
    snapshots.map(|all| all.into_iter().find(|snapshot| snapshot.name == name).ok_or_else(missing)).transpose()
}

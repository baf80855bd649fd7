//! `dbfs grant`: adds, removes, lists and explains rights on buckets and directories.

use std::time::Duration;

use client::Client;
use client::access::{Explanation, Grant, Grantee, Rights};
use client::names::Role;
use common::path::RemotePath;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::error::ErrorCode;
use proto::rights::GRANT_PATH_BYTES_MAX;
use serde_json::json;

use crate::commands::preflight::{self, parse_name, print_planned};
use crate::commands::public::PublicPaths;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::json::{WithExtra, right_names};
use crate::transfer::destination;
use crate::transfer::remote::Remote;
use crate::transfer::rights;

/// How long `grant add --everyone` waits to learn a gateway's URL.
const GATEWAY_WAIT_MAX: Duration = Duration::from_secs(2);
const SUSPENDED: &str = "(suspended: public access is forbidden)";
/// The characters that are escaped in the path of a URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Shares buckets and directories with users, groups or everyone.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  dbfs grant add /admin/plans --group team --rights list,read
  dbfs grant add /admin/inbox --user bob --rights write
  dbfs grant add /admin/site --everyone --rights read
  dbfs grant explain /admin/plans/2027.pdf --user bob
  dbfs grant remove /admin/plans --group team

Rights (no right implies another):
  list      list and search names, also in the trash
  read      download files
  write     create and replace files, and create directories
  delete    delete files and directories, and empty the trash
  manage    add and remove grants

A grant applies at and below its path, and stays at that path if the directory is moved or deleted. A share from the \
console belongs to its file or directory instead; `list` marks it, and `remove` ends it too. The bucket's owner and \
administrators have all rights.

--everyone makes a path public: anyone who can reach a gateway has the rights without a login, through S3 and at \
/public/BUCKET/PATH. It accepts only read and list.")]
pub enum Verb {
    /// Gives rights to a user, a group or everyone, in addition to those that they have
    Add {
        #[command(flatten)]
        grant: GrantArgs,
        /// Comma-separated rights: list, read, write, delete, manage
        #[arg(long)]
        rights: Rights,
    },
    /// Removes rights that were granted or shared at exactly this path
    Remove {
        #[command(flatten)]
        grant: GrantArgs,
        /// Comma-separated rights (default: all)
        #[arg(long)]
        rights: Option<Rights>,
    },
    /// Lists the grants that you manage or hold
    #[command(visible_alias = "ls")]
    List {
        /// List only grants at or below this path
        #[arg(default_value = "/")]
        path: String,
    },
    /// Shows a user's rights at a path, and the rule that decides each right
    Explain {
        /// A remote path
        path: String,
        /// The user (needs the manage right); default: yourself
        #[arg(long, value_parser = parse_name)]
        user: Option<String>,
    },
}

#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("grantee").required(true))]
pub struct GrantArgs {
    /// A bucket, a directory or a file
    path: String,
    /// The user who holds the grant
    #[arg(long, group = "grantee", value_parser = parse_name)]
    user: Option<String>,
    /// The group that holds the grant
    #[arg(long, group = "grantee", value_parser = parse_name)]
    group: Option<String>,
    /// Anyone holds the grant, also without a login
    #[arg(long, group = "grantee")]
    everyone: bool,
    /// Print what would be changed
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl GrantArgs {
    fn grantee(&self) -> Grantee {
        match (self.user.clone(), self.group.clone()) {
            (Some(user), _) => Grantee::User(user),
            (None, Some(group)) => Grantee::Group(group),
            (None, None) => Grantee::Everyone,
        }
    }
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let Remote { profile, path, .. } = match &verb {
        Verb::Add { grant, .. } | Verb::Remove { grant, .. } => Remote::parse_writable(&grant.path)?,
        Verb::List { path } | Verb::Explain { path, .. } => path.parse()?,
    };
    // A move may have given a share a path that is too long for a new grant.
    if matches!(verb, Verb::Add { .. }) || (matches!(verb, Verb::Remove { .. }) && path.is_root()) {
        check_path(&path).map_err(|reason| Failure::of(ErrorCode::Path, reason).at(path.as_str()))?;
    }
    if let Verb::Add { grant, rights } = &verb {
        check_rights(&grant.grantee(), *rights).map_err(|reason| Failure::usage(reason).at(path.as_str()))?;
    }
    let (client, console) = (&context.connection(profile.as_deref()).await?.client, &context.console);
    let result = match verb {
        Verb::Add { grant, rights } => add(context, client, &path, &grant, rights).await,
        Verb::Remove { grant, rights } => remove(context, client, &path, &grant, rights.unwrap_or(Rights::ALL)).await,
        Verb::List { .. } => list(console, client, &path).await,
        Verb::Explain { user, .. } => explain(console, client, &path, user.as_deref()).await,
    };
    result.map_err(|failure| failure.at(path.as_str()))
}

/// Refuses a path that can never have a grant.
pub(crate) fn check_path(path: &RemotePath) -> Result<(), String> {
    if path.is_root() {
        return Err("a grant needs a bucket, a directory or a file, not /".to_owned());
    }
    if path.as_str().len() > GRANT_PATH_BYTES_MAX {
        return Err(format!("the path of a grant has at most {GRANT_PATH_BYTES_MAX} bytes"));
    }
    Ok(())
}

/// Whether a grant at `path`, which is `file` or lies below it, is a grant on that file. Everyone cannot get one.
pub(crate) fn is_file_grant(file: &RemotePath, path: &RemotePath, grantee: &Grantee) -> bool {
    file == path && *grantee != Grantee::Everyone
}

/// Refuses rights that `grantee` can never have.
pub(crate) fn check_rights(grantee: &Grantee, rights: Rights) -> Result<(), &'static str> {
    if *grantee == Grantee::Everyone && !Rights::PUBLIC.contains(rights) {
        return Err("only read and list can be granted to everyone");
    }
    Ok(())
}

async fn add(
    context: &Context,
    client: &Client,
    path: &RemotePath,
    args: &GrantArgs,
    rights: Rights,
) -> Result<(), Failure> {
    let (console, grantee) = (&context.console, args.grantee());
    let mut is_missing = false;
    if rights::fetch(client, path).await?.is_some_and(rights::allow_stat) {
        let nearest = destination::find_nearest(client, path).await?;
        if let Some(file) = nearest.as_ref().filter(|entry| entry.is_file())
            && !is_file_grant(&file.path, path, &grantee)
        {
            let message = format!("{} is a file, but this grant needs a bucket or a directory", file.path);
            return Err(Failure::of(ErrorCode::Path, message).hint("share the directory that contains the file"));
        }
        is_missing = nearest.is_none_or(|entry| entry.path != *path);
    }
    let object = format!("{rights} on {path} to {grantee}");
    if args.dry_run {
        check_change(client, path, args).await?;
        if args.everyone {
            check_public_allowed(client, path).await?;
        }
        print_planned(console, path.as_str(), &format!("grant {object}"))?;
    } else {
        let changed = client.grants().change(path, &grantee, rights, Rights::NONE).await?;
        let text =
            if changed { format!("granted {object}") } else { format!("{grantee} already has {rights} on {path}") };
        let mut json = change_json(path, &grantee, rights, changed);
        let url = if args.everyone { public_url(context, client, path).await } else { None };
        if let (Some(url), Some(fields)) = (&url, json.extra.as_object_mut()) {
            fields.insert("url".to_owned(), url.as_str().into());
        }
        let url_line = url.map(|url| format!("\npublic URL: {url}")).unwrap_or_default();
        console.answer(&json, || console.name_out(&text) + &url_line)?;
        if args.everyone {
            console.flush()?;
            let effective = PublicPaths::fetch(context, client, path).await.rights_at(path);
            console.note(&console.name(&describe_exposure(path, effective)));
        }
    }
    if is_missing {
        console
            .warn(&format!("{} does not exist yet; the grant applies once it is created", console.name(path.as_str())));
    }
    Ok(())
}

/// The URL of the directory `path` for anonymous callers, if a gateway is running.
async fn public_url(context: &Context, client: &Client, path: &RemotePath) -> Option<String> {
    let gateway =
        context.seams.clock.timeout(GATEWAY_WAIT_MAX, Box::pin(client.connection().gateway_url())).await?.ok()??;
    Some(format!("{gateway}/public{}/", utf8_percent_encode(path.as_str(), ESCAPED)))
}

fn describe_exposure(path: &RemotePath, rights: Rights) -> String {
    let ability = match (rights.contains(Rights::READ), rights.contains(Rights::LIST)) {
        (true, true) => "list and download all files below it",
        (true, false) => "download any file below it whose name they know",
        (false, true) => "list all names below it",
        (false, false) => return "`dbfs grant list` shows whether the grant is suspended".to_owned(),
    };
    format!("{path} is public: anyone can {ability}, without a login")
}

async fn remove(
    context: &Context,
    client: &Client,
    path: &RemotePath,
    args: &GrantArgs,
    rights: Rights,
) -> Result<(), Failure> {
    let (console, grantee) = (&context.console, args.grantee());
    let named = if rights == Rights::ALL { "the grant".to_owned() } else { rights.to_string() };
    let object = format!("{named} on {path} from {grantee}");
    if args.dry_run {
        check_change(client, path, args).await?;
        return print_planned(console, path.as_str(), &format!("remove {object}"));
    }
    let changed = client.grants().change(path, &grantee, Rights::NONE, rights).await?;
    let text = if changed { format!("removed {object}") } else { format!("{grantee} has no such grant on {path}") };
    console.answer(&change_json(path, &grantee, rights, changed), || console.name_out(&text))?;
    // The change has already been made, so a failure of this check does not fail the command.
    if let Some(user) = &args.user
        && let Ok(now) = client.grants().explain_rights(path, Some(user)).await
        && !now.rights.intersection(rights).is_empty()
    {
        let kept = now.rights.intersection(rights);
        console.warn(&format!("{user} still has {kept} through another rule; `dbfs grant explain` shows it"));
    }
    if args.everyone
        && let Some(grants) = PublicPaths::fetch(context, client, path).await.describe(path)
    {
        console.warn(&console.name(&format!("{path} is still public, at least in part: {grants}")));
    }
    Ok(())
}

fn change_json<'a>(path: &RemotePath, grantee: &'a Grantee, rights: Rights, changed: bool) -> WithExtra<&'a Grantee> {
    WithExtra {
        extra: json!({ "path": path.as_str(), "rights": right_names(rights), "changed": changed }),
        object: grantee,
    }
}

/// The checks of a dry run. Only an administrator can check that a group exists.
async fn check_change(client: &Client, path: &RemotePath, args: &GrantArgs) -> Result<(), Failure> {
    let own = client.grants().explain_rights(path, None).await?.rights;
    let is_known = client.buckets().list().await?.iter().any(|bucket| path.bucket() == Some(bucket.name.as_str()));
    if !is_known || !own.contains(Rights::MANAGE) {
        return Err(match is_known && rights::allow_stat(own) {
            true => Failure::of(ErrorCode::Denied, format!("you do not have the manage right on {path}")),
            false => Failure::of(ErrorCode::NotFound, format!("{path} does not exist")),
        });
    }
    if let Some(user) = &args.user {
        client.grants().explain_rights(path, Some(user)).await?;
    }
    if let Some(group) = &args.group
        && client.users().whoami().await?.role == Role::Admin
    {
        preflight::find_group(client, group).await?;
    }
    Ok(())
}

async fn check_public_allowed(client: &Client, path: &RemotePath) -> Result<(), Failure> {
    let name = path.bucket().unwrap_or_default();
    if client.buckets().find(name).await?.is_some_and(|bucket| bucket.public == Some(false)) {
        let failure = Failure::of(ErrorCode::Denied, format!("the bucket {name} forbids public access"));
        return Err(failure.hint(format!("allow it with `dbfs bucket set {name} --public on`")));
    }
    Ok(())
}

async fn list(console: &Console, client: &Client, path: &RemotePath) -> Result<(), Failure> {
    let row = |grant: &Grant| {
        let state = match grant {
            Grant { suspended: true, .. } => SUSPENDED,
            Grant { paused: true, .. } => "(share, paused: its entry is deleted)",
            Grant { share: true, .. } => "(share)",
            _ => "",
        };
        vec![
            console.name_out(grant.path.as_str()),
            grant.grantee.to_string(),
            grant.rights.to_string(),
            state.to_owned(),
        ]
    };
    let mut header = ["PATH", "GRANTEE", "RIGHTS"].as_slice();
    let mut pages = client.grants().list(path);
    while let Some(page) = pages.next_page().await? {
        if console.is_json() {
            page.iter().try_for_each(|grant| console.object(grant))?;
        } else if !page.is_empty() {
            console.table_with_header(std::mem::take(&mut header), &page.iter().map(row).collect::<Vec<_>>(), &[])?;
        }
    }
    Ok(())
}

async fn explain(console: &Console, client: &Client, path: &RemotePath, user: Option<&str>) -> Result<(), Failure> {
    let explanation = client.grants().explain_rights(path, user).await?;
    if console.is_json() {
        return console.document(&explanation);
    }
    let row = |(name, right): (&str, Rights)| {
        let decision = if explanation.rights.contains(right) { "allowed" } else { "denied" };
        vec![name.to_owned(), decision.to_owned(), console.name_out(&deciding_rule(&explanation, path, right))]
    };
    console.table_with_header(&["RIGHT", "DECISION", "RULE"], &Rights::ALL.iter().map(row).collect::<Vec<_>>(), &[])
}

/// Describes why the user has or lacks `right` at `path`.
fn deciding_rule(explanation: &Explanation, path: &RemotePath, right: Rights) -> String {
    let user = &explanation.user;
    let rule = match &explanation.key {
        _ if explanation.disabled => Some(format!("{user} is disabled")),
        Some(key) if !key.rights.contains(right) || !key.path.contains(path) => {
            Some(format!("the access key is limited to {} on {}", key.rights, key.path))
        }
        _ if !explanation.rights.contains(right) => Some("no grant".to_owned()),
        _ if explanation.owner => Some(format!("{user} owns the bucket")),
        _ if explanation.admin => Some(format!("{user} is an administrator")),
        _ if right == Rights::MANAGE => None,
        _ => explanation.owning_group.as_ref().map(|group| format!("group {group} owns the bucket")),
    };
    // A grant to everyone is named even if another rule decides, because it makes the path public.
    let is_named =
        |grant: &&Grant| grant.rights.contains(right) && (rule.is_none() || grant.grantee == Grantee::Everyone);
    let grants = explanation.grants.iter().filter(is_named).map(|grant| {
        let text =
            format!("{} {} on {}", if grant.share { "share with" } else { "grant to" }, grant.grantee, grant.path);
        if grant.suspended { format!("{text} {SUSPENDED}") } else { text }
    });
    rule.iter().cloned().chain(grants).collect::<Vec<_>>().join("; ")
}

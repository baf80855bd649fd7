//! `dbfs share`: creates, lists and revokes share links.
//!
//! Invariant: a link's URL is shown only once, so the link is created only if its URL can be built and printed.

use std::time::Duration;

use client::Client;
use client::access::{CreatedShare, NewShare, Rights, Share};
use client::names::EntryKind;
use common::error::Kind;
use common::path::RemotePath;
use common::units::Span;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::preflight::{parse_name, print_planned};
use crate::commands::share_revoke;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use crate::secret;
use crate::transfer::remote::Remote;

/// Creates, lists and revokes links for people without an account.
#[derive(Clone, Debug, clap::Args)]
#[command(
    subcommand_negates_reqs = true,
    after_help = "\
Examples:
  dbfs share /admin/report.pdf --expires 1d --max-downloads 3
  dbfs share /admin/inbox --upload
  dbfs share list /admin
  dbfs share revoke /admin/report.pdf

A gateway serves the link. It ends permanently when its file or directory is deleted or moved, or when you lose the \
rights that it gives."
)]
pub struct Args {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    create: CreateArgs,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Lists unexpired links, without their URLs
    #[command(visible_alias = "ls")]
    List {
        /// List the links at and below this path, including those of other users where you have the right manage
        #[arg(conflicts_with = "user")]
        path: Option<String>,
        /// The user whose links to list (admin); default: yourself
        #[arg(long, value_parser = parse_name)]
        user: Option<String>,
    },
    /// Revokes your links, or any link at a path that you manage
    Revoke(share_revoke::Args),
}

#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
struct CreateArgs {
    /// The file or directory to share
    #[arg(required = true)]
    path: Option<String>,
    /// The lifetime of the link, for example 12h or 30d (default: 7d, or the bucket's limit if that is shorter)
    #[arg(long, value_name = "DURATION")]
    expires: Option<Span>,
    /// End the link after this many downloads
    #[arg(long, value_name = "N", conflicts_with = "upload", value_parser = clap::value_parser!(u64).range(1..))]
    max_downloads: Option<u64>,
    /// Accept uploads into the directory, and allow no downloads
    #[arg(long)]
    upload: bool,
    /// Ask for a password that recipients must enter; DBFS_NEW_PASSWORD replaces the prompt
    #[arg(long)]
    password: bool,
    /// Like --password, but read the password from the first line of stdin
    #[arg(long)]
    password_stdin: bool,
    /// The gateway's address in the link (default: that of a running gateway)
    #[arg(long, value_name = "URL", value_parser = parse_gateway)]
    gateway: Option<String>,
    /// Print what would be created
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl Args {
    pub(crate) const fn changes_something(&self) -> bool {
        !matches!(self.verb, Some(Verb::List { .. }))
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        None => create(context, args.create).await,
        Some(_) if args.create != CreateArgs::default() => {
            Err(Failure::usage("`list` and `revoke` must come directly after `dbfs share`"))
        }
        Some(Verb::List { path, user }) => list(context, path.as_deref(), user.as_deref()).await,
        Some(Verb::Revoke(args)) => share_revoke::run(context, args).await,
    }
}

async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    let console = &context.console;
    let remote = Remote::parse_writable(&args.path.unwrap_or_default())?;
    let mut new = NewShare::new(remote.path);
    (new.max_downloads, new.upload) = (args.max_downloads, args.upload);
    if let Some(lifetime) = args.expires {
        new.set_lifetime(lifetime.get());
    }
    if new.lifetime.is_zero() {
        return Err(Failure::usage("--expires must be above zero"));
    }
    if new.path.is_root() {
        return Err(Failure::usage("/ cannot be shared: name a bucket, directory or file"));
    }
    console.check_stdout()?;
    let client = context.connection(remote.profile.as_deref()).await?.client;
    let gateway = match args.gateway {
        Some(url) => url,
        None => client
            .connection()
            .gateway_url()
            .await?
            .ok_or_else(|| Failure::of(ErrorCode::NoGateway, "no gateway is running"))?,
    };
    let mut purpose = format!("{} {}", if new.upload { "uploads to" } else { "downloads of" }, new.path);
    if args.password || args.password_stdin {
        let password = secret::new_password(context, "the link", args.password_stdin).await?;
        proto::account::check_password(&password).map_err(|reason| Failure::of(ErrorCode::Password, reason))?;
        new.set_password(password);
        purpose.push_str(" with a password");
    }
    if args.dry_run {
        check_new(&client, &new).await?;
        check_bucket(&client, &new.path, args.expires).await?;
        return print_planned(console, new.path.as_str(), &format!("create a link for {purpose}"));
    }
    let CreatedShare { share, secret, .. } = client.shares().create(new).await?;
    let url = format!("{}/s/{secret}", gateway.trim_end_matches('/'));
    if console.is_json() {
        return console.document(&WithExtra { extra: json!({ "url": url }), object: &share });
    }
    console.line(&url)?;
    console.flush()?;
    let (purpose, left) = (console.name(&purpose), time_left(&share));
    console.note(&format!("the link allows {purpose} for {left}; its URL is not shown again"));
    Ok(())
}

/// For a dry run, checks that the caller could create the link.
async fn check_new(client: &Client, new: &NewShare) -> Result<(), Failure> {
    let path = &new.path;
    let is_file = match client.stat(path).await {
        Err(error) if new.upload && error.kind() == Kind::NotFound => false,
        entry => matches!(entry?.kind, EntryKind::File { .. }),
    };
    let needs = match (new.upload, is_file) {
        (true, true) => {
            return Err(Failure::of(ErrorCode::NotADirectory, format!("{path} is a file, not a directory")));
        }
        (true, false) => Rights::WRITE,
        (false, true) => Rights::READ,
        (false, false) => Rights::READ.union(Rights::LIST),
    };
    match needs.without(client.grants().explain_rights(path, None).await?.rights) {
        Rights::NONE => Ok(()),
        missing => Err(Failure::of(ErrorCode::Denied, format!("missing rights at {path}: {missing}"))),
    }
}

/// For a dry run, checks that the bucket of `path` allows a link with the lifetime `expires`.
async fn check_bucket(client: &Client, path: &RemotePath, expires: Option<Span>) -> Result<(), Failure> {
    let name = path.bucket().unwrap_or_default();
    let Some(bucket) = client.buckets().find(name).await? else { return Ok(()) };
    if bucket.links == Some(false) {
        return Err(Failure::of(ErrorCode::Denied, format!("bucket '{name}' forbids share links")));
    }
    match bucket.link_max_age.zip(expires) {
        Some((max, expires)) if expires.get() > max => {
            let message = format!("share links in bucket '{name}' may last at most {}", human::span(max));
            Err(Failure::of(ErrorCode::Invalid, message))
        }
        _ => Ok(()),
    }
}

async fn list(context: &Context, path: Option<&str>, user: Option<&str>) -> Result<(), Failure> {
    let console = &context.console;
    let remote = path.map(str::parse::<Remote>).transpose()?;
    let client = context.connection(remote.as_ref().and_then(|remote| remote.profile.as_deref())).await?.client;
    let mut shares = match &remote {
        Some(remote) => client.shares().list_below(&remote.path).all().await?,
        None => client.shares().list(user).await?,
    };
    if remote.is_none() && user.is_none() && !console.is_json() && manages_more(&client, shares.len()).await {
        console.note("other users have links to paths that you manage; `dbfs share list /` shows them too");
    }
    shares.retain(|share| share.expires_in_millis > 0);
    let row = |share: &Share| {
        let allows = match share.max_downloads {
            _ if share.upload => "uploads".to_owned(),
            Some(max) => format!("downloads ({} of {max} used)", share.downloads),
            None => "downloads".to_owned(),
        };
        let allows = if share.has_password { allows + " with a password" } else { allows };
        vec![share.id.clone(), share.user.clone(), console.name_out(&share.path), allows, time_left(share)]
    };
    let header = ["ID", "USER", "PATH", "ALLOWS", "EXPIRES IN"];
    console.list(&header, &shares, row)
}

/// Whether the caller may revoke more than their `own` links. Returns false if the servers cannot tell.
async fn manages_more(client: &Client, own: usize) -> bool {
    let page = client.shares().list_below(&RemotePath::root()).next_page().await;
    page.is_ok_and(|page| page.unwrap_or_default().len() > own)
}

fn parse_gateway(text: &str) -> Result<String, &'static str> {
    let address = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://")).unwrap_or_default();
    let is_plain = address.chars().all(|letter| letter.is_ascii_graphic() && !"?#".contains(letter));
    if address.is_empty() || address.starts_with(['/', ':']) || !is_plain {
        return Err("expected a URL such as https://files.example.com");
    }
    Ok(text.to_owned())
}

fn time_left(share: &Share) -> String {
    human::span(Duration::from_secs(share.expires_in_millis.div_ceil(1000)))
}

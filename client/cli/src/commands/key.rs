//! `dbfs key`: creates, lists and revokes access keys.
//!
//! Invariant: a secret is written only to the stdout of `key create`.

use std::time::Duration;

use client::Client;
use client::access::{AccessKey, CreatedKey, KeyCredentials, NewKey, Rights};
use common::path::RemotePath;
use common::units::Span;
use proto::error::ErrorCode;
use proto::rights::KEYS_PER_USER_MAX;
use serde_json::json;

use crate::commands::preflight::{self, parse_name, print_planned};
use crate::commands::s3_settings::{Endpoint, S3Settings};
use crate::context::Context;
use crate::options::{ACCESS_KEY_ID, SECRET_ACCESS_KEY};
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use crate::secret;
use crate::transfer::remote::Remote;

/// How long `key create` waits to learn the S3 endpoint, which it needs only for a hint.
const ENDPOINT_WAIT_MAX: Duration = Duration::from_secs(2);

/// Creates, lists and revokes access keys for programs.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  dbfs key create --path /admin/backups --rights write --expires 90d
  eval \"$(dbfs key create --s3 --expires 12h)\"
  dbfs key create --name app --id app-key --secret-stdin < app.secret
  dbfs key revoke DBFS0123456789ABCDEF

Commands use the key in DBFS_ACCESS_KEY_ID and DBFS_SECRET_ACCESS_KEY instead of any other login. Without a \
profile, also set DBFS_ENDPOINTS and DBFS_CA. A key never has more rights than its user, and cannot manage users, \
groups, quotas, keys or servers. Without --path and --rights, it can create, configure and delete its user's buckets \
through the S3 API.")]
pub enum Verb {
    /// Creates an access key, and prints its secret once
    Create(CreateArgs),
    /// Lists access keys, without their secrets
    #[command(visible_alias = "ls")]
    List {
        /// The user whose keys to list (admin); default: yourself
        #[arg(long, value_parser = parse_name)]
        user: Option<String>,
    },
    /// Revokes one of your access keys or, as admin, any key
    Revoke {
        /// The id that `dbfs key list` shows
        #[arg(value_parser = parse_name)]
        id: String,
        /// Print what would be revoked
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

#[derive(Clone, Debug, clap::Args)]
pub struct CreateArgs {
    /// A label that `dbfs key list` shows
    #[arg(long, value_parser = parse_name)]
    name: Option<String>,
    /// Use this id instead of a random one (admin). Creating an identical key again changes nothing
    #[arg(long, value_parser = parse_name, requires = "secret_stdin")]
    id: Option<String>,
    /// With --id: read the secret from the first line of stdin
    #[arg(long, requires = "id")]
    secret_stdin: bool,
    /// The key works only at and below this path
    #[arg(long, default_value = "/")]
    path: String,
    /// The key works only in this key-value store. Redis clients use the key id and secret as user name and password
    #[arg(long, value_name = "STORE", value_parser = parse_name, conflicts_with = "path")]
    kv: Option<String>,
    /// Print all settings for S3 clients such as boto3, s3fs and pyarrow as shell commands, and write the CA file that
    /// they need
    #[arg(long, conflicts_with = "kv")]
    s3: bool,
    /// Comma-separated rights: list, read, write, delete, manage
    #[arg(long, default_value = "list,read,write,delete")]
    rights: Rights,
    /// The lifetime of the key, for example 12h or 90d (default: unlimited)
    #[arg(long, value_name = "DURATION")]
    expires: Option<Span>,
    /// The user for whom the key acts (admin); default: yourself
    #[arg(long, value_parser = parse_name)]
    user: Option<String>,
    /// Print what would be created
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let console = &context.console;
    match verb {
        Verb::Create(args) => create(context, args).await,
        Verb::List { user } => {
            let keys = context.connection(None).await?.client.keys().list(user.as_deref()).await?;
            let row = |key: &AccessKey| {
                let (path, created) = (console.name_out(key.path.as_str()), human::date(key.created));
                let (expiry, name) = (expiry(key.expires_in), console.name_out(&key.name));
                let used = key.last_used.map_or_else(|| "-".to_owned(), human::date);
                vec![key.id.clone(), key.user.clone(), path, key.rights.to_string(), created, used, expiry, name]
            };
            let header = ["ID", "USER", "PATH", "RIGHTS", "CREATED (UTC)", "LAST USED", "EXPIRY", "NAME"];
            console.list(&header, &keys, row)
        }
        Verb::Revoke { id, dry_run } => {
            let client = context.connection(None).await?.client;
            if dry_run {
                let key = find(&client, &id).await?;
                return print_planned(console, &key.id, &format!("revoke access key {} of {}", key.id, key.user));
            }
            client.keys().revoke(&id).await?;
            console.answer(&json!({ "access_key_id": id, "changed": true }), || format!("access key {id} revoked"))
        }
    }
}

async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    let console = &context.console;
    let remote = Remote::parse_writable(&args.path)?;
    let mut new = NewKey::new(remote.path, args.rights);
    (new.user, new.lifetime) = (args.user, args.expires.map(Span::get));
    if new.lifetime == Some(Duration::ZERO) {
        return Err(Failure::usage("--expires must be above zero").hint("omit it for a key that never expires"));
    }
    new.name = args.name.unwrap_or_default();
    if let Some(id) = args.id {
        console.check_stdin()?;
        let secret = context.run_prompt(|_| secret::read_stdin_line("secret")).await?;
        new.credentials = Some(KeyCredentials::new(id, common::text::trim_token(&secret.text)));
    }
    // Without stdout, the secret would be lost.
    console.check_stdout()?;
    let client = context.connection(remote.profile.as_deref()).await?.client;
    if let Some(store) = &args.kv {
        new.path = RemotePath::root().join(&client.stores().info(store).await?.name)?;
    }
    let endpoint = if args.s3 { Some(Box::pin(Endpoint::require(&client)).await?) } else { None };
    let scope = format!("{} on {}, and {}", new.rights, new.path, expiry(new.lifetime));
    if args.dry_run {
        check_new(&client, &new).await?;
        return print_planned(console, new.path.as_str(), &format!("create an access key that allows {scope}"));
    }
    let s3 = match endpoint {
        Some(endpoint) => Some(Box::pin(S3Settings::prepare(context, remote.profile.as_deref(), endpoint)).await?),
        None => None,
    };
    let asked = new.lifetime;
    let CreatedKey { key, credentials, existed, .. } = client.keys().create(new).await?;
    // The supernodes shorten the lifetime for users of single sign-on. A minute allows for the time since the creation.
    let is_shortened =
        key.expires_in.is_some_and(|left| asked.is_none_or(|asked| left + Duration::from_secs(60) < asked));
    let scope =
        if is_shortened { format!("{} on {}, and {}", key.rights, key.path, expiry(key.expires_in)) } else { scope };
    if console.is_json() {
        let extra = json!({ "secret_access_key": credentials.secret(), "changed": !existed });
        let created = WithExtra { extra, object: &key };
        let Some(s3) = s3 else { return console.document(&created) };
        return console.document(&WithExtra { extra: s3.to_json(), object: created });
    }
    if args.secret_stdin && s3.is_none() {
        let state = if existed { "already exists" } else { "created" };
        let scope = format!("{} on {}, and {}", key.rights, key.path, expiry(key.expires_in));
        return console.line(&console.name_out(&format!("access key {} {state}; it allows {scope}", key.id)));
    }
    print_variables(console, &credentials, s3.as_ref())?;
    console.note(&format!("the key allows {}; its secret is not shown again", console.name(&scope)));
    if args.kv.is_none() && !args.s3 {
        note_s3_endpoint(context, &client).await;
    }
    Ok(())
}

fn print_variables(console: &Console, credentials: &KeyCredentials, s3: Option<&S3Settings>) -> Result<(), Failure> {
    let lines = match s3 {
        Some(s3) => s3.to_lines(credentials),
        None => vec![
            format!("{ACCESS_KEY_ID}={}", credentials.id()),
            format!("{SECRET_ACCESS_KEY}={}", credentials.secret()),
        ],
    };
    lines.iter().try_for_each(|line| console.line(line))?;
    console.flush()
}

async fn note_s3_endpoint(context: &Context, client: &Client) {
    if let Some(Ok(Some(Endpoint { url, .. }))) =
        context.seams.clock.timeout(ENDPOINT_WAIT_MAX, Endpoint::find(client)).await
    {
        context.console.note(&format!(
            "S3 clients use it as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY at {url}; --s3 prints all their settings"
        ));
    }
}

/// The supernodes' rules for the parts of a key that its creator chooses. No message repeats its input.
pub(crate) fn check_chosen(name: &str, id: Option<&str>, secret: Option<&str>) -> Result<(), &'static str> {
    proto::account::check_key_name(name)?;
    id.map_or(Ok(()), proto::account::check_key_id)?;
    secret.map_or(Ok(()), proto::account::check_key_secret)
}

/// The checks of a dry run.
async fn check_new(client: &Client, new: &NewKey) -> Result<(), Failure> {
    let keys = client.keys().list(new.user.as_deref()).await?;
    let chosen = new.credentials.as_ref().map(KeyCredentials::id);
    check_chosen(&new.name, chosen, new.credentials.as_ref().map(KeyCredentials::secret))
        .map_err(|reason| Failure::of(ErrorCode::Invalid, reason))?;
    if chosen.is_some() {
        preflight::require_admin(client).await?;
    }
    if keys.iter().filter(|key| chosen.is_none_or(|id| !key.id.eq_ignore_ascii_case(id))).count() as u64
        >= KEYS_PER_USER_MAX
    {
        return Err(Failure::of(ErrorCode::AccessLimit, format!("a user has at most {KEYS_PER_USER_MAX} access keys")));
    }
    if let Some(name) = new.path.bucket()
        && client.buckets().list().await?.iter().all(|bucket| bucket.name != name)
    {
        return Err(Failure::of(ErrorCode::NotFound, format!("{} does not exist", new.path)));
    }
    Ok(())
}

/// Finds a key that the caller may revoke.
async fn find(client: &Client, id: &str) -> Result<AccessKey, Failure> {
    for user in client.users().list().await? {
        let keys = client.keys().list(Some(&user.name)).await?;
        if let Some(key) = keys.into_iter().find(|key| key.id.eq_ignore_ascii_case(id)) {
            return Ok(key);
        }
    }
    // The message omits the argument, because it may be a secret that was given by mistake.
    Err(Failure::of(ErrorCode::AccessKeyNotFound, "there is no access key with this id"))
}

fn expiry(left: Option<Duration>) -> String {
    match left {
        None => "never expires".to_owned(),
        Some(Duration::ZERO) => "expired".to_owned(),
        Some(left) => format!("expires in {}", human::span(left)),
    }
}

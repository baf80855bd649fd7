//! `dbfs webhook`: adds, lists, resumes and removes the receivers of bucket notifications. The supernodes validate all
//! settings, also in a dry run.

use std::path::{Path, PathBuf};
use std::time::Duration;

use client::webhooks::{NewWebhook, WebhookStatus};
use common::text::trim_token;
use common::units::Span;
use proto::webhooks::SECRET_PREFIX;
use serde_json::json;

use crate::commands::preflight::{parse_name, print_planned};
use crate::commands::tier::location::read_small_file;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::secret;

/// Sends the changes of buckets to HTTP servers, as S3 events (admin).
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Registers a receiver, and prints its ARN and the secret that signs the requests
    #[command(
        after_help = "Then select the events of a bucket with `aws s3api put-bucket-notification-configuration` \
or `mc event add`. A rule names the webhook as arn:aws:sqs:::NAME or arn:minio:sqs::NAME:webhook."
    )]
    Add(Box<AddArgs>),
    /// Lists the webhooks and the state of their deliveries
    #[command(visible_alias = "ls")]
    List,
    /// Ends the pause after a restore, and clears the report of missed events
    Resume {
        #[command(flatten)]
        change: ChangeArgs,
        /// Also discard the waiting events, for example because the receiver always refuses one of them
        #[arg(long)]
        discard_backlog: bool,
    },
    /// Removes a webhook, and discards its waiting events
    #[command(visible_alias = "rm")]
    Remove {
        #[command(flatten)]
        change: ChangeArgs,
        /// Also remove the notification rules that name it
        #[arg(long)]
        force: bool,
    },
}

#[derive(Clone, Debug, clap::Args)]
pub struct ChangeArgs {
    /// The name of the webhook
    #[arg(value_parser = parse_name)]
    name: String,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct AddArgs {
    #[command(flatten)]
    change: ChangeArgs,
    /// The http or https URL to which the supernodes post the events
    url: String,
    /// A private file with the secret that signs the requests. Default: a random secret, which is printed once
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// A private file with a token to send as `Authorization: Bearer TOKEN`
    #[arg(long, value_name = "FILE")]
    auth_token_file: Option<PathBuf>,
    /// Trust the certificates in this PEM file instead of the system's
    #[arg(long, value_name = "FILE")]
    receiver_ca_file: Option<PathBuf>,
    /// The most events in one request, up to 1000. Default: 1
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=1000))]
    batch: Option<u32>,
    /// How long the receiver may take for a request, from 1s to 5m. Default: 10s
    #[arg(long, value_name = "DURATION")]
    request_timeout: Option<Span>,
    /// Replace all settings of an existing webhook. It keeps its waiting events and, without --secret-file, its secret
    #[arg(long)]
    replace: bool,
}

impl AddArgs {
    /// Reads the files that the flags name.
    fn load(self, console: &Console) -> Result<NewWebhook, Failure> {
        let mut new = NewWebhook::new(self.change.name, self.url.trim());
        new.secret = self.secret_file.map(|file| read_secret(console, &file)).transpose()?;
        new.auth_token = self.auth_token_file.map(|file| secret::read_token_file(&file, "token")).transpose()?;
        new.ca_pem = self.receiver_ca_file.as_deref().map(read_small_file).transpose()?;
        // The supernodes would trust the system's certificates instead.
        if new.ca_pem.as_ref().is_some_and(|pem| pem.trim().is_empty()) {
            return Err(Failure::usage("the file of --receiver-ca-file is empty"));
        }
        new.batch_records = self.batch;
        new.timeout = self.request_timeout.map(Span::get);
        new.replace = self.replace;
        Ok(new)
    }
}

/// Spaces cannot be part of an encoded key. They stay part of any other secret, which existing receivers rely on.
fn read_secret(console: &Console, file: &Path) -> Result<String, Failure> {
    let secret = secret::read_first_line(file, "secret")?;
    let token = trim_token(&secret.text);
    if token.starts_with(SECRET_PREFIX) {
        return Ok(token.to_owned());
    }
    if let Some(warning) = secret.warning(&format!("the secret in {}", file.display())) {
        console.warn(&warning);
    }
    console.note(&format!("without {SECRET_PREFIX}, the secret is the key itself; a receiver must not decode it"));
    Ok(secret.text)
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Add(args) => add(context, *args).await,
        Verb::List => list(context).await,
        Verb::Resume { change, discard_backlog } => resume(context, change, discard_backlog).await,
        Verb::Remove { change, force } => remove(context, change, force).await,
    }
}

async fn add(context: &Context, args: AddArgs) -> Result<(), Failure> {
    let console = &context.console;
    let ChangeArgs { name, dry_run } = args.change.clone();
    let new = args.load(console)?;
    // Without stdout, a generated secret would be lost.
    console.check_stdout()?;
    let secret = context.connection(None).await?.client.webhooks().add(new, dry_run).await?;
    if dry_run {
        return print_planned(console, &name, &format!("add webhook {name}"));
    }
    let arn = proto::webhooks::arn(&name);
    if console.is_json() {
        return console.document(&json!({ "name": name, "arn": arn, "secret": secret }));
    }
    console.line(&format!("WEBHOOK_ARN={arn}"))?;
    if let Some(secret) = secret {
        console.line(&format!("WEBHOOK_SECRET={secret}"))?;
        console.flush()?;
        console.note("the secret is not shown again; name the ARN in the notification rules of a bucket");
    }
    Ok(())
}

async fn list(context: &Context) -> Result<(), Failure> {
    let console = &context.console;
    let webhooks = context.connection(None).await?.client.webhooks().list().await?;
    if console.is_json() {
        return webhooks.iter().try_for_each(|webhook| console.object(webhook));
    }
    if webhooks.is_empty() {
        console.note("there are no webhooks: see `dbfs webhook add`");
        return Ok(());
    }
    status_lines(console, &webhooks, "").iter().try_for_each(|line| console.line(line))?;
    console.flush()?;
    for problem in webhooks.iter().flat_map(WebhookStatus::problems) {
        console.warn(&human::plain(&format!("{}; {}", problem.text, problem.fix)));
    }
    Ok(())
}

async fn resume(context: &Context, change: ChangeArgs, discard_backlog: bool) -> Result<(), Failure> {
    let ChangeArgs { name, dry_run } = change;
    let client = context.connection(None).await?.client;
    client.webhooks().resume(&name, discard_backlog, true).await?;
    let effect = if discard_backlog { ", and discard its waiting events" } else { "" };
    if dry_run {
        return print_planned(&context.console, &name, &format!("resume webhook {name}{effect}"));
    }
    if discard_backlog {
        context.confirm(format!("Resume webhook {name}{effect}?")).await?;
    }
    client.webhooks().resume(&name, discard_backlog, false).await?;
    context.console.answer(&json!({ "name": name, "state": "active" }), || format!("webhook {name} is active"))
}

async fn remove(context: &Context, change: ChangeArgs, force: bool) -> Result<(), Failure> {
    let ChangeArgs { name, dry_run } = change;
    let client = context.connection(None).await?.client;
    client.webhooks().remove(&name, force, true).await?;
    let webhooks = client.webhooks().list().await?;
    let in_use =
        webhooks.iter().find(|webhook| webhook.name.eq_ignore_ascii_case(&name) && !webhook.buckets.is_empty());
    let effect = in_use.map_or_else(String::new, |webhook| {
        format!(", with its rules and waiting events in {}", webhook.buckets.join(", "))
    });
    if dry_run {
        return print_planned(&context.console, &name, &format!("remove webhook {name}{effect}"));
    }
    context.confirm(format!("Remove webhook {name}{effect}?")).await?;
    client.webhooks().remove(&name, force, false).await?;
    context.console.answer(&json!({ "name": name, "state": "removed" }), || format!("webhook {name} is removed"))
}

/// The table of `dbfs webhook list` and `dbfs status`.
pub(super) fn status_lines(console: &Console, webhooks: &[WebhookStatus], indent: &str) -> Vec<String> {
    let row = |webhook: &WebhookStatus| {
        let lag = match webhook.lag_millis {
            0 => "-".to_owned(),
            millis => human::span(Duration::from_millis(millis)),
        };
        let name = format!("{indent}{}", webhook.name);
        vec![name, state_of(webhook).to_owned(), webhook.buckets.len().to_string(), lag, human::plain(&webhook.url)]
    };
    let header = [&format!("{indent}WEBHOOK"), "STATE", "BUCKETS", "LAG", "URL"];
    console.format_table(&header, &Vec::from_iter(webhooks.iter().map(row)), &[false, false, true, true, false])
}

const fn state_of(webhook: &WebhookStatus) -> &'static str {
    match webhook {
        _ if webhook.paused => "paused",
        _ if webhook.problem.is_some() => "failing",
        _ if !webhook.missed_buckets.is_empty() => "missed events",
        _ if webhook.buckets.is_empty() => "unused",
        _ if webhook.lag_millis > 0 => "busy",
        _ => "up to date",
    }
}

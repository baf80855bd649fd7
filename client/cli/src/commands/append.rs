//! `dbfs append`: adds a local file or stdin to the end of a file.

use std::path::PathBuf;

use common::path::RemotePath;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::{mkdir, update};
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::json::WithExtra;
use crate::output::progress::{ProgressDisplay, Reading};
use crate::transfer::remote::Remote;
use crate::transfer::rights;
use client::Client;
use client::access::Rights;
use client::names::Entry;
use client::upload::{AppendError, AppendOptions, Source};

/// Adds to the end of a file, also from many machines at once.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
A missing file and its directories are created. If PATH ends in /, the command appends to the file with the source's \
name in that directory.

A file of up to 128 KiB is appended atomically. Longer input and stdin are cut at line ends, so lines of other writers \
may come between its lines. Lines from stdin are stored about a second after they arrive.

Running the command twice appends twice. After a failure, the error says how many bytes were appended.")]
pub struct Args {
    /// The local file, or - for stdin
    #[arg(value_name = "FILE")]
    source: PathBuf,
    /// The remote file
    #[arg(value_name = "PATH")]
    destination: String,
    /// Print what would be appended
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let remote = Remote::parse_writable(&args.destination)?;
    let is_stdin = args.source.as_os_str() == "-";
    if is_stdin {
        console.check_stdin()?;
    }
    let to = update::target_of(&args.source, &remote)?;
    let size = if is_stdin { None } else { Some(update::local_size(&args.source, "append")?) };
    let client = context.connection(remote.profile.as_deref()).await?.client;
    let name = args.source.display().to_string();
    let path = console.name_out(to.as_str());
    if args.dry_run || is_stdin {
        // A pipe may stay silent for hours, and its bytes cannot be read again after a refusal.
        let current = check(&client, &to).await.map_err(|failure| failure.at(to.as_str()))?;
        if args.dry_run {
            let creates = current.is_none();
            let planned =
                json!({ "source": name, "path": to.as_str(), "size": size, "creates": creates, "dry_run": true });
            let file = if creates { "the new file " } else { "" };
            return console.item(&planned, || format!("would append {} to {file}{path}", console.name_out(&name)));
        }
    }
    let mut options = AppendOptions::default();
    options.shutdown = context.shutdown.clone();
    // The lines of a long job would be reported every 10 s, so only a file gets a display.
    let display = size.map(|size| {
        let progress = options.progress.clone();
        let name = name.clone();
        let read = move || Reading { name: name.clone(), done: Some(progress.now().bytes_done), total: Some(size) };
        ProgressDisplay::start(console, &context.seams.clock, read)
    });
    let source = if is_stdin { Source::stream(tokio::io::stdin()) } else { Source::file(&args.source) };
    let done = client.append(source, &to, options).await.map_err(|error| failure_of(error).at(to.as_str()))?;
    drop(display);
    console.item(&WithExtra { extra: json!({ "source": name }), object: &done }, || {
        format!("{path}  appended {}, now {}", done.appended, done.size)
    })
}

/// Fails if the servers would refuse the append. Returns the file, if it exists.
async fn check(client: &Client, to: &RemotePath) -> Result<Option<Entry>, Failure> {
    let current = client.uploads().check_append(to).await?;
    if current.is_none() {
        match mkdir::check(client, to).await {
            // Another writer has just created the file.
            Err(failure) if failure.code == ErrorCode::Exists => {}
            checked => checked?,
        }
    }
    if rights::fetch(client, to).await?.is_some_and(|own| !own.contains(Rights::WRITE)) {
        return Err(Failure::of(ErrorCode::Denied, format!("appending to {to} needs the right write")));
    }
    Ok(current)
}

fn failure_of(error: AppendError) -> Failure {
    let extent = error.to_string();
    let mut failure = Failure::from(error.source);
    failure.message = format!("{}; {extent}", failure.message);
    // Running the same command again would append some bytes twice.
    let hint = match (error.appended.get(), error.in_doubt.get()) {
        (0, 0) => return failure,
        (appended, 0) => format!("append only the rest of the input: `tail -c +{}` prints it", appended + 1),
        _ => "check which bytes the file has before you append the rest".to_owned(),
    };
    Failure { retryable: false, ..failure }.hint(hint)
}

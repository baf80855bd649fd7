//! `dbfs watch`: prints and follows the change feed of a bucket.
//!
//! Invariant: each change is printed once and on one line, even across an outage and whatever text it contains.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use client::changes::{Batch, Change, Cursor, Watcher};
use proto::error::ErrorCode;
use serde_json::json;
use tokio::io::Interest;
use tokio::net::unix::pipe;

use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::Remote;

/// How long the command may take to print its last cursor after a signal.
pub(crate) const GRACE: Duration = Duration::from_secs(1);
const LOGIN_RETRY: Duration = Duration::from_secs(1);

/// Prints the changes in a bucket or directory as they happen.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dbfs bucket set photos --changes on
  dbfs watch /photos/inbox
  cursor=$(dbfs watch /photos --print-cursor)
  dbfs watch /photos --cursor \"$cursor\" --once --json

Changes are printed oldest first, and only for entries that you may list. With --json, each has the cursor that \
continues after it. If a cursor has expired, the command exits with status 6: take a new cursor, and then list again.")]
pub struct Args {
    /// A bucket, or a directory or file in it, which need not exist yet
    path: String,
    /// Begin after this cursor instead of now
    #[arg(long)]
    cursor: Option<Cursor>,
    /// Print the cursor of the present, and exit
    #[arg(long, conflicts_with_all = ["cursor", "once", "checkpoints"])]
    print_cursor: bool,
    /// Exit after the newest change
    #[arg(long, requires = "cursor")]
    once: bool,
    /// Also print a cursor after each batch of changes, and every 15 s while nothing changes
    #[arg(long)]
    checkpoints: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remote: Remote = args.path.parse()?;
    context.console.check_stdout()?;
    watch(context, &args, &remote).await.map_err(|failure| failure.at(remote.path.as_str()))
}

async fn watch(context: &Context, args: &Args, remote: &Remote) -> Result<(), Failure> {
    let console = &context.console;
    let connection = context.connection(remote.profile.as_deref()).await?;
    let cursor = match &args.cursor {
        Some(cursor) => cursor.clone(),
        None => connection.client.change_cursor(&remote.path).await?,
    };
    if args.print_cursor {
        return console.answer(&checkpoint(&cursor), || cursor.to_string());
    }
    let mut watcher = connection.client.watch(&remote.path, cursor.clone());
    let first = watcher.read().await?;
    if !args.once {
        console.note(&format!("watching {} from cursor {cursor}", console.name(remote.path.as_str())));
    }
    if console.is_screen() && !console.is_json() {
        console.line(&console.paint_out(Colour::Bold, &row(["TIME (UTC)", "USER", "CHANGE", "PATH"])))?;
    }
    // The default profile may change while the command runs.
    let remote = Remote { profile: connection.profile, ..remote.clone() };
    let mut session = Session { context, args, remote, watcher };
    let outcome = tokio::select! {
        outcome = Box::pin(session.print_from(first)) => outcome,
        failure = wait_for_closed_pipe() => Err(failure),
        () = context.shutdown.triggered() => Err(Failure::interrupted()),
    };
    // After an output error, the cursor is ahead of the lines that were written.
    let unusable = [ErrorCode::Output, ErrorCode::OutputClosed, ErrorCode::CursorExpired, ErrorCode::BucketState];
    if !outcome.as_ref().is_err_and(|failure| unusable.contains(&failure.code)) {
        console.note(&format!("to continue, use --cursor {}", session.watcher.cursor()));
    }
    outcome
}

struct Session<'a> {
    context: &'a Context,
    args: &'a Args,
    remote: Remote,
    watcher: Watcher,
}

impl Session<'_> {
    async fn print_from(&mut self, mut batch: Batch) -> Result<(), Failure> {
        let console = &self.context.console;
        loop {
            // A slow reader must not block the runtime thread that handles signals and connections.
            tokio::task::block_in_place(|| print(console, &batch, self.args.checkpoints))?;
            if self.args.once && !batch.more {
                return Ok(());
            }
            batch = self.next_batch().await?;
        }
    }

    /// If the token has expired, a new connection takes the profile's current token, or logs in with a known password.
    async fn next_batch(&mut self) -> Result<Batch, Failure> {
        let mut has_logged_in = false;
        loop {
            match if self.args.once { self.watcher.read() } else { self.watcher.wait() }.await {
                Err(error) if error.error_code() == ErrorCode::Unauthenticated && !has_logged_in => {}
                outcome => return Ok(outcome?),
            }
            match self.context.connection(self.remote.profile.as_deref()).await {
                Ok(connection) => {
                    self.watcher = connection.client.watch(&self.remote.path, self.watcher.cursor().clone());
                    has_logged_in = true;
                }
                Err(failure) if failure.retryable => self.context.seams.clock.sleep(LOGIN_RETRY).await,
                Err(failure) => return Err(failure),
            }
        }
    }
}

/// Completes when stdout is a pipe without a reader, so that `dbfs watch PATH | head -1` exits after one change.
async fn wait_for_closed_pipe() -> Failure {
    // The checked constructor would make stdout non-blocking. This one fails for a regular file, which has no reader.
    let stdout = io::stdout().as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked);
    if let Ok(stdout) = stdout
        && stdout.ready(Interest::ERROR).await.is_ok()
    {
        return Failure::output(&io::ErrorKind::BrokenPipe.into());
    }
    std::future::pending().await
}

fn print(console: &Console, batch: &Batch, with_checkpoint: bool) -> Result<(), Failure> {
    for change in &batch.changes {
        console.item(change, || line(change))?;
    }
    if with_checkpoint {
        console.item(&checkpoint(&batch.cursor), || format!("checkpoint {}", batch.cursor))?;
    }
    console.flush()
}

fn checkpoint(cursor: &Cursor) -> serde_json::Value {
    json!({ "kind": "checkpoint", "cursor": cursor })
}

/// The text is escaped even if stdout is a pipe, so that no user can forge a line.
fn line(change: &Change) -> String {
    let from = change.from_path.as_ref().map(|path| format!("{path} -> ")).unwrap_or_default();
    let slash = if change.directory { "/" } else { "" };
    human::plain(&row([
        &human::date(change.time),
        change.user.as_deref().unwrap_or("-"),
        json!(change.kind).as_str().unwrap_or_default(),
        &format!("{from}{}{slash}", change.path),
    ]))
}

/// The widths are fixed, because changes are printed as they arrive.
fn row(cells: [&str; 4]) -> String {
    let [time, user, kind, path] = cells;
    format!("{time:<19}  {user:<12}  {kind:<15}  {path}")
}

#[cfg(test)]
mod tests {
    use proto::changes::v1 as wire;

    use super::*;

    #[test]
    fn control_characters_in_both_paths_are_escaped() {
        let change = wire::Change {
            kind: wire::change::Kind::Moved.into(),
            from_path: "/a\n".to_owned(),
            path: "/b\u{1b}[32m".to_owned(),
            ..Default::default()
        };
        let line = line(&wire::Event { change: Some(change), cursor: "c".to_owned() }.try_into().unwrap());
        assert!(line.ends_with(r"moved            /a\n -> /b\u{1b}[32m"), "{line}");
    }
}

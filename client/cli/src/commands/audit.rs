//! `dbfs audit`: prints and follows the audit log.
//!
//! Invariant: each record is printed once and on one line, even across a failover and whatever text it contains.

use std::time::Duration;

use client::access::{AuditFilter, AuditRecord};
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::preflight::parse_name;
use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::{Remote, profile_of};

const FOLLOW_PERIOD: Duration = Duration::from_millis(500);

/// Shows the audit log of changes, logins and denials (admin).
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dbfs audit --path /team --since 1h
  dbfs audit --denied --follow
  dbfs audit --json > audit.jsonl

Records are printed oldest first. Downloads are recorded only after `dbfs bucket set NAME --audit-reads true`.")]
pub struct Args {
    /// Show only requests by this user
    #[arg(long, value_parser = parse_name)]
    user: Option<String>,
    /// Show only requests at or below this path
    #[arg(long)]
    path: Option<String>,
    /// Show only requests within this time (1h, 7d) or since this date (2026-11-21)
    #[arg(long, value_name = "WHEN")]
    since: Option<String>,
    /// Show only requests with this access key
    #[arg(long, value_name = "ID", value_parser = parse_name)]
    key: Option<String>,
    /// Show only this action (upload, grant.add) or family of actions (grant)
    #[arg(long, value_parser = parse_name)]
    action: Option<String>,
    /// Show only denied requests
    #[arg(long)]
    denied: bool,
    /// Keep printing new records until Ctrl-C
    #[arg(short, long)]
    follow: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (console, clock) = (&context.console, &context.seams.clock);
    let remote = args.path.as_deref().map(str::parse::<Remote>).transpose()?;
    let mut filter = AuditFilter::default();
    (filter.user, filter.access_key_id, filter.action) = (args.user, args.key, args.action);
    filter.path = remote.as_ref().map(|remote| remote.path.clone());
    filter.since = args.since.map(|text| human::time(&text, clock.wall())).transpose()?;
    filter.denied_only = args.denied;
    let profile = profile_of(&remote)?;
    let mut client = context.connection(profile).await?.client;
    let (mut position, mut is_first, mut has_warned, mut may_log_in) = (0, true, false, false);
    loop {
        match client.audit().read(&filter, position).await.map_err(Failure::from) {
            Ok(page) => {
                page.records.iter().try_for_each(|record| print(console, record, std::mem::take(&mut is_first)))?;
                console.flush()?;
                (position, has_warned, may_log_in) = (page.position, false, true);
                if page.more {
                    continue;
                }
                if !args.follow {
                    return Ok(());
                }
            }
            Err(failure) if args.follow && failure.retryable => {
                if !std::mem::replace(&mut has_warned, true) {
                    console.warn(&format!("cannot read the audit log, retrying: {}", failure.message));
                }
            }
            // The token has expired. A new connection logs in again if the password is known.
            Err(failure) if may_log_in && failure.code == ErrorCode::Unauthenticated => {
                (client, may_log_in) = (context.connection(profile).await?.client, false);
            }
            Err(failure) => return Err(failure),
        }
        clock.sleep(FOLLOW_PERIOD).await;
    }
}

fn print(console: &Console, record: &AuditRecord, is_first: bool) -> Result<(), Failure> {
    if console.is_json() {
        return console.object(&json!(record));
    }
    if is_first && console.is_screen() {
        let header = row(["TIME (UTC)", "USER", "ADDRESS", "OUTCOME", "ACTION", "OBJECT"]);
        console.line(&console.paint_out(Colour::Bold, &header))?;
    }
    console.line(&line(record))
}

/// Formats a record. The text is escaped even if stdout is a pipe, so that no user can forge a line.
fn line(record: &AuditRecord) -> String {
    let arrow = if record.target.starts_with('/') { "-> " } else { "" };
    let parts =
        [("", &record.path), (arrow, &record.target), ("", &record.detail), ("with key ", &record.access_key_id)];
    let parts = parts.iter().filter(|(_, text)| !text.is_empty()).map(|(label, text)| format!("{label}{text}"));
    let (time, object) = (human::date(record.time), parts.collect::<Vec<_>>().join("  "));
    let outcome = if record.denied { "denied" } else { "ok" };
    human::plain(&row([&time, &record.user, &record.address, outcome, &record.action, &object]))
}

/// The widths are fixed, because records are printed as they arrive.
fn row(cells: [&str; 6]) -> String {
    let [time, user, address, outcome, action, object] = cells.map(|cell| if cell.is_empty() { "-" } else { cell });
    format!("{time:<19}  {user:<12}  {address:<15}  {outcome:<7}  {action:<14}  {object}")
}

#[cfg(test)]
mod tests {
    use proto::audit::v1::{Record, Source};

    use super::*;

    #[test]
    fn control_characters_are_escaped_in_text_and_kept_in_json() {
        let source = Some(Source { wall_millis: 86_400_007, ..Source::default() });
        let path = "/a\n\u{1b}[32m\u{202e}";
        let record = AuditRecord::from(Record { source, path: path.to_owned(), denied: true, ..Record::default() });
        assert!(line(&record).ends_with(r"/a\n\u{1b}[32m\u{202e}"), "{}", line(&record));
        let json = json!(record);
        assert_eq!(json["time"], "1970-01-02T00:00:00.007Z");
        assert!(json["path"] == path && json["outcome"] == "denied", "{json}");
    }
}

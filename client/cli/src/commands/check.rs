//! `dbfs check`: lists the differences between a local and a remote tree.

use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::sync::print_skipped;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::Remote;
use crate::transfer::sync::compare::{self, Comparison};
use crate::transfer::sync::difference::Reason;
use crate::transfer::sync::roots::{Direction, Roots};
use crate::transfer::sync::scan::ScanOptions;

/// Compares local files with remote ones, and lists the differences.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dbfs check photos /admin/photos    compare by content
  dbfs check photos /admin/ --quick  compare with /admin/photos by size and time

Local files are read and compared with the digests of the remote files. Only S3 multipart objects are read from the \
servers.

The exit status is 0 if both sides are equal, 1 if they differ, and 9 if some entries could not be compared.")]
pub struct Args {
    /// A local directory or file
    local: String,
    /// Its remote copy. With a trailing slash, the directory that contains the copy
    remote: String,
    /// Compare files by size and modification time, as `dbfs sync` does
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    scan: ScanOptions,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remote: Remote = args.remote.parse()?;
    let connection = context.connection(remote.profile.as_deref()).await?;
    let roots = Box::pin(Roots::find(&connection.client, Direction::Up, &args.local, &remote)).await?;
    if roots.remote_entry.is_none() {
        let path = roots.remote.as_str();
        return Err(Failure::of(ErrorCode::NotFound, format!("{path} does not exist")).at(path));
    }
    let mode = compare::Mode { checksum: !args.quick, delete: false };
    let comparison = Box::pin(compare::run(context, &connection.client, &roots, &args.scan, mode)).await?;
    connection.client.finish_reports().await;
    report(context, &roots, &comparison, &args)
}

fn report(context: &Context, roots: &Roots, comparison: &Comparison, args: &Args) -> Result<(), Failure> {
    let console = &context.console;
    let (mut equal, mut differences, mut errors) = (comparison.unchanged, 0, 0);
    let mut left_out = comparison.left_out;
    for difference in comparison.differences.reader() {
        let difference = difference?;
        let (local, remote) = roots.names(difference.relative());
        if let Some(failure) = difference.failure() {
            errors += 1;
            console.failure(&failure.at(&local));
            continue;
        }
        let (word, shown) = match difference.reason() {
            Reason::Protected => {
                difference.left_out(roots.direction).1.count_in(&mut left_out);
                continue;
            }
            // The time of a directory or link is not content.
            Reason::Time if !args.quick => {
                equal += u64::from(!difference.is_local_directory());
                continue;
            }
            Reason::Mode if !args.scan.preserve => {
                equal += 1;
                continue;
            }
            Reason::Missing => ("local-only".to_owned(), &local),
            Reason::Extra | Reason::Lost if difference.is_remote_lost() => ("lost".to_owned(), &remote),
            Reason::Extra => ("remote-only".to_owned(), &remote),
            reason => (human::word(&reason), &local),
        };
        differences += 1;
        let object = json!({ "difference": word, "local": local, "path": remote });
        console.item(&object, || format!("{word:<11}  {}", console.name_out(shown)))?;
    }
    print_skipped(console, left_out);
    let summary = json!({
        "summary": true, "equal": equal, "differences": differences, "errors": errors, "left_out": left_out,
    });
    console.item(&summary, || {
        format!("{} equal, {}", human::count(equal, "file"), human::count(differences, "difference"))
    })?;
    let (local, remote) = roots.names("");
    let failure = match (errors, differences) {
        (0, 0) => return Ok(()),
        (0, _) => Failure::of(ErrorCode::Different, format!("{local} and {remote} differ")),
        _ => Failure::of(ErrorCode::Partial, format!("{} could not be compared", human::count(errors, "path")))
            .hint("fix the reported errors, or use --exclude"),
    };
    Err(failure.at(&remote))
}

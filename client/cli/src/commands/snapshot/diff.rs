//! `dbfs snapshot diff`.

use client::Client;
use client::snapshots::{DiffRequest, Difference};

use super::target::Target;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The bucket, or BUCKET@NAME. With /PATH after it, only that file or directory is compared
    bucket: String,
    /// The snapshot to compare from
    name: Option<String>,
    /// The snapshot to compare to (default: the current state)
    other: Option<String>,
}

pub(super) async fn run(context: &Context, args: &Args) -> Result<(), Failure> {
    let target = Target::parse(&args.bucket, args.name.iter().chain(&args.other))?;
    if target.names.len() > 2 {
        return Err(Failure::usage("name at most two snapshots"));
    }
    let mut request = DiffRequest::new(&target.bucket, Some(target.name()?), target.names.get(1).map(String::as_str));
    request.path.clone_from(&target.below);
    print_all(&context.console, &target.connect(context).await?, &request, |_| {}).await
}

/// Prints each difference, after `adjust` has seen it.
pub(super) async fn print_all(
    console: &Console,
    client: &Client,
    request: &DiffRequest,
    adjust: impl Fn(&mut Difference),
) -> Result<(), Failure> {
    let mut token = None;
    loop {
        let page = client.snapshots().diff(request, token.as_deref()).await?;
        for mut difference in page.differences {
            adjust(&mut difference);
            console.item(&difference, || {
                let name = |path: &str| console.name_out(path) + if difference.directory { "/" } else { "" };
                let from = difference.from_path.as_deref().map(|from| name(from) + " -> ").unwrap_or_default();
                format!("{:<7}  {from}{}", human::word(&difference.kind), name(&difference.path))
            })?;
        }
        console.flush()?;
        token = page.next_page_token;
        if token.is_none() {
            return Ok(());
        }
    }
}

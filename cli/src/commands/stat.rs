//! `dbfs stat`: shows the entry at a path.

use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::{profile_of, remotes};
use crate::transfer::resolve::{self, Below};
use crate::transfer::spool::SpoolPlace;
use client::names::{Entry, EntryKind};

/// Shows a file, directory or bucket.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Remote paths, or patterns in quotes
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<String>,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remotes = remotes(&args.paths)?;
    let connection = context.connection(profile_of(&remotes)?).await?;
    let place = SpoolPlace::of(context);
    let resolved = resolve::expand(&connection.client, &place, &remotes, Below::Keep).await?;
    let is_single = remotes.len() == 1 && !resolved.by_pattern;
    for entry in resolved.entries() {
        let entry = entry?;
        match (context.console.is_json(), is_single) {
            (true, true) => context.console.document(&entry)?,
            (true, false) => context.console.object(&entry)?,
            (false, _) => describe(context, &entry)?,
        }
    }
    Ok(())
}

fn describe(context: &Context, entry: &Entry) -> Result<(), Failure> {
    let console = &context.console;
    console.line(&console.name_out(entry.path.as_str()))?;
    let mut rows = Vec::new();
    let mut row = |name: &str, value: String| rows.push(vec![format!("  {name}"), value]);
    match &entry.kind {
        EntryKind::Bucket => row("kind", "bucket".to_owned()),
        EntryKind::Directory => row("kind", "directory".to_owned()),
        EntryKind::File { version, size, digest, clusters } => {
            row("kind", "file".to_owned());
            row("size", format!("{size} ({} bytes)", size.get()));
            row("version", version.to_string());
            row("digest", digest.to_string());
            row("cluster", clusters.join(", "));
        }
    }
    if entry.modified.as_millis() != 0 {
        row("modified", format!("{} UTC", human::date(entry.modified)));
    }
    if !entry.owner.is_empty() {
        row("owner", console.name_out(&entry.owner));
    }
    for (key, value) in &entry.metadata {
        row(&format!("meta {}", console.name_out(key)), console.name_out(value));
    }
    console.table(&rows, &[])
}

//! `dbfs stat`: shows the entry at a path.

use proto::metadata::{LOST, MODIFIED_NANOS, PARTS, PATCH_DIGEST};

use crate::commands::public::PublicPaths;
use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::{parse_remotes, profile_of};
use crate::transfer::resolve::{self, NestedSources};
use crate::transfer::spool::SpoolStorage;
use client::names::{Entry, EntryKind};
use client::snapshots::SnapshotPath;

/// Shows a file, directory or bucket.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Remote paths, or patterns in quotes
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<String>,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remotes = parse_remotes(&args.paths)?;
    let connection = context.connection(profile_of(&remotes)?).await?;
    let place = SpoolStorage::from_context(context);
    let mut public = PublicPaths::look_up(&connection.client, remotes.iter().map(|remote| &remote.path));
    let resolved = resolve::expand(context, &connection.client, &place, &remotes, NestedSources::Keep).await?;
    public.wait(context).await;
    let is_single = remotes.len() == 1 && !resolved.by_pattern;
    for entry in resolved.entries() {
        let entry = entry?;
        match (context.console.is_json(), is_single) {
            (true, true) => context.console.document(&public.mark(&entry.path, &entry))?,
            (true, false) => context.console.object(&public.mark(&entry.path, &entry))?,
            (false, _) => describe(context, &entry, &public)?,
        }
    }
    Ok(())
}

fn describe(context: &Context, entry: &Entry, public: &PublicPaths) -> Result<(), Failure> {
    let console = &context.console;
    console.line(&console.name_out(entry.path.as_str()))?;
    let mut rows = Vec::new();
    let mut row = |name: &str, value: String| rows.push(vec![format!("  {name}"), value]);
    match &entry.kind {
        EntryKind::Bucket if SnapshotPath::of(&entry.path).is_some() => row("kind", "snapshot".to_owned()),
        EntryKind::Bucket => row("kind", "bucket".to_owned()),
        EntryKind::Directory => row("kind", "directory".to_owned()),
        EntryKind::File { version, size, digest, clusters } => {
            row("kind", "file".to_owned());
            row("size", format!("{size} ({} bytes)", size.get()));
            row("version", version.to_string());
            if entry.has_patches() {
                row("digest", format!("{digest} (provisional, until the latest writes are folded)"));
            } else {
                row("digest", digest_text(console, digest, entry.has_parts()));
            }
            row("cluster", clusters.join(", "));
            if let Some(cause) = entry.metadata.get(LOST) {
                row("content", console.paint_out(Colour::Red, &format!("lost ({})", human::plain(cause))));
            }
        }
    }
    if entry.modified.as_millis() != 0 {
        row("modified", format!("{} UTC", human::date_of_millis(entry.mtime_millis())));
        row("stored", format!("{} UTC", human::date(entry.modified)));
    }
    if !entry.owner.is_empty() {
        row("owner", console.name_out(&entry.owner));
    }
    if let Some(grants) = public.describe(&entry.path) {
        let extent = if public.rights_at(&entry.path).is_empty() { "partly" } else { "yes" };
        row("public", console.paint_out(Colour::Yellow, &format!("{extent} ({})", console.name_out(&grants))));
    }
    let is_hidden = |key: &str| match key {
        LOST | PATCH_DIGEST => true,
        PARTS => entry.has_patches(),
        MODIFIED_NANOS => console.is_screen(),
        _ => false,
    };
    for (key, value) in entry.metadata.iter().filter(|(key, _)| !is_hidden(key)) {
        row(&format!("meta {}", console.name_out(key)), console.name_out(value));
    }
    console.table(&rows, &[])
}

/// Formats a digest. On a terminal, adds how it was computed.
fn digest_text(console: &Console, digest: &impl std::fmt::Display, has_parts: bool) -> String {
    let origin = if has_parts { "of the parts' digests" } else { "BLAKE3" };
    if console.is_screen() { format!("{digest} ({origin})") } else { digest.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_shows_the_algorithm_and_a_pipe_shows_raw_values() {
        let (terminal, pipe) = (Console::discarding(true), Console::discarding(false));
        assert_eq!(digest_text(&terminal, &"ab12", false), "ab12 (BLAKE3)");
        assert_eq!(digest_text(&terminal, &"ab12", true), "ab12 (of the parts' digests)");
        assert_eq!(digest_text(&pipe, &"ab12", false), "ab12");
    }
}

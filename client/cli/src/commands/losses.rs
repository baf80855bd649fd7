//! Prints the names that refer to stored content, for every report of lost or endangered files, and runs
//! `dbfs heal write-off`.

use client::Client;
use client::losses::{Reference, ReferenceKind, References, Selection};
use common::units::ByteCount;
use proto::error::ErrorCode;
use proto::loss::v1::Holder;
use serde_json::json;

use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use crate::transfer::remote::Remote;
use crate::transfer::spool::{Spool, SpoolStorage};

/// How many files a prompt names. `--dry-run` names all.
const PROMPT_NAMES_MAX: u64 = 20;
/// The servers' limit on the versions in one write-off.
const WRITE_OFF_BATCH_MAX: usize = 100;

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Deletes only versions that no cluster or tier can deliver, also from the history, the trash and snapshots (even locked \
ones), and records each in the audit log. A file with one lost chunk is deleted whole, so save its other parts first: `dbfs download --skip-damaged`.

Files on offline nodes are not lost until `dbfs heal start --force` or `dbfs node decommission --force` gives up on them.")]
pub struct WriteOffArgs {
    /// Only this file, or the files below this directory, also as snapshots have them
    #[arg(default_value = "/")]
    path: String,
    /// Print what would be deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
}

/// The path of `reference`. Anything but a current file gets a remark, because the path alone would mean that file.
pub fn describe(console: &Console, reference: &Reference) -> String {
    let (path, version) = (console.name_out(&reference.path), reference.version);
    match reference.kind {
        ReferenceKind::Current => path,
        ReferenceKind::Earlier => format!("{path}  (earlier version {version})"),
        ReferenceKind::Trash => format!("{path}  (version {version}, in the trash)"),
        ReferenceKind::Snapshot => format!("{path}  (version {version}, in a snapshot)"),
        _ => format!("{path}  (unfinished multipart upload {version})"),
    }
}

/// Says why the listing may lack files, if there is a reason.
fn warn_if_incomplete(console: &Console, listing: &References) {
    listing.incomplete_because().iter().for_each(|reason| console.note(&human::plain(reason)));
}

/// Counts the files that a command will destroy, and names them before it asks.
#[derive(Default)]
pub(super) struct Preview {
    pub(super) files: u64,
    pub(super) bytes: u64,
    locked: u64,
}

impl Preview {
    /// Names the first files on stderr, unless the caller prints all of them (`is_listed`).
    pub(super) fn add(&mut self, console: &Console, reference: &Reference, is_listed: bool) {
        (self.files, self.bytes) = (self.files + 1, self.bytes.saturating_add(reference.size.get()));
        self.locked += u64::from(reference.locked);
        if !is_listed && self.files <= PROMPT_NAMES_MAX {
            console.message(&describe(console, reference));
        } else if !is_listed && self.files == PROMPT_NAMES_MAX + 1 {
            console.message("... --dry-run names all files");
        }
    }

    pub(super) fn summary(&self) -> String {
        let locked = if self.locked > 0 { format!(", {} under object lock", self.locked) } else { String::new() };
        format!("{} ({}{locked})", human::count(self.files, "file"), ByteCount::new(self.bytes))
    }
}

/// Prints the lost files and those on offline disks.
pub(super) async fn print_unreadable(console: &Console, client: &Client) -> Result<(), Failure> {
    let mut listing = client.losses().references(Selection::Unreadable);
    let mut lost = 0;
    let mut offline = 0;
    while let Some(page) = listing.next_page().await? {
        for reference in page {
            *(if reference.lost { &mut lost } else { &mut offline }) += 1;
            console.item(&reference, || describe(console, &reference))?;
        }
    }
    console.flush()?;
    if lost > 0 {
        let files = human::count(lost, "file");
        console.note(&format!("{files} lost: upload again, or delete with `dbfs heal write-off`"));
    }
    if offline > 0 {
        let files = human::count(offline, "file");
        console.note(&format!(
            "{files} only on offline disks: start their nodes, or give up with `dbfs heal start --force`"
        ));
    }
    warn_if_incomplete(console, &listing);
    Ok(())
}

pub(super) async fn write_off(context: &Context, args: WriteOffArgs) -> Result<(), Failure> {
    let (console, remote) = (&context.console, args.path.parse::<Remote>()?);
    let client = context.connection(remote.profile.as_deref()).await?.client;
    let top = remote.path.as_str().trim_end_matches('/');
    let is_below = |path: &str| path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let is_selected = |path: &str| is_below(path) || without_snapshot(path).is_some_and(|path| is_below(&path));
    // Only the versions that the preview has counted are deleted. Those of snapshots go first, because the others would
    // take them along, and they would then count as skipped.
    let (storage, mut preview) = (SpoolStorage::from_context(context), Preview::default());
    let (in_snapshots, others) = (Spool::<Holder>::new(&storage), Spool::<Holder>::new(&storage));
    let mut listing = client.losses().references(Selection::Unreadable);
    while let Some(page) = listing.next_page().await? {
        for reference in page.iter().filter(|reference| reference.lost && is_selected(&reference.path)) {
            preview.add(console, reference, args.dry_run);
            let chosen = if reference.holder.in_snapshot { &in_snapshots } else { &others };
            chosen.push(&reference.holder)?;
            if args.dry_run {
                let planned = WithExtra { extra: json!({ "dry_run": true }), object: reference };
                console.item(&planned, || describe(console, reference))?;
            }
        }
    }
    warn_if_incomplete(console, &listing);
    let mut written_off = 0;
    if preview.files > 0 {
        if client.monitoring().report().await?.backup.is_some_and(|backup| !backup.unconfirmed.is_empty()) {
            let message = "a recovery is not confirmed yet, and may still bring the content back";
            return Err(Failure::of(ErrorCode::RecoveryUnconfirmed, message));
        }
        if !args.dry_run {
            let remedy = "`dbfs download --skip-damaged` saves any readable parts first";
            context.confirm(format!("Permanently delete {} with lost content? {remedy}.", preview.summary())).await?;
            written_off = delete(&client, &in_snapshots).await? + delete(&client, &others).await?;
        }
    }
    let result = json!({
        "summary": true, "files": preview.files, "bytes": preview.bytes, "written_off": written_off, "dry_run": args.dry_run,
    });
    console.item(&result, || match preview.files - written_off.min(preview.files) {
        _ if args.dry_run => format!("would write off {}", preview.summary()),
        0 => format!("wrote off {}", preview.summary()),
        skipped => format!("wrote off {}; {skipped} had changed or become readable", human::count(written_off, "file")),
    })
}

/// Turns `/BUCKET@NAME/PATH` into `/BUCKET/PATH`.
fn without_snapshot(path: &str) -> Option<String> {
    let (first, below) = path.strip_prefix('/')?.split_once('/')?;
    Some(format!("/{}/{below}", proto::snapshots::split(first)?.0))
}

async fn delete(client: &Client, chosen: &Spool<Holder>) -> Result<u64, Failure> {
    let (mut holders, mut count) = (chosen.reader(), 0);
    loop {
        let batch: Vec<Holder> = holders.by_ref().take(WRITE_OFF_BATCH_MAX).collect::<Result<_, _>>()?;
        if batch.is_empty() {
            return Ok(count);
        }
        count += client.losses().write_off(batch).await?;
    }
}

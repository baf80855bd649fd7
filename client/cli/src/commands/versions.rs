//! `dbfs versions`: lists, restores and deletes the versions in the history of a file.

use common::ids::VersionId;
use common::path::RemotePath;
use common::time::WallTime;
use proto::error::ErrorCode;
use proto::objects::split_key;
use serde_json::json;

use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::forecast::{self, Forecast};
use crate::transfer::remote::Remote;
use crate::transfer::{destination, rights};
use client::Client;
use client::access::Rights;
use client::names::{Pages, Removal};
use client::snapshots::SnapshotPath;
use client::versions::{FileVersion, Versioning};

/// Lists, restores and deletes earlier versions of files.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  dbfs bucket set admin --versioning on       keep the history of every file in /admin
  dbfs versions list /admin/report.pdf
  dbfs versions restore /admin/report.pdf     undoes the last update or deletion
  dbfs versions restore /admin/report.pdf 17  makes a copy of version 17 the current version

`dbfs download --version` and `dbfs cp --version` read an earlier version. In a bucket without versioning, replaced \
and deleted files are in `dbfs trash`.")]
pub enum Verb {
    /// Lists the versions of a file, or of all files below a directory, newest first
    #[command(visible_alias = "ls")]
    List {
        /// A remote file or directory, which may have been deleted
        path: String,
    },
    /// Copies an earlier version (by default the newest one), and makes the copy current
    Restore(Selection),
    /// Deletes one version, which moves to the trash unless that is off, or removes a delete marker
    #[command(visible_alias = "rm")]
    Delete(Selection),
}

#[derive(Clone, Debug, clap::Args)]
pub struct Selection {
    /// The remote file, which may have been deleted
    path: String,
    /// The version, as `dbfs versions list` shows it
    #[arg(value_name = "VERSION")]
    number: Option<u64>,
    /// The same as the argument VERSION
    #[arg(long, value_name = "VERSION", conflicts_with = "number")]
    version: Option<u64>,
    /// Print what would be changed
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl Selection {
    fn version(&self) -> Option<VersionId> {
        self.number.or(self.version).map(VersionId::new)
    }
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let (Verb::List { path } | Verb::Restore(Selection { path, .. }) | Verb::Delete(Selection { path, .. })) = &verb;
    let is_change = !matches!(verb, Verb::List { .. });
    let remote = if is_change { Remote::parse_writable(path) } else { path.parse() }?;
    let (console, path) = (&context.console, &remote.path);
    if path.is_root() {
        return Err(Failure::usage("name a bucket, or a path in it").at("/"));
    }
    if is_change && (remote.directory || path.components().count() < 2) {
        return Err(Failure::usage(format!("{path} is a directory; name one file")).at(path.as_str()));
    }
    let client = context.connection(remote.profile.as_deref()).await?.client;
    let result = match &verb {
        Verb::List { .. } => list(console, &client, &remote, context.seams.clock.wall()).await,
        Verb::Restore(selection) => restore(console, &client, path, selection).await,
        Verb::Delete(selection) => delete(console, &client, path, selection).await,
    };
    result.map_err(|failure| failure.at(path.as_str()))
}

async fn list(console: &Console, client: &Client, remote: &Remote, now: WallTime) -> Result<(), Failure> {
    let path = &remote.path;
    let may_be_file = !remote.directory && path.components().count() > 1;
    let is_found = (may_be_file && print_pages(console, client.versions().list(path, None), now).await?)
        || print_pages(console, client.versions().list_below(path, None), now).await?;
    if !is_found && destination::find(client, path).await?.is_none() {
        return Err(not_found(client, path, format!("{path} does not exist, and has no history")).await);
    }
    Ok(())
}

/// Returns whether the listing had any entry.
async fn print_pages(console: &Console, mut pages: Pages<FileVersion>, now: WallTime) -> Result<bool, Failure> {
    const HEADER: [&str; 6] = ["VERSION", "SIZE", "STORED (UTC)", "OWNER", "STATE", "PATH"];
    let mut is_found = false;
    while let Some(page) = pages.next_page().await? {
        if console.is_json() {
            page.iter().try_for_each(|version| console.object(version))?;
        } else {
            let rows: Vec<_> = page.iter().map(|version| row(console, version, now)).collect();
            console.table_with_header(if is_found { &[] } else { &HEADER }, &rows, &[true, true])?;
        }
        is_found |= !page.is_empty();
        console.flush()?;
    }
    Ok(is_found)
}

fn row(console: &Console, version: &FileVersion, now: WallTime) -> Vec<String> {
    let (state, size) = match (version.delete_marker, version.latest) {
        (true, _) => ("deleted", "-".to_owned()),
        (false, true) => ("current", version.size.to_string()),
        (false, false) => ("earlier", version.size.to_string()),
    };
    let (locked, lost) = (if version.is_locked(now) { ",locked" } else { "" }, if version.lost { ",lost" } else { "" });
    let imported = version.imported_id.as_ref().map(|id| format!(",imported={id}")).unwrap_or_default();
    // A directory marker is shown as its directory.
    let directory = version.path.parent().filter(|_| split_key(&version.key).1.is_empty() && version.size.get() == 0);
    vec![
        version.version.to_string(),
        size,
        human::date(version.modified),
        if version.owner.is_empty() { "-".to_owned() } else { console.name_out(&version.owner) },
        format!("{state}{locked}{lost}{imported}"),
        console.name_out(&directory.map_or_else(|| version.path.to_string(), |path| format!("{path}/"))),
    ]
}

async fn restore(console: &Console, client: &Client, path: &RemotePath, selection: &Selection) -> Result<(), Failure> {
    let source = match selection.version() {
        Some(version) => match find(client, path, version).await {
            Ok(found) if found.delete_marker => {
                let message = format!("version {version} of {path} is a delete marker, which has no content");
                return Err(Failure::usage(message).hint("name no version to undelete the file"));
            }
            Ok(found) if found.lost => return Err(client::Error::content_lost(path).into()),
            // Restoring a known version does not need the right `list`.
            Err(failure) if failure.code == ErrorCode::Denied => {
                (version, false, client.files().stat_version(path, version).await?.size())
            }
            found => found.map(|found| (version, found.latest, found.size))?,
        },
        None => {
            match client.versions().list(path, None).find(|version| !version.latest && !version.delete_marker).await? {
                Some(found) if found.lost => {
                    let failure = Failure::from(client::Error::content_lost(path));
                    return Err(failure.hint("name another version; `dbfs versions list` shows which are lost"));
                }
                Some(found) => (found.version, false, found.size),
                None => return Err(not_found(client, path, format!("{path} has no earlier version")).await),
            }
        }
    };
    let ((restored, is_current, size), name) = (source, console.name_out(path.as_str()));
    let forecast = match is_current {
        true => Forecast::default(),
        false => Forecast::of(client, path, Removal::by_writing(1, size.get())).await?,
    };
    forecast.announce(console, selection.dry_run);
    if selection.dry_run {
        return print_planned(console, "restore", path, restored);
    }
    let version = if is_current { restored } else { client.versions().restore(path, restored).await?.version };
    forecast.report(console);
    let object = json!({ "path": path.as_str(), "version": version, "restored": restored, "changed": !is_current });
    console.answer(&object, || match is_current {
        true => format!("{name}  version {restored} is already current"),
        false => format!("{name}  version {restored} restored as version {version}"),
    })
}

async fn delete(console: &Console, client: &Client, path: &RemotePath, selection: &Selection) -> Result<(), Failure> {
    let Some(version) = selection.version() else {
        return Err(Failure::usage("name the version to delete").hint("`dbfs versions list PATH` shows the versions"));
    };
    let loss = find_loss(client, path, version).await?;
    let warn = |verb: &str| {
        if let Some(cause) = loss {
            let path = console.name(path.as_str());
            console.warn(&format!("version {version} of {path} {verb} removed permanently, because {cause}"));
        }
    };
    if selection.dry_run {
        find(client, path, version).await?;
        warn("would be");
        return print_planned(console, "delete", path, version);
    }
    match client.versions().delete(path, version).await.map_err(Failure::from) {
        Err(failure) if failure.code == ErrorCode::NotFound => {
            return Err(not_found(client, path, failure.message).await);
        }
        result => result?,
    }
    warn("was");
    let object = json!({ "path": path.as_str(), "version": version });
    console.answer(&object, || format!("{}  version {version} deleted", console.name_out(path.as_str())))
}

/// Why the trash would not keep `version` after its deletion. A delete marker has no content to keep.
async fn find_loss(client: &Client, path: &RemotePath, version: VersionId) -> Result<Option<&'static str>, Failure> {
    if rights::has_right_without_stat(client, path, Rights::DELETE).await? {
        return Ok(None);
    }
    let mut removal = Removal::default();
    removal.from_history = true;
    let cause = forecast::cause_of_loss(forecast::fetch(client, path, removal).await?);
    let is_marker = cause.is_some() && find(client, path, version).await.is_ok_and(|found| found.delete_marker);
    Ok(cause.filter(|_| !is_marker))
}

fn print_planned(console: &Console, verb: &str, path: &RemotePath, version: VersionId) -> Result<(), Failure> {
    let planned = json!({ "path": path.as_str(), "version": version, "dry_run": true });
    console.answer(&planned, || format!("would {verb} version {version} of {}", console.name_out(path.as_str())))
}

async fn find(client: &Client, path: &RemotePath, version: VersionId) -> Result<FileVersion, Failure> {
    match client.versions().list(path, None).find(|listed| listed.version == version).await? {
        Some(found) => Ok(found),
        None => Err(not_found(client, path, format!("{path} has no version {version}")).await),
    }
}

/// A failure whose hint says where the bucket keeps earlier versions.
async fn not_found(client: &Client, path: &RemotePath, message: String) -> Failure {
    let bucket = path.bucket().unwrap_or_default();
    let hint = match client.versions().history_settings(bucket).await {
        _ if SnapshotPath::of(path).is_some() => "a snapshot has only one version of each file".to_owned(),
        Ok(settings) if settings.versioning == Versioning::Off => format!(
            "the bucket keeps no history: see `dbfs trash list`, or run `dbfs bucket set {bucket} --versioning on`"
        ),
        _ => "`dbfs versions list` shows the versions of a file, or of all files in a directory".to_owned(),
    };
    Failure::of(ErrorCode::NotFound, message).hint(hint)
}

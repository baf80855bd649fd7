//! Warns if a command deletes or replaces content that neither the trash nor the history keeps (P14).
//!
//! The supernodes decide that. A command with several files warns before its first change. A command that replaces one
//! file warns after it has succeeded, because a refused write destroys nothing.

use client::Client;
use client::names::{Entry, Fate, Removal};
use common::path::RemotePath;

use crate::output::console::Console;
use crate::output::failure::Failure;

/// Asks the supernodes. The fate is unknown if they do not tell it, for example because they are too old.
pub(crate) async fn fetch(client: &Client, path: &RemotePath, removal: Removal) -> Result<Fate, Failure> {
    match client.files().forecast(path, removal).await {
        Ok(fate) => Ok(fate),
        Err(error) if error.kind().is_passing() => Err(Failure::from(error).at(path.as_str())),
        Err(_) => Ok(Fate::Unknown),
    }
}

/// Why the content is not kept. `None` if it is, or if that is unknown.
pub(crate) const fn cause_of_loss(fate: Fate) -> Option<&'static str> {
    match fate {
        Fate::TrashOff => Some("the bucket's trash is off"),
        Fate::HistoryLimit => Some("the bucket keeps no earlier versions, and its trash is off"),
        Fate::Quota => Some("the quota has no room for both the old and the new content"),
        Fate::EntryLimit => Some("the bucket's owner is at the limit of files and directories"),
        _ => None,
    }
}

/// Warns that the files in the bucket of `path` that are `changed`, such as "deleted", are not kept.
pub(crate) fn warn_about_bucket(console: &Console, path: &RemotePath, changed: &str, fate: Fate) {
    if let Some(cause) = cause_of_loss(fate) {
        let bucket = console.name(path.bucket().unwrap_or_default());
        let verb = if is_purge(fate) { "may be" } else { "are" };
        console.warn(&format!("{changed} files in /{bucket} {verb} removed permanently, because {cause}"));
    }
}

const fn is_purge(fate: Fate) -> bool {
    matches!(fate, Fate::Quota | Fate::EntryLimit)
}

/// The fate of the files that a command replaces. The default has nothing to say.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forecast {
    path: Option<RemotePath>,
    fate: Fate,
    several: bool,
    /// The write may need less room than the forecast has assumed.
    is_estimate: bool,
}

impl Forecast {
    pub(crate) async fn of(client: &Client, path: &RemotePath, removal: Removal) -> Result<Self, Failure> {
        let fate = fetch(client, path, removal).await?;
        Ok(Self { path: Some(path.clone()), fate, several: removal.several, is_estimate: false })
    }

    /// Marks the forecast as one for an upper bound of the size.
    pub(crate) fn into_estimate(self) -> Self {
        Self { is_estimate: true, ..self }
    }

    /// Whether a smaller write might keep the replaced files.
    pub(crate) const fn depends_on_size(&self) -> bool {
        is_purge(self.fate)
    }

    /// Call this before the first change, also in a dry run.
    pub(crate) fn announce(&self, console: &Console, is_dry_run: bool) {
        match &self.path {
            Some(path) if self.several => warn_about_bucket(console, path, "replaced", self.fate),
            _ if is_dry_run => self.warn(console, if self.is_uncertain() { "may be" } else { "would be" }),
            _ => {}
        }
    }

    /// Call this after the command has succeeded.
    pub(crate) fn report(&self, console: &Console) {
        if !self.several {
            self.warn(console, "was");
        }
    }

    const fn is_uncertain(&self) -> bool {
        self.is_estimate && is_purge(self.fate) && !self.several
    }

    fn warn(&self, console: &Console, verb: &str) {
        if let Some((path, cause)) = self.path.as_ref().zip(cause_of_loss(self.fate)) {
            let path = console.name(path.as_str());
            console.warn(&format!("the previous content of {path} {verb} removed permanently, because {cause}"));
        }
    }
}

/// What an upload or an update replaces.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    /// The file, if the command has looked it up.
    pub(crate) entry: Option<Entry>,
    pub(crate) forecast: Forecast,
}

impl Replaced {
    /// Like [`Forecast::report`], but checks an estimate by looking for the file in the trash.
    pub(crate) async fn report(&self, console: &Console, client: &Client) {
        let forecast = &self.forecast;
        let Some(entry) = self.entry.as_ref().filter(|_| forecast.is_uncertain()) else {
            return forecast.report(console);
        };
        let mut pages = client.trash().list(&entry.path);
        loop {
            match pages.next_page().await {
                Ok(Some(items)) if items.iter().any(|item| item.version == entry.version()) => return,
                Ok(Some(_)) => {}
                Ok(None) => return forecast.report(console),
                Err(_) => return forecast.warn(console, "may have been"),
            }
        }
    }
}

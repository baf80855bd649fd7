//! The output of an import: one line per event, the progress, and the summary.
//!
//! Events are printed at once and only counted, so memory does not grow with them. Keys and the source's messages are
//! escaped, so that each event is one line.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once, OnceLock};

use cli::output::console::Console;
use cli::output::failure::{Exit, Failure};
use cli::output::human::{count, plain};
use cli::output::progress::{ProgressDisplay, Reading};
use common::time::Clock;
use common::units::ByteCount;
use parking_lot::Mutex;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

/// A version or delete marker, as the source names it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Subject {
    pub(super) bucket: String,
    pub(super) key: String,
    pub(super) version_id: Option<String>,
    pub(super) delete_marker: bool,
    pub(super) size: u64,
    /// Whether the source lists it as the current version of its key.
    #[serde(skip)]
    pub(super) is_latest: bool,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Copied,
    /// Copied, but only the size could be compared, for this reason.
    Unverified(&'static str),
    Updated,
    Removed,
    Unchanged,
    Vanished,
    Omitted(String),
}

#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Counts {
    versions: u64,
    pub(super) bytes: u64,
    /// The part of `bytes` in current versions, which alone count against the quota of a directory.
    #[serde(skip)]
    pub(super) current_bytes: u64,
    #[serde(skip)]
    pub(super) current_files: u64,
    delete_markers: u64,
    unverified: u64,
    pub(super) updated: u64,
    removed: u64,
    pub(super) unchanged: u64,
    vanished: u64,
    not_imported: u64,
}

impl Counts {
    /// The number of versions and delete markers that agree with the source.
    pub(super) const fn handled(&self) -> u64 {
        self.versions + self.delete_markers + self.updated + self.removed + self.unchanged
    }

    fn add(&mut self, subject: &Subject, outcome: &Outcome) {
        match outcome {
            Outcome::Copied if subject.delete_marker => self.delete_markers += 1,
            Outcome::Copied | Outcome::Unverified(_) => {
                self.versions += 1;
                self.bytes = self.bytes.saturating_add(subject.size);
                if subject.is_latest && !subject.key.ends_with('/') {
                    self.current_bytes = self.current_bytes.saturating_add(subject.size);
                    self.current_files += 1;
                }
                self.unverified += u64::from(matches!(outcome, Outcome::Unverified(_)));
            }
            Outcome::Updated => self.updated += 1,
            Outcome::Removed => self.removed += 1,
            Outcome::Unchanged => self.unchanged += 1,
            Outcome::Vanished => self.vanished += 1,
            Outcome::Omitted(_) => self.not_imported += 1,
        }
    }
}

#[derive(Serialize)]
struct Event<'a> {
    action: &'static str,
    #[serde(flatten)]
    subject: Option<&'a Subject>,
    #[serde(skip_serializing_if = "Option::is_none")]
    setting: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    dry_run: bool,
}

#[derive(Serialize)]
struct Summary {
    summary: bool,
    #[serde(flatten)]
    counts: Counts,
    dry_run: bool,
}

pub(super) struct Report {
    console: Console,
    dry_run: bool,
    counts: Mutex<Counts>,
    received_bytes: AtomicU64,
    total_bytes: OnceLock<u64>,
    decryption_warning: Once,
}

impl Report {
    pub(super) fn new(console: Console, dry_run: bool) -> Self {
        Self {
            console,
            dry_run,
            counts: Mutex::default(),
            received_bytes: AtomicU64::new(0),
            total_bytes: OnceLock::new(),
            decryption_warning: Once::new(),
        }
    }

    pub(super) fn counts(&self) -> Counts {
        *self.counts.lock()
    }

    pub(super) fn record(&self, subject: &Subject, outcome: &Outcome) {
        self.counts.lock().add(subject, outcome);
        let shows_all = self.console.is_json() || self.console.verbosity() > 0;
        let (action, reason) = match outcome {
            Outcome::Copied if shows_all => ("copy", None),
            Outcome::Updated if shows_all => ("update", None),
            Outcome::Removed => ("remove", None),
            Outcome::Vanished => ("vanished", None),
            Outcome::Unverified(reason) => ("unverified", Some(*reason)),
            Outcome::Omitted(reason) => ("not-imported", Some(reason.as_str())),
            Outcome::Copied | Outcome::Updated | Outcome::Unchanged => return,
        };
        let version = subject.version_id.as_ref().map(|id| format!(" (version {id})")).unwrap_or_default();
        let name = format!("s3://{}/{}{version}", subject.bucket, subject.key);
        self.print(&name, &Event { action, subject: Some(subject), setting: None, reason, dry_run: self.dry_run });
    }

    pub(super) fn setting(&self, change: &str) {
        self.print_setting("setting", change, None);
    }

    /// Reports an omission that concerns no single version.
    pub(super) fn omit_setting(&self, setting: &str, reason: &str) {
        self.counts.lock().not_imported += 1;
        self.print_setting("not-imported", setting, Some(reason));
    }

    fn print_setting(&self, action: &'static str, setting: &str, reason: Option<&str>) {
        self.print(setting, &Event { action, subject: None, setting: Some(setting), reason, dry_run: self.dry_run });
    }

    fn print(&self, name: &str, event: &Event<'_>) {
        let text = || {
            let reason = event.reason.map(|reason| format!(": {}", plain(reason))).unwrap_or_default();
            format!("{}: {}{reason}", event.action.replace('-', " "), plain(name))
        };
        self.console.clear_bar();
        // The console remembers a failed write, and returns it when the command ends.
        let _ = self.console.item(event, text).and_then(|()| self.console.flush());
    }

    pub(super) fn warn_of_decryption(&self) {
        self.decryption_warning.call_once(|| {
            self.console.clear_bar();
            self.console.warn("the source encrypts objects; their copies are encrypted only if DBFS encrypts at rest");
        });
    }

    pub(super) fn add_progress(&self, bytes: u64) {
        self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn set_total(&self, bytes: u64) {
        self.total_bytes.get_or_init(|| bytes);
    }

    pub(super) fn show_progress(self: &Arc<Self>, clock: &Clock) -> ProgressDisplay {
        let report = Arc::clone(self);
        ProgressDisplay::start(&self.console, clock, move || {
            let received = report.received_bytes.load(Ordering::Relaxed);
            Reading {
                name: count(report.counts().handled(), "version"),
                done: (received > 0).then_some(received),
                total: report.total_bytes.get().map(|total| received.max(*total)),
            }
        })
    }

    /// Prints the summary. Fails if anything was not imported.
    pub(super) fn summarize(&self) -> Result<(), Failure> {
        let counts = self.counts();
        self.console.item(&Summary { summary: true, counts, dry_run: self.dry_run }, || self.describe(counts))?;
        if counts.not_imported == 0 && counts.vanished == 0 {
            return Ok(());
        }
        if counts.not_imported == 0 {
            let message =
                format!("the source replaced or deleted {} during the run", count(counts.vanished, "version"));
            let hint = "repeat the command; stop the source's writers before the last run";
            return Err(Failure::new(Exit::Partial, ErrorCode::Partial, message).hint(hint));
        }
        let verb = if self.dry_run { "cannot" } else { "could not" };
        let message = format!("{} {verb} be imported", count(counts.not_imported, "item"));
        let hint = "the output names each item and the reason; remove the causes, and repeat the command";
        Err(Failure::new(Exit::Partial, ErrorCode::Partial, message).hint(hint))
    }

    fn describe(&self, counts: Counts) -> String {
        let Counts { updated, removed, unchanged, not_imported, unverified, .. } = counts;
        let unverified = if unverified > 0 { format!(", {unverified} unverified") } else { String::new() };
        format!(
            "{} {} ({}) and {}; {updated} updated, {removed} removed, {unchanged} unchanged, {not_imported} not \
             imported{unverified}",
            if self.dry_run { "would copy" } else { "copied" },
            count(counts.versions, "version"),
            ByteCount::new(counts.bytes),
            count(counts.delete_markers, "delete marker"),
        )
    }
}

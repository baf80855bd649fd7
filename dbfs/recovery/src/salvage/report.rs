//! Prints the outcome of each file, the progress and the totals.

use cli::context::Context;
use cli::output::console::Console;
use cli::output::failure::{Exit, Failure};
use cli::output::human;
use cli::output::progress::Reading;
use common::ids::VersionId;
use common::shutdown::Shutdown;
use common::time::WallTime;
use common::units::ByteCount;
use parking_lot::Mutex;
use proto::error::ErrorCode;
use serde::Serialize;
use serde_json::{Value, json};

/// The failure for data that is missing or cannot be verified.
pub(super) fn damaged(reason: impl Into<String>) -> Failure {
    Failure::new(Exit::Integrity, ErrorCode::Damaged, reason)
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Outcome {
    Salvaged,
    /// The target already had the file.
    Present,
    Failed,
}

/// The place in the source where an entry was found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Tree,
    Trash,
    History(VersionId),
}

impl Origin {
    /// Adds this origin to the JSON object of an entry.
    fn annotate(self, mut item: Value) -> Value {
        if let Some(fields) = item.as_object_mut() {
            fields.insert("trash".to_owned(), json!(self == Self::Trash));
            if let Self::History(version) = self {
                fields.insert("version".to_owned(), json!(version));
            }
        }
        item
    }
}

#[derive(Clone, Copy, Default)]
struct Totals {
    files: u64,
    bytes: u64,
    present: u64,
    failed: u64,
}

pub(super) struct Report {
    pub(super) console: Console,
    pub(super) shutdown: Shutdown,
    pub(super) is_dry_run: bool,
    pub(super) began: WallTime,
    totals: Mutex<Totals>,
    stage: Mutex<Reading>,
}

impl Report {
    pub(super) fn new(context: &Context, is_dry_run: bool) -> Self {
        let stage = Mutex::new(Reading { name: "reading the metadata".to_owned(), ..Reading::default() });
        let (console, shutdown) = (context.console.clone(), context.shutdown.clone());
        Self { console, shutdown, is_dry_run, began: context.seams.clock.wall(), totals: Mutex::default(), stage }
    }

    pub(super) fn check_interrupt(&self) -> Result<(), Failure> {
        if self.shutdown.is_triggered() { Err(Failure::interrupted()) } else { Ok(()) }
    }

    pub(super) fn set_stage(&self, stage: String) {
        self.stage.lock().name = stage;
    }

    pub(super) fn begin_copying(&self, total: Option<u64>) {
        *self.stage.lock() = Reading { name: "salvaging".to_owned(), done: Some(0), total };
    }

    pub(super) fn progress(&self) -> Reading {
        let stage = self.stage.lock().clone();
        Reading { done: stage.done.map(|_| self.totals.lock().bytes), ..stage }
    }

    pub(super) fn add_file(&self, path: &str, origin: Origin, size: u64, outcome: Outcome) -> Result<(), Failure> {
        let mut totals = self.totals.lock();
        totals.files += 1;
        totals.bytes += size;
        totals.present += u64::from(outcome == Outcome::Present);
        drop(totals);
        if !self.console.is_json() {
            return Ok(());
        }
        self.console.object(&origin.annotate(json!({"path": path, "outcome": outcome, "size": size})))
    }

    /// Records a loss unless all rows of `list`, such as "the trash", were readable.
    pub(super) fn check_complete(&self, list: &str, is_complete: bool) -> Result<(), Failure> {
        if is_complete { Ok(()) } else { self.record_loss("/", damaged(format!("a part of {list} is unreadable"))) }
    }

    /// Lists `subject` as not salvaged. Returns the failure instead if it would affect all remaining files too.
    pub(super) fn record_loss(&self, subject: &str, failure: Failure) -> Result<(), Failure> {
        self.record_lost_entry(subject, Origin::Tree, failure)
    }

    pub(super) fn record_lost_entry(&self, path: &str, origin: Origin, failure: Failure) -> Result<(), Failure> {
        let is_fatal = match failure.exit {
            Exit::Interrupted | Exit::Unavailable => true,
            Exit::Full => !matches!(failure.code, ErrorCode::Quota | ErrorCode::TooManyEntries),
            Exit::Denied => failure.code != ErrorCode::LocalFile,
            _ => false,
        };
        if is_fatal {
            return Err(failure);
        }
        self.totals.lock().failed += 1;
        let (code, reason) = (failure.code.to_string(), failure.message);
        let item = origin.annotate(json!({"path": path, "outcome": Outcome::Failed, "code": code, "reason": reason}));
        let place = match origin {
            Origin::Tree => String::new(),
            Origin::Trash => " (in the trash)".to_owned(),
            Origin::History(version) => format!(" (version {version})"),
        };
        self.console.item(&item, || format!("not salvaged: {}{place}: {reason}", self.console.name_out(path)))
    }

    pub(super) fn finish(&self) -> Result<(), Failure> {
        let Totals { files, bytes, present, failed } = *self.totals.lock();
        let totals = json!({"files": files, "bytes": bytes, "present": present, "failed": failed});
        self.console.item(&json!({"totals": totals, "dry_run": self.is_dry_run}), || {
            let verb = if self.is_dry_run { "would salvage" } else { "salvaged" };
            let earlier = if present > 0 { format!(" ({present} already in the target)") } else { String::new() };
            format!("{verb} {}, {}{earlier}", human::count(files, "file"), ByteCount::new(bytes))
        })?;
        if failed == 0 {
            return Ok(());
        }
        Err(Failure::of(ErrorCode::Partial, format!("{} could not be salvaged", human::count(failed, "item")))
            .hint("if you have more data directories or disks, run the command again with all of them"))
    }
}

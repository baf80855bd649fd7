//! Turns the differences between two trees into phases of changes.
//!
//! Invariants: the plan deletes nothing if the comparison was incomplete or the source has no files. It deletes each
//! entry by name and never recursively, so an entry that was skipped or created after the scan survives with its
//! parents.

use std::sync::Arc;

use client::Client;
use client::names::Removal;
use proto::error::ErrorCode;
use proto::quota_room::Amount;

use super::compare::Comparison;
use super::difference::{Difference, Reason};
use super::roots::{Direction, Roots};
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::transfer::enclosing::is_below;
use crate::transfer::forecast;
use crate::transfer::glob::Selection;
use crate::transfer::growth::Growth;
use crate::transfer::local_target::RENAMING_PREFIX;
use crate::transfer::name_collisions;
use crate::transfer::parallel::{Job, TransferTotals};
use crate::transfer::spool::{Spool, SpoolStorage};
use crate::transfer::walk::Kind;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Upload,
    Download,
    Mkdir,
    Chmod,
    /// Sets the modification time of a directory.
    Touch,
    /// Changes the case or Unicode form of a local name.
    Rename,
    Delete,
}

/// One change of the destination.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) action: Action,
    /// The kind of the entry that is written or deleted.
    pub(crate) kind: Kind,
    /// The bytes to transfer.
    pub(crate) size: u64,
    pub(crate) difference: Difference,
}

impl Step {
    /// Whether the step may change the time of the directory that contains its entry.
    pub(crate) const fn changes_names(&self) -> bool {
        !matches!(self.action, Action::Chmod | Action::Touch)
    }
}

/// The phases of a sync. Each phase ends before the next one begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// Creates the destination. If that fails, every other step would fail too.
    Root,
    /// Gives local entries the spelling of their remote names, each directory before its content.
    Names,
    /// Deletes the entries that are in the way of an entry of another type.
    BlockingFiles,
    BlockingDirectories,
    Directories,
    Files,
    /// Runs only if no step has failed. A renamed file's old copy is therefore deleted only after the new one exists.
    ExtraFiles,
    ExtraDirectories,
}

impl Phase {
    const ALL: [Self; 8] = [
        Self::Root,
        Self::Names,
        Self::BlockingFiles,
        Self::BlockingDirectories,
        Self::Directories,
        Self::Files,
        Self::ExtraFiles,
        Self::ExtraDirectories,
    ];

    pub(crate) const fn deletes(self) -> bool {
        !matches!(self, Self::Root | Self::Names | Self::Directories | Self::Files)
    }

    /// A directory can be deleted only after its subdirectories, and must be renamed before them.
    pub(crate) const fn is_sequential(self) -> bool {
        matches!(self, Self::Names | Self::BlockingDirectories | Self::ExtraDirectories)
    }

    fn step(self, direction: Direction, difference: Difference) -> Step {
        let (source, destination) = difference.kinds(direction);
        let kind = if self.deletes() { destination } else { source }.unwrap_or_default();
        let (action, size) = match (kind, difference.reason(), direction) {
            _ if self.deletes() => (Action::Delete, None),
            _ if self == Self::Names => (Action::Rename, None),
            (Kind::Directory, Reason::Time, _) => (Action::Touch, None),
            // Changing the mode of a remote file needs a new version, and therefore an upload.
            (Kind::Directory, Reason::Mode, _) | (_, Reason::Mode, Direction::Down) => (Action::Chmod, None),
            (Kind::Directory, ..) => (Action::Mkdir, None),
            (.., Direction::Up) => (Action::Upload, difference.local.as_ref().and_then(|found| found.size)),
            (.., Direction::Down) => (Action::Download, difference.remote.as_ref().map(|stored| stored.size)),
        };
        Step { action, kind, size: size.unwrap_or(0), difference }
    }
}

/// The steps of one phase.
#[derive(Debug)]
pub(crate) struct Steps {
    pub(crate) phase: Phase,
    pub(crate) expected: Arc<TransferTotals>,
    differences: Spool<Difference>,
}

impl Steps {
    pub(crate) fn jobs(&self, roots: &Roots) -> impl Iterator<Item = Result<Job<Step>, Failure>> {
        self.differences.reader().map(move |difference| {
            let step = self.phase.step(roots.direction, difference?);
            Ok(Job { name: roots.ordered_names(step.difference.relative()).1, size: Some(step.size), work: step })
        })
    }
}

/// Warns if `phases` replace or delete remote files that are not kept.
pub(crate) async fn warn_if_not_kept(
    console: &Console,
    client: &Client,
    roots: &Roots,
    phases: &[Steps],
) -> Result<(), Failure> {
    let Some(first) = first_remote_file(phases) else { return Ok(()) };
    let path = roots.remote_path(first.relative())?;
    let mut removal = match phases.iter().find(|steps| steps.phase == Phase::Files) {
        Some(Steps { expected, .. }) => Removal::by_writing(expected.files(), expected.bytes().unwrap_or(u64::MAX)),
        None => Removal::default(),
    };
    removal.several = true;
    let changed = if phases.iter().any(|steps| steps.phase.deletes()) { "replaced and deleted" } else { "replaced" };
    forecast::warn_about_bucket(console, &path, changed, forecast::fetch(client, &path, removal).await?);
    Ok(())
}

/// Checks for a dry run that the quotas have room for the uploads of `phases`. The extra files are deleted only after
/// them, so they give no room.
pub(crate) async fn check_room(client: &Client, roots: &Roots, phases: &[Steps]) -> Result<(), Failure> {
    let mut growth = Growth::of_writes(client, &roots.remote_path("")?).await?;
    for steps in phases.iter().filter(|steps| matches!(steps.phase, Phase::BlockingFiles | Phase::Files)) {
        for difference in steps.differences.reader() {
            let Step { action, size, difference, .. } = steps.phase.step(roots.direction, difference?);
            if difference.failure().is_some() || !matches!(action, Action::Upload | Action::Delete) {
                continue;
            }
            // The plan has reported a name that is no valid path.
            let Ok(path) = roots.remote_path(difference.relative()) else { continue };
            if action == Action::Upload {
                growth.add(&path, Amount::file(size));
            }
            if let Some(stored) = difference.remote.filter(|stored| stored.kind() != Kind::Directory) {
                growth.free(&path, Amount::file(stored.size));
            }
        }
    }
    growth.check(client).await
}

fn first_remote_file(phases: &[Steps]) -> Option<Difference> {
    let is_remote_file = |it: &Difference| it.remote.as_ref().is_some_and(|stored| stored.kind() != Kind::Directory);
    let mut changes = phases.iter().flat_map(|steps| steps.differences.reader()).flatten();
    changes.find(|it| is_remote_file(it) && it.failure().is_none())
}

/// Returns the phases that have steps, in order. With `delete`, entries that the source lacks are deleted.
pub(crate) fn build_phases(
    console: &Console,
    roots: &Roots,
    comparison: &Comparison,
    delete: bool,
    place: &SpoolStorage,
) -> Result<Vec<Steps>, Failure> {
    let phases = Phase::ALL.map(|phase| Steps { phase, expected: Arc::default(), differences: Spool::new(place) });
    let deletes = delete && !comparison.has_failures;
    let selection = &comparison.selection;
    let mut planner =
        Planner { console, roots, selection, deletes, phases: phases.into(), open: Vec::new(), refused: None };
    for difference in comparison.differences.reader() {
        planner.add(difference?)?;
    }
    planner.close_directories("")?;
    let mut phases = planner.phases;
    phases.retain(|steps| steps.differences.count() > 0);
    phases.iter().for_each(|steps| steps.expected.mark_complete());
    if comparison.source_files.count() == 0 && phases.iter().any(|steps| steps.phase.deletes()) {
        let (source, destination) = roots.ordered_names("");
        let message = format!("refusing to delete the content of {destination}: {source} has no selected files");
        return Err(Failure::of(ErrorCode::EmptySource, message).at(&source));
    }
    if roots.direction == Direction::Down && phases.iter().any(|steps| steps.phase == Phase::Files) {
        name_collisions::check_lengths(&roots.local, comparison.source_files.reader())?;
        if comparison.source_files.count() > 1 {
            name_collisions::check(&roots.named, &roots.local, place, comparison.source_files.reader())?;
        }
    }
    Ok(phases)
}

/// A directory to delete, whose content is still being planned.
struct OpenDirectory {
    difference: Difference,
    is_protected: bool,
}

struct Planner<'a> {
    console: &'a Console,
    roots: &'a Roots,
    selection: &'a Selection,
    deletes: bool,
    phases: Vec<Steps>,
    /// The outermost directory comes first.
    open: Vec<OpenDirectory>,
    /// The last entry that has a type conflict or is kept. Its content is not planned.
    refused: Option<String>,
}

impl Planner<'_> {
    fn add(&mut self, difference: Difference) -> Result<(), Failure> {
        self.close_directories(difference.relative())?;
        if self.refused.as_ref().is_some_and(|refused| is_below(difference.relative(), refused)) {
            return Ok(());
        }
        let (source, destination) = difference.kinds(self.roots.direction);
        if difference.old_name.is_some() && !matches!(difference.reason(), Reason::Type | Reason::Failed) {
            self.push(Phase::Names, difference.clone().with_reason(Reason::Name))?;
        }
        match difference.reason() {
            Reason::Name => Ok(()),
            Reason::Extra if self.deletes && self.keep(&difference) => Ok(()),
            Reason::Protected => {
                self.open.iter_mut().for_each(|open| open.is_protected = true);
                Ok(())
            }
            Reason::Type if source == Some(Kind::Skipped) => self.refuse(
                difference,
                "its source is a symbolic link or a special file",
                "delete or exclude it, or include links with --preserve",
            ),
            Reason::Type if destination == Some(Kind::Skipped) => {
                self.refuse(difference, "it is excluded, a symbolic link or a special file", "move or delete it")
            }
            Reason::Type if ![source, destination].contains(&Some(Kind::Directory)) => self.write(difference),
            Reason::Type if !self.deletes => self.refuse(
                difference,
                "only one side has a directory there",
                "--delete replaces it if all other entries can be compared",
            ),
            Reason::Extra if !self.deletes => Ok(()),
            Reason::Type | Reason::Extra if destination == Some(Kind::Directory) => {
                self.open.push(OpenDirectory { difference, is_protected: false });
                Ok(())
            }
            Reason::Type | Reason::Extra => self.delete(difference, Phase::BlockingFiles, Phase::ExtraFiles),
            Reason::Missing | Reason::Size | Reason::Time | Reason::Content | Reason::Mode => self.write(difference),
            Reason::Lost | Reason::Failed => self.write(difference),
        }
    }

    /// Keeps an extra entry, with a warning, if the user may not expect its deletion. Returns whether it is kept.
    fn keep(&mut self, difference: &Difference) -> bool {
        let (relative, roots) = (difference.relative(), self.roots);
        let is_down = roots.direction == Direction::Down;
        let is_directory = difference.kinds(roots.direction).1 == Some(Kind::Directory);
        let folds_names = || is_down && name_collisions::has_other_spelling(&roots.local, relative);
        let why = if self.selection.protects(relative, is_directory, folds_names) {
            "an exclude pattern may be meant for it"
        } else if is_down && relative.split('/').any(|name| name.starts_with(RENAMING_PREFIX)) {
            "an earlier sync was killed while renaming it"
        } else {
            return false;
        };
        self.console.warn(&format!("{} is kept: {why}", self.console.name(&roots.ordered_names(relative).1)));
        self.open.iter_mut().for_each(|open| open.is_protected = true);
        self.refused = Some(relative.to_owned());
        true
    }

    /// Plans the deletion of the open directories that do not contain the path `next`.
    fn close_directories(&mut self, next: &str) -> Result<(), Failure> {
        while let Some(open) = self.open.pop_if(|open| !is_below(next, open.difference.relative())) {
            if !open.is_protected {
                self.delete(open.difference, Phase::BlockingDirectories, Phase::ExtraDirectories)?;
            } else if open.difference.reason() == Reason::Type {
                self.refuse(open.difference, "it contains excluded or skipped entries", "move or delete them")?;
            }
        }
        Ok(())
    }

    fn delete(&self, difference: Difference, blocking: Phase, extra: Phase) -> Result<(), Failure> {
        if difference.reason() == Reason::Type {
            self.push(blocking, difference.clone())?;
            return self.write(difference);
        }
        let is_blocking = self.open.first().is_some_and(|open| open.difference.reason() == Reason::Type);
        self.push(if is_blocking { blocking } else { extra }, difference)
    }

    fn write(&self, difference: Difference) -> Result<(), Failure> {
        let phase = match difference.kinds(self.roots.direction) {
            (Some(Kind::Directory), None) if difference.relative().is_empty() => Phase::Root,
            (Some(Kind::Directory), _) => Phase::Directories,
            _ => Phase::Files,
        };
        self.push(phase, difference)
    }

    fn refuse(&mut self, difference: Difference, why: &str, hint: &str) -> Result<(), Failure> {
        self.refused = Some(difference.relative().to_owned());
        let message = format!("{} cannot be replaced: {why}", self.roots.ordered_names(difference.relative()).1);
        self.write(difference.with_failure(Failure::of(ErrorCode::Exists, message).hint(hint)))
    }

    fn push(&self, phase: Phase, difference: Difference) -> Result<(), Failure> {
        let steps = self.phases.iter().find(|steps| steps.phase == phase).expect("the planner has every phase");
        steps.differences.push(&difference)?;
        steps.expected.add(Some(phase.step(self.roots.direction, difference).size));
        Ok(())
    }
}

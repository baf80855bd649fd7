//! Turns a directory's inode number and a name into a path, and checks the caller's rights there.
//!
//! Invariant (P9): a number reveals nothing. If the caller has no right at or below a directory, the refusal is the
//! same as for a number that no directory has, and contains no path.

use common::error::Kind;
use common::ids::DirectoryId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::mounts::v1::Place;
use proto::objects::is_name;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::node::NameIn;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::rules::{self, Permit};
use crate::model::error::{ApplyError, split_refusal};
use crate::model::fields::parse_path;
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};
use crate::model::snapshots::snapshot::{self, View};

/// The current path of a directory; `None` if it is deleted or in the trash.
pub(super) fn path_of(tables: &Connection, id: DirectoryId) -> rusqlite::Result<Option<RemotePath>> {
    Ok(View::LIVE.path_of(tables, id)?.and_then(|path| if path.is_empty() { "/" } else { &path }.parse().ok()))
}

/// The snapshot that has `slot` in the bucket of a directory, and the directory's path there.
fn find_in_snapshot(tables: &Connection, id: DirectoryId, slot: u32) -> rusqlite::Result<Option<(View, RemotePath)>> {
    let Some(snapshot) = snapshot::by_slot(tables, id, slot)? else { return Ok(None) };
    let Some(path) = View::of(&snapshot).path_of(tables, id)? else { return Ok(None) };
    let (bucket, below) = path.split_at(path.match_indices('/').nth(1).map_or(path.len(), |(at, _)| at));
    Ok(format!("{bucket}@{}{below}", snapshot.name).parse().ok().map(|path| (View::of(&snapshot), path)))
}

/// A path at which the caller has the rights for a change.
pub(in crate::model) struct Permitted {
    pub(in crate::model) path: RemotePath,
    pub(in crate::model) permit: Permit,
    /// The entry at the path, if it is already known.
    pub(in crate::model) found: Option<PathLookup>,
}

/// A directory that a request names by its number.
pub(crate) struct Directory {
    pub(crate) id: DirectoryId,
    pub(crate) view: View,
    pub(crate) path: RemotePath,
}

impl Directory {
    /// Errors: the directory does not exist, or is hidden from `caller`.
    pub(crate) fn find(tables: &Connection, caller: Caller, number: u64) -> Result<Self, ApplyError> {
        let directory = Self::find_unchecked(tables, number)?;
        directory.check_visible(tables, caller, number)?;
        Ok(directory)
    }

    fn find_unchecked(tables: &Connection, number: u64) -> Result<Self, ApplyError> {
        let missing = || no_directory(number);
        let (slot, number) = inode::split(number);
        let id = inode::directory_id(tables, number)?.ok_or_else(missing)?;
        let found = match slot {
            0 => path_of(tables, id)?.map(|path| (View::LIVE, path)),
            slot => find_in_snapshot(tables, id, slot)?,
        };
        let (view, path) = found.ok_or_else(missing)?;
        Ok(Self { id, view, path })
    }

    fn check_visible(&self, tables: &Connection, caller: Caller, number: u64) -> Result<(), ApplyError> {
        if self.path.is_root() || rules::has_any_below(tables, caller, &self.path, Rights::ALL)? {
            return Ok(());
        }
        Err(no_directory(number).mark_denied(self.path.as_str()).into())
    }

    /// The entry `name`, or the directory itself if the name is empty. Finds no snapshot in `/`.
    pub(crate) fn lookup(&self, tables: &Connection, name: &str) -> rusqlite::Result<PathLookup> {
        if name.is_empty() {
            return Ok(PathLookup::Directory(self.id));
        }
        tree::lookup_in(tables, self.view, NameIn { directory: self.id, name })
    }

    /// The path of `name`, or of the directory itself if the name is empty.
    pub(crate) fn join(&self, name: &str) -> Result<RemotePath, Refusal> {
        if name.is_empty() {
            return Ok(self.path.clone());
        }
        check_name(name)?;
        parse_path(self.path.join(name).map_err(|error| Refusal::invalid(ErrorCode::Path, error))?.as_str())
    }

    /// Checks a change of the entry `name`, which may be empty.
    pub(in crate::model) fn authorize(
        &self,
        tables: &Connection,
        caller: Caller,
        name: &str,
        needs: Rights,
    ) -> Result<Permitted, ApplyError> {
        if self.path.is_root() {
            let refusal = Refusal::invalid(ErrorCode::Bucket, "/ holds only buckets, which a mount cannot change");
            return Err(refusal.hint("use `dbfs bucket`").into());
        }
        let path = self.join(name)?;
        if !self.view.is_live() {
            return Err(Refusal::read_only(&path).into());
        }
        match rules::authorize(tables, caller, &path, needs) {
            Err(ApplyError::Refused(_)) => {
                let missing = needs.without(rules::rights(tables, caller, &path)?);
                Err(Refusal::needs_rights(path.as_str(), missing).into())
            }
            permit => Ok(Permitted { path, permit: permit?, found: Some(self.lookup(tables, name)?) }),
        }
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), Refusal> {
    let message = "a name has 1 to 255 bytes without slashes or control characters, and is neither '.' nor '..'";
    if is_name(name) { Ok(()) } else { Err(Refusal::invalid(ErrorCode::Path, message)) }
}

pub(crate) fn require(place: Option<&Place>) -> Result<&Place, Refusal> {
    place.ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the request has no place"))
}

/// Checks a change of the name at `place`.
pub(in crate::model) fn authorize(
    tables: &Connection,
    caller: Caller,
    place: Option<&Place>,
    needs: Rights,
) -> Result<Permitted, ApplyError> {
    let place = require(place)?;
    check_name(&place.name)?;
    let directory = Directory::find_unchecked(tables, place.directory)?;
    let permitted = split_refusal(directory.authorize(tables, caller, &place.name, needs))?;
    // A right at the name is a right below the directory.
    if permitted.is_err() || needs.is_empty() {
        directory.check_visible(tables, caller, place.directory)?;
    }
    Ok(permitted?)
}

fn no_directory(number: u64) -> Refusal {
    Refusal::new(Kind::NotFound, ErrorCode::NotFound, format!("there is no directory {number}"))
}

pub(crate) fn absent(path: &RemotePath) -> Refusal {
    Refusal::new(Kind::NotFound, ErrorCode::Absent, format!("there is nothing at {path}"))
}

//! The first step of a write: checks the caller's rights, and loads the bucket.

use std::cell::OnceCell;
use std::ops::Deref;

use common::path::RemotePath;
use proto::mounts::v1::Place;
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::by_key;
use crate::model::access::rules::{self, Permit};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields;
use crate::model::mounts::follow;
use crate::model::mounts::lease::Leases;
use crate::model::mounts::place::{self, Directory, Permitted};
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::versions::version::{self, Version};
use crate::model::write::editor::Editor;
use crate::model::write::writer::{Timing, Writer};

/// The caller of a command that writes.
#[derive(Clone, Copy)]
pub(crate) struct Author<'a> {
    pub(crate) at: ApplyContext<'a>,
    pub(crate) caller: Caller,
    pub(crate) timing: Timing,
}

/// How a request names an entry. Each interface has its own refusals for a missing right (P9).
#[derive(Clone, Copy)]
pub(crate) enum Address<'a> {
    Path(&'a RemotePath),
    /// The path of an S3 bucket or key.
    S3(&'a RemotePath),
    /// A mount's name in a directory that is given by its inode number.
    Place(Option<&'a Place>),
    /// Like `Place`, for the file with the inode `number`. A request with `in_place` finds that file under its current
    /// name, and uses `place` if it has none.
    File {
        place: Option<&'a Place>,
        number: u64,
    },
    /// Like `Place`, with a directory that is already found. An empty name means the directory itself.
    Entry {
        directory: &'a Directory,
        name: &'a str,
    },
}

impl<'a> Author<'a> {
    /// Errors: the login of `claimed` has ended.
    pub(crate) fn load(at: ApplyContext<'a>, claimed: Option<log::Caller>, timing: Timing) -> Result<Self, ApplyError> {
        Ok(Self { at, caller: fields::caller(at, claimed)?, timing })
    }

    /// Checks that the caller has all of the rights `needs` at `address`.
    pub(crate) fn authorize(self, address: Address<'_>, needs: Rights) -> Result<Authorized<'a>, ApplyError> {
        let Self { at, caller, timing } = self;
        let by_path = |path: &RemotePath, permit| Permitted { path: path.clone(), permit, found: None };
        let Permitted { path, permit, found } = match address {
            Address::Path(path) => by_path(path, rules::authorize(at.tables, caller, path, needs)?),
            Address::S3(path) => by_path(path, by_key::authorize(at.tables, caller, path, needs)?),
            Address::File { place, number } if at.mount.in_place => {
                let moved_to = follow::find_moved(at.tables, caller, place::require(place)?, number)?;
                let found = self.authorize(Address::Place(moved_to.as_ref().or(place)), needs)?;
                return Ok(found.for_file(number, moved_to));
            }
            Address::Place(place) | Address::File { place, .. } => place::authorize(at.tables, caller, place, needs)?,
            Address::Entry { directory, name } => directory.authorize(at.tables, caller, name, needs)?,
        };
        at.demand_lookup(&permit.bucket, &path)?;
        let mut writer = Writer::exempt_from_rights(at, permit.bucket.clone(), caller.id, timing)?;
        writer.rights_of = Some(caller);
        writer.written_path.clone_from(&path);
        let found = found.map(OnceCell::from).unwrap_or_default();
        let file = OnceCell::new();
        Ok(Authorized { writer, caller, path, needs, permit, number: None, moved_to: None, found, file })
    }
}

/// A path at which the caller has the rights that a write needs.
pub(crate) struct Authorized<'a> {
    writer: Writer<'a>,
    pub(crate) caller: Caller,
    pub(crate) path: RemotePath,
    /// The rights that were checked.
    pub(crate) needs: Rights,
    pub(crate) permit: Permit,
    /// If the file at the path has this number, the write applies to all of its names.
    pub(super) number: Option<u64>,
    /// Set if the file was found under another name than the request's.
    pub(crate) moved_to: Option<Place>,
    found: OnceCell<PathLookup>,
    file: OnceCell<Box<Version>>,
}

impl<'a> Deref for Authorized<'a> {
    type Target = Writer<'a>;

    fn deref(&self) -> &Writer<'a> {
        &self.writer
    }
}

impl<'a> Authorized<'a> {
    /// Addresses the file `number` with all its names. `moved_to` is the result of [`follow::find_moved`].
    pub(crate) fn for_file(self, number: u64, moved_to: Option<Place>) -> Self {
        Self { number: Some(number), moved_to, ..self }
    }

    /// Checks the rights `needs` at another path of the same bucket.
    pub(super) fn authorize_other(&self, path: RemotePath, needs: Rights) -> Result<Self, ApplyError> {
        let caller = self.caller;
        let permit = rules::authorize(self.at.tables, caller, &path, needs)?;
        let writer = self.writer.clone();
        Ok(Self {
            writer,
            caller,
            path,
            needs,
            permit,
            number: None,
            moved_to: None,
            found: OnceCell::new(),
            file: OnceCell::new(),
        })
    }

    /// Admits a change of the entry at the path, without exemptions.
    pub(crate) fn admit_entry(&self) -> Result<Editor<'a>, ApplyError> {
        self.admit(Leases::Entry(self.path.as_str()), &[])
    }

    /// Admits a change that deletes or replaces the whole tree at the path, without exemptions.
    pub(crate) fn admit_tree(&self) -> Result<Editor<'a>, ApplyError> {
        self.admit(Leases::Tree(self.path.as_str()), &[])
    }

    /// The entry at the path before the write. The directory chain is read only once.
    pub(crate) fn lookup(&self) -> rusqlite::Result<PathLookup> {
        if let Some(found) = self.found.get() {
            return Ok(found.clone());
        }
        let found = tree::lookup(self.at.tables, &self.bucket, &self.path)?;
        Ok(self.found.get_or_init(|| found).clone())
    }

    /// The version at the path before the write. Its row is read only once.
    pub(crate) fn file(&self) -> rusqlite::Result<Option<&Version>> {
        if self.file.get().is_none()
            && let PathLookup::File { version, .. } = self.lookup()?
        {
            let row = version::referenced(self.at.tables, version)?;
            self.file.get_or_init(|| Box::new(row));
        }
        Ok(self.file.get().map(Box::as_ref))
    }

    /// Returns `None` if the path is a directory, or lies below a file.
    pub(crate) fn slot(&self) -> rusqlite::Result<Option<Slot>> {
        Slot::of_path(self.at.tables, &self.path, self.lookup()?)
    }

    /// Refuses a caller who may not see the entry. Call this if the outcome of a write reveals a version (P9).
    pub(crate) fn require_visible(&self) -> Result<(), Refusal> {
        if self.permit.sees_entry { Ok(()) } else { Err(Refusal::needs_rights(self.path.as_str(), Rights::READ)) }
    }

    /// Whether the caller also has `rights` at the path.
    pub(crate) fn has_rights(&self, rights: Rights) -> bool {
        self.permit.rights.contains(rights)
    }
}

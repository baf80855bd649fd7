//! The place of a file in the tree, found by path or by S3 key.
//!
//! Invariants: a name in a directory is either a file or a directory, never both, and every file has a valid path. If
//! an S3 key maps to an invalid or taken name, the file is therefore stored under an alias. The table `aliases` maps
//! the alias to the key.
//!
//! An empty object whose key ends in a slash is a *directory marker*. It is stored like any other object, so that S3
//! sees its attributes and versions. Listings by path show only the directory.
//!
//! Paths, grants and existing clients rely on these invariants. S3 listings merge files, directories and aliases in
//! byte order.
//!
//! Rejected alternatives: separate flat buckets would hide S3 objects from the other interfaces. Allowing any name in
//! the tree would let a download write outside its target directory.

use common::ids::{DirectoryId, VersionId};
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::objects::{alias, is_name, split_key};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::node::NameIn;
use crate::core::publication::Target;
use crate::model::access::share_target;
use crate::model::buckets::bucket::Bucket;
use crate::model::names::file_name::{self, FileName};
use crate::model::names::tree::{self, PathLookup};
use crate::model::snapshots::snapshot::View;
use crate::model::upgrade::old_levels;

#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub(crate) key: String,
    /// The version that is stored here.
    pub(crate) current: Option<VersionId>,
    /// The file's deepest existing ancestor directory.
    pub(crate) above: DirectoryId,
    /// The directories to create below `above`.
    pub(crate) parents: Vec<String>,
    pub(crate) name: String,
    /// The path of the file's directory.
    pub(crate) directory_path: String,
    /// The S3 key relative to the file's directory. Set only if `name` is an alias.
    rest: Option<String>,
    /// The alias of the current version, if that still has one although `name` is free.
    old_alias: Option<String>,
    /// A file that has the name of the first missing parent. It gets an alias when the parents are created.
    blocker: Option<VersionId>,
}

impl Slot {
    /// Returns `None` if `path` is a directory, or lies below a file. Works at every feature level.
    pub(crate) fn of_path(tables: &Connection, path: &RemotePath, found: PathLookup) -> rusqlite::Result<Option<Self>> {
        Self::of_path_in(tables, View::LIVE, path, found)
    }

    pub(crate) fn of_path_in(
        tables: &Connection,
        view: View,
        path: &RemotePath,
        found: PathLookup,
    ) -> rusqlite::Result<Option<Self>> {
        let (above, parents, mut current) = match found {
            PathLookup::File { directory, version } => (directory, Vec::new(), Some(version)),
            PathLookup::Nothing { above, mut missing } => {
                missing.pop();
                (above, missing, None)
            }
            PathLookup::Directory(_) | PathLookup::BelowFile(_) => return Ok(None),
        };
        let (directory_path, name) = path.as_str().rsplit_once('/').unwrap_or_default();
        let (level, mut rest, mut old_alias) = (level_of_tables(tables)?, None, None);
        if current.is_some() && level >= old_levels::OBJECTS {
            rest = view.key_of_alias(tables, above, name)?;
        } else if parents.is_empty() && level >= old_levels::STABLE_KEYS {
            (old_alias, current) = view.find_alias(tables, above, name)?.unzip();
        }
        let mut key: Vec<&str> = directory_path.split('/').skip(2).collect();
        key.push(rest.as_deref().unwrap_or(name));
        let (key, name, directory_path) = (key.join("/"), name.to_owned(), directory_path.to_owned());
        Ok(Some(Self { key, current, above, parents, name, directory_path, rest, old_alias, blocker: None }))
    }

    pub(crate) fn of_key(tables: &Connection, bucket: &Bucket, key: &str) -> rusqlite::Result<Self> {
        let (directories, rest) = split_key(key);
        let (view, mut above, mut missing) = (bucket.view, bucket.directory, directories.as_slice());
        while let Some((name, below)) = missing.split_first()
            && let Some(child) = view.child(tables, above, name)?
        {
            (above, missing) = (child, below);
        }
        let (name, current, blocker) = match missing.first() {
            Some(first) if is_name(rest) => (rest.to_owned(), None, tree::file(tables, above, first)?),
            Some(first) => (alias(rest, 0), None, tree::file(tables, above, first)?),
            None => match find_in(tables, view, above, rest)? {
                Some((name, version)) => (name, Some(version), None),
                None => (free_name(tables, above, rest)?, None, None),
            },
        };
        Ok(Self {
            key: key.to_owned(),
            current,
            above,
            parents: missing.iter().map(|name| (*name).to_owned()).collect(),
            directory_path: directories.iter().fold(format!("/{}", bucket.name), |path, name| path + "/" + name),
            rest: (name != rest).then(|| rest.to_owned()),
            name,
            old_alias: None,
            blocker,
        })
    }

    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.directory_path, self.name)
    }

    /// Differs from [`Slot::path`] if the current version still has an alias.
    pub(crate) fn current_path(&self) -> String {
        format!("{}/{}", self.directory_path, self.current_place().name)
    }

    /// The S3 key relative to the file's directory, if the file's name is an alias.
    pub(crate) fn rest(&self) -> Option<&str> {
        self.rest.as_deref()
    }

    /// Whether a new version here changes no name in its directory.
    pub(crate) const fn keeps_name(&self) -> bool {
        self.current.is_some() && self.old_alias.is_none()
    }

    /// The row of the current version, if its file has been renamed or linked.
    pub(crate) fn file_name(&self, tables: &Connection) -> rusqlite::Result<Option<FileName>> {
        self.current.map_or(Ok(None), |_| file_name::at(tables, self.current_place()))
    }

    pub(in crate::model) fn current_place(&self) -> NameIn<'_> {
        NameIn { directory: self.above, name: self.old_alias.as_ref().unwrap_or(&self.name) }
    }

    pub(crate) fn target(&self) -> Target {
        self.current.map_or(Target::Nothing, Target::File)
    }

    /// The path of the file that [`Slot::make_parents`] would rename to an alias.
    pub(crate) fn blocker_path(&self) -> Option<&str> {
        self.blocker?;
        self.directory_path.rsplitn(self.parents.len(), '/').last()
    }

    /// Creates the missing directories, and returns the file's directory.
    pub(in crate::model) fn make_parents(
        &self,
        tables: &Connection,
        bucket: &Bucket,
        wall_millis: u64,
    ) -> rusqlite::Result<DirectoryId> {
        if let Some(name) = self.blocker.and(self.parents.first()) {
            free_for_directory(tables, self.above, name)?;
        }
        tree::create_directories(tables, bucket.id, self.above, &self.parents, wall_millis)
    }

    /// Creates the file in `directory`, which [`Slot::make_parents`] has returned. The name must be unused.
    pub(in crate::model) fn link(
        &self,
        tables: &Connection,
        directory: DirectoryId,
        id: VersionId,
    ) -> rusqlite::Result<()> {
        link(tables, directory, &self.name, self.rest.as_ref().unwrap_or(&self.name), id)
    }

    /// Like [`Slot::link`], for the version at `source`, which loses that name.
    pub(in crate::model) fn take_from(
        &self,
        tables: &Connection,
        source: &Self,
        directory: DirectoryId,
        id: VersionId,
    ) -> rusqlite::Result<()> {
        let place = NameIn { directory, name: &self.name };
        let rest = self.rest.as_ref().unwrap_or(&self.name);
        insert_with_key(tables, place, rest, || tree::move_file(tables, source.current_place(), place, id))
    }

    /// Removes the current version from its directory.
    pub(in crate::model) fn unlink(&self, tables: &Connection) -> rusqlite::Result<()> {
        tree::unlink(tables, self.above, self.current_place().name)
    }
}

/// If `directory` has a file called `name`, gives that file an alias.
pub(in crate::model) fn free_for_directory(
    tables: &Connection,
    directory: DirectoryId,
    name: &str,
) -> rusqlite::Result<()> {
    let version = tree::file(tables, directory, name)?;
    version.map_or(Ok(()), |version| move_file(tables, NameIn { directory, name }, directory, version))
}

/// Moves a file to the directory `into`, and keeps the remainder of its key. The file gets an alias if it needs one.
pub(in crate::model) fn move_file(
    tables: &Connection,
    NameIn { directory, name }: NameIn<'_>,
    into: DirectoryId,
    id: VersionId,
) -> rusqlite::Result<()> {
    let rest = key_of_alias(tables, directory, name)?.unwrap_or_else(|| name.to_owned());
    let new_name = free_name(tables, into, &rest)?;
    if into == directory {
        share_target::follow_alias(tables, NameIn { directory, name }, &new_name)?;
    }
    let known = file_name::at(tables, NameIn { directory, name })?;
    tree::unlink(tables, directory, name)?;
    link(tables, into, &new_name, &rest, id)?;
    known.map_or(Ok(()), |known| known.insert_at(tables, NameIn { directory: into, name: &new_name }))
}

/// The name of the marker of `directory`, if it has one and the feature level hides markers.
pub(crate) fn marker_name(tables: &Connection, directory: DirectoryId) -> rusqlite::Result<Option<String>> {
    View::LIVE.marker_name(tables, directory)
}

/// Gives a file its real name back, after the directory `name` was removed from `parent`.
pub(in crate::model) fn restore_name(tables: &Connection, parent: DirectoryId, name: &str) -> rusqlite::Result<()> {
    if let Some((alias, version)) = find(tables, parent, name)? {
        let known = file_name::at(tables, NameIn { directory: parent, name: &alias })?;
        share_target::follow_alias(tables, NameIn { directory: parent, name: &alias }, name)?;
        tree::unlink(tables, parent, &alias)?;
        tree::link(tables, parent, name, version)?;
        known.map(|known| known.insert_at(tables, NameIn { directory: parent, name })).transpose()?;
    }
    Ok(())
}

fn link(tables: &Connection, directory: DirectoryId, name: &str, rest: &str, id: VersionId) -> rusqlite::Result<()> {
    insert_with_key(tables, NameIn { directory, name }, rest, || tree::link(tables, directory, name, id))
}

/// Runs `insert`, which creates the file `place`, and gives that file the key `rest`.
fn insert_with_key(
    tables: &Connection,
    NameIn { directory, name }: NameIn<'_>,
    rest: &str,
    insert: impl FnOnce() -> rusqlite::Result<()>,
) -> rusqlite::Result<()> {
    if name == rest {
        return insert();
    }
    // Another file may have this alias as its key, which the trigger `alias_superseded` removes.
    let other = View::LIVE.find_alias(tables, directory, name)?;
    insert()?;
    let statement = "INSERT INTO aliases (directory_id, rest, name) VALUES (?1, ?2, ?3)";
    if let Some((other_name, _)) = other
        && level_of_tables(tables)? >= old_levels::SAFEGUARDS
        && tree::file(tables, directory, &other_name)?.is_some()
    {
        row::execute(tables, statement, (sql(directory), name, other_name))?;
    }
    row::execute(tables, statement, (sql(directory), rest, name))
}

/// The name and the version of the file whose key within `directory` is `rest`.
pub(crate) fn find(
    tables: &Connection,
    directory: DirectoryId,
    rest: &str,
) -> rusqlite::Result<Option<(String, VersionId)>> {
    find_in(tables, View::LIVE, directory, rest)
}

fn find_in(
    tables: &Connection,
    view: View,
    directory: DirectoryId,
    rest: &str,
) -> rusqlite::Result<Option<(String, VersionId)>> {
    if let Some(version) = view.file(tables, directory, rest)?
        && view.key_of_alias(tables, directory, rest)?.is_none()
    {
        return Ok(Some((rest.to_owned(), version)));
    }
    view.find_alias(tables, directory, rest)
}

pub(crate) fn key_of_alias(
    tables: &Connection,
    directory: DirectoryId,
    name: &str,
) -> rusqlite::Result<Option<String>> {
    View::LIVE.key_of_alias(tables, directory, name)
}

/// Returns `rest` if that is a valid and unused name in `directory`, and otherwise an unused alias.
fn free_name(tables: &Connection, directory: DirectoryId, rest: &str) -> rusqlite::Result<String> {
    let (mut name, mut attempt) = (rest.to_owned(), 0);
    // A generated alias must also differ from the real key of every aliased file.
    while !is_name(&name)
        || tree::file(tables, directory, &name)?.is_some()
        || tree::child(tables, directory, &name)?.is_some()
        || (name != rest && find(tables, directory, &name)?.is_some())
    {
        (name, attempt) = (alias(rest, attempt), attempt + 1);
    }
    Ok(name)
}

//! The two paths of a sync.

use std::fs::Metadata;
use std::io;
use std::path::{Path, PathBuf};

use common::path::RemotePath;
use proto::error::ErrorCode;

use crate::output::failure::Failure;
use crate::transfer::destination::{self, DestinationKind};
use crate::transfer::remote::Remote;
use crate::transfer::walk::{RENAME_HINT, base_name};
use crate::transfer::{local_target, rights, symlink};
use client::Client;
use client::access::Rights;
use client::names::Entry;
use client::pinned::PinnedPath;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Direction {
    Up,
    Down,
}

impl Direction {
    /// Reorders a (local, remote) pair into (source, destination), or the reverse.
    pub(crate) const fn order<T>(self, first: T, second: T) -> (T, T) {
        match self {
            Self::Up => (first, second),
            Self::Down => (second, first),
        }
    }
}

/// The checked paths of a sync: the source exists, and the destination is missing or has the source's type.
#[derive(Clone, Debug)]
pub(crate) struct Roots {
    pub(crate) direction: Direction,
    /// The local path on the command line: `local` or its parent. No link below it is followed.
    pub(crate) named: PathBuf,
    pub(crate) local: PathBuf,
    pub(crate) remote: RemotePath,
    pub(super) local_entry: Option<Metadata>,
    pub(crate) remote_entry: Option<Entry>,
}

impl Roots {
    pub(crate) async fn find(
        client: &Client,
        direction: Direction,
        local: &str,
        remote: &Remote,
    ) -> Result<Self, Failure> {
        if matches!(local, "" | "-") {
            return Err(Failure::usage("the local path must name a file or directory, and cannot be empty or -"));
        }
        if remote.path.is_root() {
            return Err(Failure::usage("the remote path must be a bucket or lie inside one").at("/"));
        }
        let roots = match direction {
            Direction::Up => Self::find_up(client, Path::new(local), remote).await?,
            Direction::Down => Self::find_down(client, local, remote).await?,
        };
        if roots.local_entry.as_ref().is_some_and(|found| !found.is_file() && !found.is_dir()) {
            return Err(Failure::usage(format!("{} is neither a file nor a directory", roots.local.display())));
        }
        Ok(roots)
    }

    async fn find_up(client: &Client, local: &Path, to: &Remote) -> Result<Self, Failure> {
        let found = local.metadata().map_err(|error| Failure::local("cannot read", local, &error))?;
        let remote = if to.directory { to.path.join(&base_name(local)?)? } else { to.path.clone() };
        destination::check_remote(client, &remote, !found.is_dir()).await?;
        let remote_entry = destination::find(client, &remote).await?;
        if remote_entry.is_none() && rights::has_right_without_stat(client, &remote, Rights::WRITE).await? {
            let message = format!("comparing files with {remote} needs the right list");
            return Err(Failure::of(ErrorCode::Denied, message).at(remote.as_str()));
        }
        Ok(Self {
            direction: Direction::Up,
            named: local.to_owned(),
            local: local.to_owned(),
            remote,
            local_entry: Some(found),
            remote_entry,
        })
    }

    async fn find_down(client: &Client, to: &str, from: &Remote) -> Result<Self, Failure> {
        let remote = from.path.clone();
        let entry = client.stat(&remote).await.map_err(|error| Failure::from(error).at(remote.as_str()))?;
        if symlink::is_link(&entry) {
            return Err(symlink::link_source_error(&remote));
        }
        if from.directory && entry.is_file() {
            return Err(destination::not_a_directory(remote.as_str()));
        }
        let mut local = PathBuf::from(to);
        if destination::classify(to, false)? == DestinationKind::Into {
            local.extend(remote.name());
            if local.is_symlink() {
                return Err(local_target::link_not_followed(&local));
            }
        }
        destination::check_local(&local, DestinationKind::As, entry.is_file())?;
        let local_entry = match local.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            found => Some(found.map_err(|error| Failure::local("cannot read", &local, &error))?),
        };
        Ok(Self { direction: Direction::Down, named: to.into(), local, remote, local_entry, remote_entry: Some(entry) })
    }

    /// Fails if the source is a remote directory of which the caller's grants or key show only parts. A hidden file
    /// would look deleted.
    pub(crate) async fn check_source_is_visible(&self, client: &Client) -> Result<(), Failure> {
        if self.direction == Direction::Up || self.remote_entry.as_ref().is_some_and(Entry::is_file) {
            return Ok(());
        }
        let remote = self.remote.as_str();
        match client.grants().explain_rights(&self.remote, None).await.map_err(Failure::from) {
            Ok(explanation) if explanation.rights.contains(Rights::LIST) => Ok(()),
            Ok(_) => Err(Failure::of(ErrorCode::Denied, format!("--delete needs the right list on all of {remote}"))
                .hint("sync a directory that you may list completely, or omit --delete")
                .at(remote)),
            Err(failure) => Err(failure.at(remote)),
        }
    }

    pub(crate) fn local_path(&self, relative: &str) -> PathBuf {
        if relative.is_empty() { self.local.clone() } else { self.local.join(relative) }
    }

    pub(crate) fn pin(&self, relative: &str) -> io::Result<PinnedPath> {
        PinnedPath::below(&self.named, &self.local_path(relative))
    }

    pub(crate) fn remote_path(&self, relative: &str) -> Result<RemotePath, Failure> {
        self.names(relative).1.parse::<RemotePath>().map_err(|error| Failure::from(error).hint(RENAME_HINT))
    }

    /// The local and the remote path, for display.
    pub(crate) fn names(&self, relative: &str) -> (String, String) {
        let slash = if relative.is_empty() { "" } else { "/" };
        (self.local_path(relative).display().to_string(), format!("{}{slash}{relative}", self.remote))
    }

    /// The path in the source and the path in the destination, for display.
    pub(crate) fn ordered_names(&self, relative: &str) -> (String, String) {
        let (local, remote) = self.names(relative);
        self.direction.order(local, remote)
    }
}

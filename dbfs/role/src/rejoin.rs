//! `--rejoin-if-retired`: lets a server that starts on the directories of a decommissioned member become a new member.
//! A StatefulSet that is scaled down and up again gives the new pod the volumes of the old one.
//!
//! Invariants:
//! - Nothing is deleted. A node that was decommissioned with `--force` may hold the only replica of a chunk, so the old
//!   directories are renamed. A disk that belongs to a different node id is not renamed.
//! - Directories are renamed only at startup. A server that is decommissioned while it runs stays idle. If the server
//!   exited, its supervisor would restart it as a new member. That member would accept new data just before the
//!   administrator removes the server.
//! - The Raft member's own directory is renamed last. After a crash, the group therefore refuses the member again at
//!   the next start, and the renaming resumes.

use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chunkstore::disk_identity::owner_at;
use cli::context::Context;
use cli::output::failure::Failure;
use common::disk::{create_directories, rename_durably};
use common::error::chain;
use common::ids::NodeId;
use common::time::Clock;
use futures::future::BoxFuture;
use proto::error::ErrorCode;
use raft_server::process::Error;
use server::readiness::Readiness;

const QUORUM_POLL_PERIOD: Duration = Duration::from_millis(100);

/// The directories that belong to a member.
pub(crate) struct Directories {
    disks: Vec<PathBuf>,
    /// The last entry is the directory of the Raft member.
    metadata: Vec<PathBuf>,
}

impl Directories {
    pub(crate) fn of_supernode(config: &supernode::Config) -> Self {
        Self { disks: Vec::new(), metadata: vec![config.data_dir.clone()] }
    }

    pub(crate) fn of_node(config: &chunkserver::config::Config) -> Self {
        Self {
            disks: config.store.directories.iter().map(|directory| directory.path.clone()).collect(),
            metadata: vec![config.mounts_dir(), config.data_dir.join("kv"), config.data_dir.join("group")],
        }
    }

    /// Renames the directories of the retired member `node`. Returns their new paths.
    async fn set_aside(&self, node: NodeId) -> Result<Vec<String>, Failure> {
        let mut own = Vec::new();
        for disk in &self.disks {
            if !disk.exists() {
                continue;
            }
            let owner = owner_at(disk).await.map_err(|error| Failure::of(ErrorCode::DataDir, chain(&error)))?;
            if owner.is_some_and(|owner| owner.node == node) {
                own.push(disk);
            }
        }
        let mut kept = Vec::new();
        for path in own.into_iter().chain(&self.metadata).filter(|path| path.exists()) {
            let renamed = replace_with_empty(path, node);
            let renamed =
                renamed.map_err(|error| Failure::local("cannot rename the retired directory", path, &error))?;
            kept.push(renamed.display().to_string());
        }
        Ok(kept)
    }
}

/// Runs `server` and returns its result. If `directories` is given, handles a retirement as the module documentation
/// describes. Fails if the member was retired, in which case the server must be started again.
pub(crate) async fn run(
    context: &Context,
    directories: Option<Directories>,
    readiness: Readiness,
    server: BoxFuture<'static, Result<(), Error>>,
) -> Result<Result<(), Error>, Failure> {
    let Some(directories) = directories else {
        return Ok(server.await);
    };
    let mut was_member = false;
    let ended = tokio::select! {
        ended = server => ended,
        never = watch_quorum(&context.seams.clock, &readiness, &mut was_member) => match never {},
    };
    let retired = match &ended {
        Err(Error::Group(error)) => error.retired_member(),
        _ => None,
    };
    let Some(node) = retired else {
        return Ok(ended);
    };
    if was_member {
        tracing::warn!(%node, "this server was decommissioned and is idle: remove it, or restart it to add a new member");
        context.shutdown.triggered().await;
        return Ok(Ok(()));
    }
    let kept = directories.set_aside(node).await?.join(", ");
    let message =
        format!("node {node} was retired, so the next start joins as a new member; its old data is in {kept}");
    Err(Failure::of(ErrorCode::NodeRetired, message)
        .hint("start the server again, and delete the old data once `dbfs status` reports healthy"))
}

/// Sets `was_member` once the process has heard from its group. A group never contacts a member that it has retired.
async fn watch_quorum(clock: &Clock, readiness: &Readiness, was_member: &mut bool) -> Infallible {
    while !readiness.has_quorum() {
        clock.sleep(QUORUM_POLL_PERIOD).await;
    }
    *was_member = true;
    std::future::pending().await
}

/// Renames the directory at `path` to an unused name beside it, and creates an empty one. Returns the new path.
fn replace_with_empty(path: &Path, node: NodeId) -> io::Result<PathBuf> {
    // A symbolic link must keep pointing to the same file system.
    let path = path.canonicalize()?;
    let mut name = path.clone().into_os_string();
    name.push(format!(".retired-{node}"));
    while Path::new(&name).exists() {
        name.push("-again");
    }
    let renamed = PathBuf::from(name);
    rename_durably(&path, &renamed)?;
    create_directories(&path, 0o700)?;
    Ok(renamed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_aside_twice_overwrites_nothing_and_keeps_links() {
        let place = tempfile::tempdir().unwrap();
        let (disk, link) = (place.path().join("disk"), place.path().join("link"));
        std::fs::create_dir(&disk).unwrap();
        std::os::unix::fs::symlink(&disk, &link).unwrap();
        let kept = ["first", "second"].map(|content| {
            std::fs::write(link.join("file"), content).unwrap();
            replace_with_empty(&link, NodeId::new(7)).unwrap()
        });
        assert_eq!(kept.map(|path| std::fs::read_to_string(path.join("file")).unwrap()), ["first", "second"]);
        assert!(link.is_symlink() && std::fs::read_dir(&link).unwrap().next().is_none());
    }
}

//! Handles data of the pre-release build 3a557ae. A server refuses this data and changes nothing.
//!
//! That build wrote supernode tables in format 2. It used format 1 for chunks (`chunkserver/store/src/offline.rs`),
//! Raft state tables and cluster tables. Salvage converts a copy of the supernode tables with `pre_release.sql`, and
//! replays the rest of the log with the current commands. The old `EmptyTrash` command has no effect during this
//! replay, so the items that it deleted stay in the trash.

use std::path::{Path, PathBuf};

use chunkstore::offline::has_first_format;
use cli::output::failure::Failure;
use common::encryption::Cipher;
use consensus::copied::StateCopy;
use proto::error::ErrorCode;
use rusqlite::Connection;
use serde_json::Value;

use super::sources::{Scratch, is_state_file};

/// The format of that build's Raft state tables.
pub(super) const STATE_FORMAT: u32 = 1;

pub(super) fn convert(tables: &mut Connection) -> rusqlite::Result<()> {
    let tx = tables.transaction()?;
    tx.execute_batch(include_str!("pre_release.sql"))?;
    tx.commit()
}

/// Fails if the directory of `dbfs up` holds pre-release data.
pub(crate) fn check_installation(home: &Path) -> Result<(), Failure> {
    if entries(home)
        .any(|process| has_first_format(&process.join("data/chunks")) || is_pre_release(&process.join("data")))
    {
        Err(refusal(home))
    } else {
        Ok(())
    }
}

/// Fails if a server's `data_dir` holds pre-release data.
pub(crate) fn check_data_dir(data: &Path) -> Result<(), Failure> {
    if is_pre_release(data) { Err(refusal(data)) } else { Ok(()) }
}

/// Like [`check_data_dir`], but takes the directories from a configuration file that this build has rejected. The file
/// may have been rejected because it has keys of the pre-release build.
pub(crate) fn check_config(file: &Path) -> Result<(), Failure> {
    let config: Value = common::config::load(file).unwrap_or_default();
    let keys = ["/supernode/data_dir", "/chunkserver/data_dir"];
    let paths = keys.iter().filter_map(|key| config.pointer(key)?.as_str()).filter(|path| !path.is_empty());
    paths.map(Path::new).try_for_each(check_data_dir)
}

fn is_pre_release(data: &Path) -> bool {
    has_old_state(data) || has_old_state(&data.join("group"))
}

fn has_old_state(member: &Path) -> bool {
    let format = |state: &Path| {
        let scratch = Scratch::new().ok()?;
        StateCopy::open(state, &scratch.new_path(), &Cipher::NONE).ok().map(|copy| copy.position.format)
    };
    // Only later builds write `key.pem`. Checking for it first avoids copying a database at every normal start.
    !member.join("key.pem").exists()
        && entries(member).any(|path| is_state_file(&path) && format(&path) == Some(STATE_FORMAT))
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn refusal(path: &Path) -> Failure {
    let message = format!(
        "{} holds data of a pre-release build, which only `dbfs salvage` can read; nothing was changed",
        path.display()
    );
    Failure::of(ErrorCode::DataDir, message).hint(
        "start a new installation in other directories, then run `dbfs salvage DIR... --to PROFILE:/` on the old ones",
    )
}

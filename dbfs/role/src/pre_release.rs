//! Recognizes data of the pre-release build 3a557ae. A server refuses this data and changes nothing.
//!
//! That build wrote supernode tables in format 2. It used format 1 for chunks (`chunkserver/store/src/offline.rs`),
//! Raft state tables and cluster tables. Only `dbfs salvage` reads them.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use chunkstore::offline::has_first_format;
use cli::output::failure::Failure;
use common::encryption::Cipher;
use consensus::copied::{StateCopy, is_state_file};
use proto::error::ErrorCode;
use serde_json::Value;

/// The format of that build's Raft state tables.
pub const STATE_FORMAT: u32 = 1;

/// Fails if the directory of `dbfs up` holds pre-release data.
pub fn check_installation(home: &Path) -> Result<(), Failure> {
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
        let scratch = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir().ok()?;
        StateCopy::open(state, &scratch.path().join("state"), &Cipher::NONE).ok().map(|copy| copy.position.format)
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

//! One `dbfs upload -r` of small files, which travel in batches and are stored inline.

use std::path::{Path, PathBuf};

use dbfs_tests::{Caller, Ran};

const FILES: usize = 500;
const DIRECTORIES: usize = 10;

fn path_of(root: &Path, file: usize) -> PathBuf {
    root.join(format!("directory-{}/file-{file}", file % DIRECTORIES))
}

fn content(round: u64, file: usize) -> String {
    format!("{round} {file}\n").repeat(1 + file % 200)
}

pub(super) fn upload(caller: &Caller, source: &Path, remote: &str, round: u64) -> Ran {
    for file in 0..FILES {
        let path = path_of(source, file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content(round, file)).unwrap();
    }
    caller.run(["upload", "-q", "-r", source.to_str().unwrap(), remote])
}

/// Checks the downloaded tree. After a failed upload a file may be missing, but not wrong.
pub(super) fn verify(back: &Path, round: u64, is_acknowledged: bool) -> Result<(), String> {
    for file in 0..FILES {
        match std::fs::read(path_of(back, file)) {
            Ok(found) if found != content(round, file).as_bytes() => return Err(format!("torn: file {file}")),
            Err(_) if is_acknowledged => return Err(format!("lost: file {file}")),
            _ => {}
        }
    }
    Ok(())
}

//! Unlocks the encrypted source directories.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cli::output::console::Console;
use cli::output::failure::Failure;
use common::disk::parent;
use common::encryption::{Cipher, MasterKeys, key_file};
use install::local::layout::InstallationDir;

#[derive(Default)]
pub(super) struct Ciphers(BTreeMap<PathBuf, Cipher>);

/// Reads the keys in `file`. By default, looks in `directories` for a key file that `dbfs up` created.
pub(super) fn master_keys(file: Option<&Path>, directories: &[PathBuf]) -> Result<Option<MasterKeys>, Failure> {
    let mut local = directories.iter().map(|directory| InstallationDir::new(directory.clone()).key_file());
    let file = file.map(Path::to_owned).or_else(|| local.find(|file| file.exists()));
    Ok(file.map(|file| MasterKeys::read_file(&file)).transpose()?)
}

impl Ciphers {
    /// Loads the cipher of `directory`. Fails if the required master key is missing, because the directory's files
    /// would otherwise look damaged. If the directory's own data key is lost, prints a warning and continues.
    pub(super) fn unlock(
        &mut self,
        directory: &Path,
        keys: Option<&MasterKeys>,
        console: &Console,
    ) -> Result<(), Failure> {
        // The subdirectories that a rebuild creates are encrypted with the data key of their parent, the member's
        // directory.
        let name = directory.file_name().unwrap_or_default().to_string_lossy();
        let is_nested = name.starts_with("superseded-") || name.starts_with("rebuild.");
        match key_file::read(if is_nested { parent(directory) } else { directory }, keys) {
            Ok(found) => self.0.extend(found.map(|found| (directory.to_owned(), Cipher::new(&found.key)))),
            Err(error) if error.needs_master_key() => {
                return Err(Failure::from(error).hint("pass a file with that key to --key-file"));
            }
            Err(error) => console.warn(&error.to_string()),
        }
        Ok(())
    }

    /// The cipher of the directory that holds `file`.
    pub(super) fn for_file(&self, file: &Path) -> Cipher {
        self.0.get(parent(file)).cloned().unwrap_or_default()
    }
}

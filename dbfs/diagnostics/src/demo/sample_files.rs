//! The files that the demonstration uploads: those of the git checkout that it runs in, or generated ones.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use cli::output::failure::Failure;
use common::ids::Digest;
use common::units::ByteCount;

/// Directories of a checkout that are not uploaded: history and build results.
pub(super) const LEFT_OUT: [&str; 2] = [".git", "target"];
/// Larger checkouts are not used; generated files are uploaded instead. An unoptimized build is several times slower.
const FILES_MAX: usize = if cfg!(unoptimized) { 1_000 } else { 5_000 };
const BYTES_MAX: u64 = 200 << 20;
const GENERATED_FILES: usize = 200;

/// A directory to upload, with the digests of its files.
#[derive(Clone, Debug)]
pub(super) struct SampleFiles {
    pub(super) root: PathBuf,
    /// BLAKE3 of every file, by its path below the root.
    pub(super) digests: BTreeMap<String, Digest>,
}

/// Returns the files in `here` if it is a git checkout within the limits. Otherwise generates files in `aside`.
pub(super) fn find(here: &Path, aside: &Path) -> Result<SampleFiles, Failure> {
    if here.join(".git").exists()
        && let Some(files) = working_files(here)
    {
        return digest_all(here.to_owned(), &files);
    }
    let root = aside.join("files");
    let mut files = Vec::new();
    for at in 0..GENERATED_FILES {
        let path = format!("part-{:02}/note-{at:03}.txt", at % 10);
        let local = root.join(&path);
        let fail = |error: std::io::Error| Failure::local("cannot write", &local, &error);
        std::fs::create_dir_all(local.parent().unwrap_or(&root)).map_err(fail)?;
        let text = format!("Note {at}\n").repeat(1 + at * 7 % 400);
        std::fs::write(&local, text).map_err(fail)?;
        files.push(path);
    }
    digest_all(root, &files)
}

/// The relative paths of regular files below `root`. `None` if there are no files, too many files, or too many bytes.
fn working_files(root: &Path) -> Option<Vec<String>> {
    let walker = walkdir::WalkDir::new(root).sort_by_file_name().into_iter();
    let entries = walker.filter_entry(|entry| !LEFT_OUT.iter().any(|name| entry.file_name() == *name));
    let mut files = Vec::new();
    let mut bytes = 0;
    for entry in entries.filter_map(Result::ok).filter(|entry| entry.file_type().is_file()) {
        bytes += entry.metadata().ok()?.len();
        files.push(entry.path().strip_prefix(root).ok()?.to_str()?.to_owned());
        if files.len() > FILES_MAX || bytes > BYTES_MAX {
            return None;
        }
    }
    (!files.is_empty()).then_some(files)
}

fn digest_all(root: PathBuf, files: &[String]) -> Result<SampleFiles, Failure> {
    let mut digests = BTreeMap::new();
    for path in files {
        digests.insert(path.clone(), digest(&root.join(path))?);
    }
    Ok(SampleFiles { root, digests })
}

/// Computes the BLAKE3 digest of a file.
pub(super) fn digest(path: &Path) -> Result<Digest, Failure> {
    let mut hasher = blake3::Hasher::new();
    let read = File::open(path).and_then(|file| hasher.update_reader(file).map(drop));
    read.map_err(|error| Failure::local("cannot read", path, &error))?;
    Ok(Digest::new(*hasher.finalize().as_bytes()))
}

/// Writes `size` incompressible bytes, different for every `seed`, and returns their BLAKE3 digest.
pub(super) fn generate(path: &Path, size: ByteCount, seed: u64) -> Result<Digest, Failure> {
    let mut bytes = blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().take(size.get());
    let written = File::create(path).and_then(|mut file| std::io::copy(&mut bytes, &mut file));
    written.map_err(|error| Failure::local("cannot write", path, &error))?;
    digest(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_files_have_their_digests() {
        let directory = tempfile::tempdir().unwrap();
        let samples = find(Path::new("/nowhere"), directory.path()).unwrap();
        assert_eq!(samples.digests.len(), GENERATED_FILES);
        let (path, expected) = samples.digests.iter().next().unwrap();
        assert_eq!(digest(&samples.root.join(path)).unwrap(), *expected);
        let large = directory.path().join("large");
        let expected = generate(&large, ByteCount::new((3 << 20) + 17), 1).unwrap();
        assert_eq!(std::fs::metadata(&large).unwrap().len(), (3 << 20) + 17);
        assert_eq!(digest(&large).unwrap(), expected);
        assert_ne!(generate(&large, ByteCount::new(17), 2).unwrap(), expected);
    }

    #[test]
    fn checkout_excludes_build_output_and_git_directory() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        for path in [".git/HEAD", "target/x.o", "src/a.rs", "b.txt"] {
            std::fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            std::fs::write(root.join(path), path).unwrap();
        }
        let samples = find(root, root).unwrap();
        assert_eq!(samples.digests.keys().collect::<Vec<_>>(), ["b.txt", "src/a.rs"]);
    }
}

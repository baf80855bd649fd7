//! Uploads generated files to an installation, and verifies downloads.

use std::path::PathBuf;

use crate::files::write_generated;
use crate::installation::{Installation, Ran};
use crate::wait::until;

impl Installation {
    /// The path of the local file that [`Installation::generate`] writes.
    pub fn source(&self) -> String {
        self.scratch().join("source").display().to_string()
    }

    /// Fills [`Installation::source`] with [`write_generated`], and returns its digest.
    pub fn generate(&self, bytes: u64, seed: u64) -> String {
        write_generated(self.source().as_ref(), bytes, seed)
    }

    /// Creates the local directory `name` with `count` generated files, which are named by their numbers.
    pub fn generate_directory(&self, name: &str, count: u64, bytes: impl Fn(u64) -> u64) -> PathBuf {
        let directory = self.scratch().join(name);
        std::fs::create_dir(&directory).expect("the directory is new");
        for number in 0..count {
            write_generated(&directory.join(number.to_string()), bytes(number), number);
        }
        directory
    }

    /// Like [`Installation::generate`], and uploads the file to `path`.
    #[track_caller]
    pub fn upload(&self, path: &str, bytes: u64, seed: u64) -> String {
        let digest = self.generate(bytes, seed);
        self.run(["upload", &self.source(), path]).ok();
        digest
    }

    /// Runs `dbfs download` with `arguments` and a new local file, and returns the content.
    ///
    /// # Errors
    /// The command has failed. It must leave no file.
    pub fn download<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> Result<Vec<u8>, Ran> {
        let directory = tempfile::tempdir_in(self.scratch()).expect("a temporary directory");
        let target = directory.path().join("file");
        let ran = Ran::of(self.command().arg("download").args(arguments).arg(&target));
        assert_eq!(target.exists(), ran.code == 0, "{ran:?}");
        std::fs::read(target).map_err(|_| ran)
    }

    /// Checks that the first attempt downloads `path`, and that the content has `digest`.
    #[track_caller]
    pub fn assert_download(&self, path: &str, digest: &str) {
        assert_eq!(blake3::hash(&self.download([path]).expect(path)).to_string(), digest, "{path}");
    }

    /// Like [`Installation::assert_download`], but repeats a download that fails.
    #[track_caller]
    pub fn wait_for_download(&self, path: &str, digest: &str) {
        let content = until(path, || self.download([path]));
        assert_eq!(blake3::hash(&content).to_string(), digest, "{path}");
    }
}

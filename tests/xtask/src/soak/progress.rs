//! Records which runs have passed on a commit, so that the soak of a release can be done in parts.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::tree::git;

pub(super) struct Progress {
    root: PathBuf,
    commit: String,
}

impl Progress {
    /// The progress of the commit that is checked out at `root`. Fails if there are uncommitted changes.
    pub(super) fn open(root: &Path) -> Result<Self> {
        Ok(Self { root: root.to_owned(), commit: clean_commit(root)? })
    }

    pub(super) fn has_passed(&self, run: &str) -> bool {
        self.directory().join(run).exists()
    }

    /// Fails if the sources have changed, because the run may have tested the changes.
    pub(super) fn record_pass(&self, run: &str) -> Result<()> {
        ensure!(clean_commit(&self.root)? == self.commit, "the commit changed during the run {run}");
        let directory = self.directory();
        std::fs::create_dir_all(&directory).with_context(|| format!("create {}", directory.display()))?;
        std::fs::write(directory.join(run), "").with_context(|| format!("write to {}", directory.display()))
    }

    fn directory(&self) -> PathBuf {
        self.root.join("target/soak").join(&self.commit)
    }
}

fn clean_commit(root: &Path) -> Result<String> {
    let changes = git(root, &["status", "--porcelain"])?;
    ensure!(changes.is_empty(), "--for-release tests a commit, but these changes are not committed:\n{changes}");
    Ok(git(root, &["rev-parse", "HEAD"])?.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(root: &Path) {
        git(root, &["add", "."]).unwrap();
        let identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
        git(root, &[&identity[..], &["commit", "--no-gpg-sign", "--no-verify", "-m", "test"]].concat()).unwrap();
    }

    #[test]
    fn pass_counts_only_for_the_commit_that_was_tested() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        if git(root, &["init"]).is_err() {
            return dbfs_tests::skip("install git");
        }
        std::fs::write(root.join(".gitignore"), "/target\n").unwrap();
        commit(root);
        Progress::open(root).unwrap().record_pass("long").unwrap();
        let resumed = Progress::open(root).unwrap();
        assert!(resumed.has_passed("long"));

        std::fs::write(root.join("new.rs"), "").unwrap();
        assert!(Progress::open(root).is_err());
        assert!(resumed.record_pass("cuts").unwrap_err().to_string().contains("new.rs"));

        commit(root);
        assert!(resumed.record_pass("cuts").is_err());
        assert!(!resumed.has_passed("cuts"));
        assert!(!Progress::open(root).unwrap().has_passed("long"));
    }
}

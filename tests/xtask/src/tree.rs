//! The tracked files of the repository, read once.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// One tracked file.
pub(crate) struct SourceFile {
    /// The path relative to the root, with `/` as the separator.
    pub(crate) path: String,
    /// Empty for a binary file, such as an image that a page links to.
    pub(crate) text: String,
}

impl SourceFile {
    /// Whether the file holds only tests, benches or examples.
    pub(crate) fn is_test(&self) -> bool {
        // This crate is in `tests/`, but is a program.
        let path = self.path.strip_prefix("tests/xtask/src/").unwrap_or(&self.path);
        let in_folder = |name: &str| path.split('/').any(|part| part == name);
        in_folder("tests")
            || in_folder("benches")
            || in_folder("examples")
            || self.path.ends_with("/tests.rs")
            || self.path.ends_with("/fuzz.rs")
            || self.path.ends_with("/compatibility.rs")
    }

    /// Whether the file is generated, so that the house style does not apply to it.
    pub(crate) fn is_generated(&self) -> bool {
        self.path.split('/').any(|part| part == "generated")
    }

    /// The lines before the inline test module. A `#[cfg(test)] mod name;` declaration does not count as the start of
    /// that module.
    pub(crate) fn product_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let following = self.text.lines().skip(1).chain([""]);
        (1..)
            .zip(self.text.lines())
            .zip(following)
            .take_while(|((_, line), next)| !line.starts_with("#[cfg(test)]") || next.ends_with(';'))
            .map(|(line, _)| line)
    }

    pub(crate) fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }
}

/// Runs git in `root` and returns its output.
pub(crate) fn git(root: &Path, arguments: &[&str]) -> Result<String> {
    let output = Command::new("git").current_dir(root).args(arguments).output().context("run git")?;
    ensure!(output.status.success(), "git {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).context("the output of git is not UTF-8")
}

/// All files that are tracked, or new and not ignored. Symbolic links are left out.
pub(crate) struct Tree {
    pub(crate) root: PathBuf,
    pub(crate) files: Vec<SourceFile>,
}

impl Tree {
    pub(crate) fn read(root: &Path) -> Result<Self> {
        let names = git(root, &["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?;
        let mut files = Vec::new();
        for path in names.split('\0').filter(|name| !name.is_empty()) {
            let file = root.join(path);
            if file.is_symlink() {
                continue;
            }
            // Skip files that are deleted but still tracked.
            if let Ok(bytes) = std::fs::read(file) {
                files.push(SourceFile { path: path.to_owned(), text: String::from_utf8(bytes).unwrap_or_default() });
            }
        }
        Ok(Self { root: root.to_owned(), files })
    }
}

//! The planted bugs in `tests/bugs/`. `tests/promises.md` describes their format, and `soak/bugs.rs` runs their tests.

use std::io::{Seek, Write};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::tree::{SourceFile, Tree};

const FOLDER: &str = "tests/bugs/";
/// The patch that adds the function `planted`, which the other patches call.
const SWITCH: &str = "tests/bugs/switch.patch";
/// The page that lists tests in the second column of a table.
const PAGE: &str = "tests/promises.md";

pub(crate) struct Bug<'a> {
    /// The name of the patch file, and the value of `PLANTED_BUG` that turns the bug on.
    pub(crate) name: &'a str,
    /// The ends of the names of the tests that must fail.
    pub(crate) tests: Vec<&'a str>,
    /// Whether only a test with root or an outside program can catch the bug.
    pub(crate) has_prerequisite: bool,
}

fn patches(tree: &Tree) -> Vec<&SourceFile> {
    let mut patches: Vec<_> = tree.files.iter().filter(|file| file.path.starts_with(FOLDER)).collect();
    patches.sort_by_key(|file| &file.path);
    patches
}

pub(crate) fn read(tree: &Tree) -> Result<Vec<Bug<'_>>> {
    let bugs = patches(tree).into_iter().filter(|file| file.path != SWITCH);
    bugs.map(|file| parse(file).with_context(|| file.path.clone())).collect()
}

fn parse(file: &SourceFile) -> Result<Bug<'_>> {
    let name = file.path.trim_start_matches(FOLDER).strip_suffix(".patch").context("the name must end in .patch")?;
    let header = || file.text.lines().take_while(|line| !line.is_empty());
    let values = |key| header().filter_map(|line| line.strip_prefix(key)).map(str::trim).collect::<Vec<_>>();
    ensure!(values("Bug:").len() == 1, "the header needs one line `Bug:`");
    ensure!(!values("Test:").is_empty(), "the header needs a line `Test:`");
    ensure!(file.text.contains(&format!("planted(\"{name}\")")), "the patch must call planted(\"{name}\")");
    Ok(Bug { name, tests: values("Test:"), has_prerequisite: !values("Needs:").is_empty() })
}

/// Passes all patches to `git_apply` as one input, so that each applies to the result of the earlier ones.
pub(crate) fn apply(tree: &Tree, git_apply: &mut Command) -> Result<()> {
    let mut input = tempfile::tempfile()?;
    patches(tree).iter().try_for_each(|patch| input.write_all(patch.text.as_bytes()))?;
    input.rewind()?;
    let output = git_apply.current_dir(&tree.root).stdin(input).output().context("run git apply")?;
    ensure!(output.status.success(), "a patch no longer applies: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Checks that the patches apply, that their tests exist, and that each test of [`PAGE`] has a patch.
pub(crate) fn check(tree: &Tree) -> Result<Vec<String>> {
    apply(tree, Command::new("git").args(["apply", "--check"]))?;
    let sources = tree.files.iter().filter(|file| file.is_rust());
    let functions: Vec<&str> =
        sources.flat_map(|file| file.text.split("fn ").filter_map(|rest| Some(rest.split_once('(')?.0))).collect();
    let (mut findings, mut named) = (Vec::new(), Vec::new());
    for bug in read(tree)? {
        for function in bug.tests.iter().filter_map(|test| test.rsplit("::").next()) {
            if !functions.contains(&function) {
                findings.push(format!("{FOLDER}{}.patch: there is no test {function}", bug.name));
            }
            named.push(function);
        }
    }
    let page = tree.files.iter().filter(|file| file.path == PAGE).flat_map(|file| file.text.lines());
    let listed = page.filter_map(|row| row.split('|').nth(2)?.trim().strip_prefix('`')?.strip_suffix('`'));
    findings.extend(listed.filter(|test| !named.contains(test)).map(|test| format!("{PAGE}: no patch names {test}")));
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATCH: &str = "Bug: It stops\nTest: tests::runs\n\n--- a/a.rs\n+++ b/a.rs\n@@ -1,2 +1,3 @@\n fn runs() {\n\
                         +    assert!(!planted(\"stop\"));\n }\n";

    fn findings(source: &str, patch: &str) -> Result<Vec<String>> {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("a.rs"), source).unwrap();
        let file = |path: &str, text: &str| SourceFile { path: path.to_owned(), text: text.to_owned() };
        let files =
            vec![file("a.rs", source), file("tests/bugs/stop.patch", patch), file(PAGE, "| P1 | `runs` | It stops |")];
        check(&Tree { root: directory.path().to_owned(), files })
    }

    #[test]
    fn outdated_or_incomplete_patch_is_reported() {
        let source = "fn runs() {\n}\n";
        assert_eq!(findings(source, PATCH).unwrap(), [""; 0]);
        assert!(findings("fn walks() {\n}\n", PATCH).is_err());
        assert_eq!(findings(source, &PATCH.replace("tests::runs", "walks")).unwrap().len(), 2);
        for (part, replacement) in [("Bug:", "About:"), ("Test:", "About:"), ("\"stop\"", "\"other\"")] {
            assert!(findings(source, &PATCH.replace(part, replacement)).is_err(), "{part}");
        }
    }
}

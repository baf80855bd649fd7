//! Keeps `tests/` out of the product: a crate outside that folder may use a crate inside it only as a dev-dependency.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::tools::cargo;

/// The output of `cargo metadata`, which resolves renamed, inherited and platform-specific dependencies.
#[derive(Deserialize)]
struct Metadata {
    workspace_root: PathBuf,
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// `dev`, `build`, or none for a normal dependency.
    kind: Option<String>,
    path: Option<PathBuf>,
}

pub(crate) fn check(root: &Path) -> Result<Vec<String>> {
    let output = cargo(root)
        .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
        .output()
        .context("run cargo metadata")?;
    ensure!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    let metadata: Metadata = serde_json::from_slice(&output.stdout).context("parse the output of cargo metadata")?;
    let tests = metadata.workspace_root.join("tests");
    let mut findings = Vec::new();
    for package in metadata.packages.iter().filter(|package| !package.manifest_path.starts_with(&tests)) {
        let manifest = package.manifest_path.strip_prefix(&metadata.workspace_root)?.display();
        for Dependency { name, kind, path } in &package.dependencies {
            if kind.as_deref() != Some("dev") && path.as_ref().is_some_and(|path| path.starts_with(&tests)) {
                findings.push(format!("{manifest}: {name} is in tests/, so it may only be a dev-dependency"));
            }
        }
    }
    Ok(findings)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn write_crate(folder: &Path, name: &str, sections: &str) {
        std::fs::create_dir_all(folder.join("src")).unwrap();
        std::fs::write(folder.join("src/lib.rs"), "").unwrap();
        std::fs::write(folder.join("Cargo.toml"), format!("[package]\nname = '{name}'\n{sections}")).unwrap();
    }

    #[test]
    fn shipped_crate_may_use_tests_only_as_a_dev_dependency() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        write_crate(&root.join("tests"), "harness", "");
        write_crate(&root.join("tests/load"), "load", "[dependencies]\nharness.path = '..'");
        for (section, expected) in [("dependencies", 1), ("build-dependencies", 1), ("dev-dependencies", 0)] {
            let sections =
                format!("[workspace.dependencies]\nload.path = 'tests/load'\n[{section}]\nload.workspace = true");
            write_crate(root, "product", &sections);
            assert_eq!(check(root).unwrap().len(), expected, "{section}");
        }
    }
}

//! Keeps the two commands of the README short: `cargo test --workspace` must reuse every library that `cargo run` has
//! compiled, and the number of libraries is bounded.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::tools::cargo;

/// The number of outside packages in the `dbfs` command, and in the whole workspace with its tests. Every newcomer
/// compiles them, so give a reason in the commit that raises a number.
const BOUNDS: Bounds = Bounds { product: 370, workspace: 412 };
/// The platform for which packages are counted, so that the numbers are the same on every machine.
const PLATFORM: &str = "x86_64-unknown-linux-gnu";

struct Bounds {
    product: usize,
    workspace: usize,
}

/// A package with the features that cargo compiles it with.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Library {
    /// The name and the version, and the folder of a package of this workspace.
    package: String,
    features: String,
}

pub(crate) fn check(root: &Path) -> Result<Vec<String>> {
    let mut findings = check_features(root)?;
    findings.extend(check_bounds(root, &BOUNDS)?);
    Ok(findings)
}

fn check_features(root: &Path) -> Result<Vec<String>> {
    let mut findings = BTreeSet::new();
    // Macros and build scripts have their own copy of a library, which could hide a change of the program's copy.
    for edges in ["normal,no-proc-macro", "normal,build"] {
        let tested = libraries(root, &["--edges", &format!("{edges},dev"), "--workspace"])?;
        for Library { package, features } in libraries(root, &["--edges", edges])?.difference(&tested) {
            let others = tested.iter().filter(|other| other.package == *package);
            let others: Vec<_> = others.map(|other| other.features.as_str()).collect();
            findings.insert(format!(
                "tests/features/Cargo.toml: the tests would compile {package} again, with the features [{}] instead of \
                 [{features}]; enable the missing ones here",
                others.join("] or [")
            ));
        }
    }
    Ok(findings.into_iter().collect())
}

fn check_bounds(root: &Path, bounds: &Bounds) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    for (name, selection, bound) in [
        ("product", &["--edges", "normal,build", "--package", "dbfs"][..], bounds.product),
        ("workspace", &["--edges", "normal,build,dev", "--workspace"], bounds.workspace),
    ] {
        let packages = libraries(root, selection)?.into_iter().map(|library| library.package);
        let count = packages.filter(|package| !package.contains(" (/")).collect::<BTreeSet<_>>().len();
        if count > bound {
            findings.push(format!("Cargo.lock: the {name} has {count} dependencies, but {} allows {bound}", file!()));
        }
    }
    Ok(findings)
}

fn libraries(root: &Path, selection: &[&str]) -> Result<BTreeSet<Library>> {
    let mut tree = cargo(root);
    tree.args(["tree", "--color", "never", "--prefix", "none", "--target", PLATFORM, "--format", "{p};{f};"]);
    let output = tree.args(selection).output().context("run cargo tree")?;
    ensure!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    let parse = |line: &str| {
        let mut fields = line.split(';').map(str::to_owned);
        Some(Library { package: fields.next()?, features: fields.next()? })
    };
    Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(parse).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shipped::tests::write_crate;

    #[test]
    fn feature_that_only_the_tests_enable_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        write_crate(&root.join("clock"), "clock", "[features]\npaused = []");
        let (plain, paused) = ("clock.path = 'clock'", "clock = { path = 'clock', features = ['paused'] }");
        for (product, expected) in [(plain, 1), (paused, 0)] {
            write_crate(
                root,
                "product",
                &format!("[workspace]\nresolver = '3'\n[dependencies]\n{product}\n[dev-dependencies]\n{paused}"),
            );
            let findings = check_features(root).unwrap();
            assert_eq!(findings.len(), expected, "{findings:?}");
            assert!(findings.iter().all(|finding| finding.contains("[paused] instead of []")), "{findings:?}");
        }
    }

    #[test]
    fn each_bound_is_checked() {
        let findings = check_bounds(crate::root(), &Bounds { product: 1, workspace: 1 }).unwrap();
        assert_eq!(findings.iter().filter(|finding| finding.ends_with("allows 1")).count(), 2, "{findings:?}");
    }
}

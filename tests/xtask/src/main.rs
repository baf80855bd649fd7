//! `cargo xtask tidy` checks the style rules that can be automated, and checks that the generated code matches the
//! `.proto` files. It changes no files. It prints every finding, and fails if there are any. `cargo xtask generate`
//! regenerates the code. `cargo xtask soak` runs the tests that take too long for `cargo test`.
//! `cargo xtask times` lists the CPU time of each test. `cargo xtask release` builds the files of a release.

mod bugs;
#[cfg(test)]
mod compatibility;
mod components;
mod cycles;
mod dashboards;
mod dependencies;
mod generate;
mod imports;
mod layers;
mod links;
mod release;
mod rules;
mod services;
mod shapes;
mod shipped;
mod soak;
mod test_runner;
mod times;
mod tools;
mod tree;

use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    let root = root();
    match std::env::args().nth(1).as_deref() {
        Some("tidy") => tidy(root),
        Some("generate") => generate(root),
        Some("soak") => report("soak", soak::run(root, std::env::args().skip(2))),
        Some("times") => report("times", times::run(root, std::env::args().skip(2))),
        Some(times::MEASURE) => report("times", times::measure(std::env::args().skip(2))),
        Some("release") => report("release", release::run(root, std::env::args().skip(2))),
        _ => {
            eprintln!("usage: cargo xtask tidy | generate | soak | times | release");
            ExitCode::from(2)
        }
    }
}

/// The root of the repository.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap_or(Path::new("."))
}

fn generate(root: &Path) -> ExitCode {
    match generate::write(root) {
        Ok(files) => {
            println!("generate: {files} files written");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("generate: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn report(task: &str, result: anyhow::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{task}: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn tidy(root: &Path) -> ExitCode {
    let tree = match tree::Tree::read(root) {
        Ok(tree) => tree,
        Err(error) => {
            eprintln!("tidy: cannot read the tree: {error:#}");
            return ExitCode::FAILURE;
        }
    };
    let mut findings = rules::check(&tree);
    findings.extend(cycles::check(&tree));
    findings.extend(layers::check(&tree));
    findings.extend(links::check(&tree));
    for (subject, result) in [
        ("Cargo.toml", shipped::check(root)),
        ("Cargo.toml", dependencies::check(root)),
        ("tests/bugs", bugs::check(&tree)),
        (generate::SOURCE, generate::stale(root)),
    ] {
        findings.extend(result.unwrap_or_else(|error| vec![format!("{subject}: {error:#}")]));
    }
    for finding in &findings {
        eprintln!("{finding}");
    }
    if findings.is_empty() {
        println!("tidy: checked {} files, no findings", tree.files.len());
        ExitCode::SUCCESS
    } else {
        eprintln!("tidy: {} findings", findings.len());
        ExitCode::FAILURE
    }
}

//! The `tidy` rules, one function each: file structure, crate dependencies, and forbidden words.

use crate::tree::{SourceFile, Tree};

const PRODUCT_LINES_MAX: usize = 600;
const COLUMNS_MAX: usize = 120;
const HEADER_FROM_LINES: usize = 120;

/// File names that say nothing about the file's content.
const EMPTY_NAMES: [&str; 8] =
    ["utils.rs", "util.rs", "helpers.rs", "helper.rs", "misc.rs", "types.rs", "manager.rs", "common.rs"];

/// The crates of this workspace that each crate may depend on, in layers. It may also use what they may use.
const EDGES: [(&str, &[&str]); 24] = [
    ("common", &[]),
    ("proto", &["common"]),
    ("server", &["common", "proto"]),
    ("consensus", &["common", "proto", "server"]),
    ("raft_server", &["common", "proto", "server", "consensus"]),
    ("http_client", &["common"]),
    ("s3_client", &["common", "proto", "http_client"]),
    ("supernode", &["common", "proto", "server", "consensus", "raft_server", "http_client", "s3_client"]),
    ("chunkstore", &["common"]),
    ("kv", &["common", "proto", "server", "consensus", "raft_server"]),
    ("chunkserver", &["common", "proto", "server", "consensus", "raft_server", "chunkstore", "kv", "s3_client"]),
    ("client", &["common", "proto"]),
    ("mount", &["common", "proto", "client"]),
    ("gateway", &["common", "proto", "server", "client"]),
    ("bench", &["common", "proto"]),
    ("cli", &["common", "proto", "client"]),
    ("mount_command", &["server", "mount", "cli"]),
    ("csi", &["mount_command"]),
    ("otlp", &["common"]),
    ("role", &["supernode", "chunkserver", "gateway", "cli", "otlp"]),
    ("install", &["role"]),
    ("recovery", &["install"]),
    ("import", &["s3_client", "gateway", "cli"]),
    ("diagnostics", &["install", "csi", "bench"]),
];

/// Words that code under `core/` must not contain.
const IMPURE: [&str; 6] = ["tokio::", "tonic::", "std::fs", "std::net", "Clock", "Random::system"];

/// Registry hosts, which no file of the project may name.
const FOREIGN_WORDS: [&str; 4] =
    [concat!("crates", ".io"), concat!("pypi", ".org"), concat!("deb.", "debian.org"), concat!("npmjs", ".org")];

/// All findings, one line each: `path:line: what is wrong`.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let rules: [fn(&SourceFile) -> Vec<String>; 10] = [
        long_files,
        missing_headers,
        vague_file_names,
        glob_imports,
        stubs,
        forbidden_dependencies,
        impure_core,
        registry_hosts,
        code_literals,
        long_comments,
    ];
    let each =
        tree.files.iter().filter(|file| !file.is_generated()).flat_map(|file| rules.iter().flat_map(|rule| rule(file)));
    each.chain(openraft_users(tree)).collect()
}

fn long_files(file: &SourceFile) -> Vec<String> {
    let lines = file.product_lines().count();
    if file.is_rust() && !file.is_test() && lines > PRODUCT_LINES_MAX {
        return vec![format!("{}: {lines} lines of product code; the limit is {PRODUCT_LINES_MAX}", file.path)];
    }
    Vec::new()
}

fn missing_headers(file: &SourceFile) -> Vec<String> {
    let needs_one = file.is_rust() && file.text.lines().count() > HEADER_FROM_LINES;
    if needs_one && !file.text.starts_with("//!") {
        return vec![format!("{}:1: a long file must start with a //! header that states its purpose", file.path)];
    }
    Vec::new()
}

fn vague_file_names(file: &SourceFile) -> Vec<String> {
    let name = file.path.rsplit('/').next().unwrap_or_default();
    let twin = name.strip_suffix(".rs").is_some_and(|stem| {
        stem.rsplit_once("_v").is_some_and(|(_, number)| number.bytes().all(|byte| byte.is_ascii_digit()))
    });
    if EMPTY_NAMES.contains(&name) || twin {
        return vec![format!("{}: the file name is too generic; name it after its purpose", file.path)];
    }
    Vec::new()
}

fn glob_imports(file: &SourceFile) -> Vec<String> {
    let bad = |line: &str| {
        let line = line.trim_start();
        line.starts_with("use ") && line.ends_with("::*;") && line != "use super::*;"
    };
    findings(file, file.is_rust(), bad, "glob import; import items by name")
}

fn stubs(file: &SourceFile) -> Vec<String> {
    let bad = |line: &str| line.contains("todo!(") || line.contains("unimplemented!(");
    findings(file, file.is_rust() && !file.path.starts_with("tests/xtask/"), bad, "stub; implement or remove it")
}

fn forbidden_dependencies(file: &SourceFile) -> Vec<String> {
    let package = file.text.lines().find_map(|line| line.strip_prefix("name = \"dbfs-")?.strip_suffix('"'));
    let Some(owner) = package.filter(|_| file.path.ends_with("/Cargo.toml")) else {
        return Vec::new();
    };
    let owner = owner.replace('-', "_");
    if EDGES.iter().all(|(name, _)| *name != owner) {
        return Vec::new();
    }
    let section = file.text.split("[dev-dependencies]").next().unwrap_or_default();
    EDGES
        .iter()
        .map(|(name, _)| name)
        .filter(|name| !may_depend_on(&owner, name))
        .filter(|name| section.lines().any(|line| line.starts_with(&format!("{name}.workspace"))))
        .map(|name| format!("{}: {owner} must not depend on {name}", file.path))
        .collect()
}

fn may_depend_on(owner: &str, dependency: &str) -> bool {
    let mut allowed = EDGES.iter().filter(|(name, _)| *name == owner).flat_map(|(_, allowed)| allowed.iter());
    allowed.any(|name| *name == dependency || may_depend_on(name, dependency))
}

fn impure_core(file: &SourceFile) -> Vec<String> {
    let is_core = file.is_rust() && !file.is_test() && file.path.contains("/core/");
    let bad = |line: &str| !line.trim_start().starts_with("//") && IMPURE.iter().any(|word| line.contains(word));
    findings(file, is_core, bad, "core/ is pure: take time and randomness as arguments, return effects")
}

fn registry_hosts(file: &SourceFile) -> Vec<String> {
    let bad = |line: &str| FOREIGN_WORDS.iter().any(|word| line.contains(word));
    findings(file, file.path != "Cargo.lock", bad, "do not name a registry host")
}

/// Finds comments that exceed the line width. This rule is needed because rustfmt does not wrap comments.
fn long_comments(file: &SourceFile) -> Vec<String> {
    let bad = |line: &str| line.trim_start().starts_with("//") && line.chars().count() > COLUMNS_MAX;
    findings(file, file.is_rust() || file.path.ends_with(".proto"), bad, "wrap comments at 120 columns")
}

fn code_literals(file: &SourceFile) -> Vec<String> {
    let applies = file.is_rust() && !file.is_test() && file.path != "proto/src/error/code.rs";
    findings(file, applies, |line| line.contains(concat!('"', 'E', '_')), "use proto::error::ErrorCode, not its text")
}

/// Only `consensus` may use openraft.
fn openraft_users(tree: &Tree) -> Vec<String> {
    tree.files
        .iter()
        .filter(|file| {
            file.is_rust() && !file.path.starts_with("runtime/consensus/") && !file.path.starts_with("tests/xtask/")
        })
        .flat_map(|file| {
            findings(file, true, |line: &str| line.contains("openraft::"), "only consensus may use openraft")
        })
        .collect()
}

fn findings(file: &SourceFile, applies: bool, bad: impl Fn(&str) -> bool, message: &str) -> Vec<String> {
    if !applies {
        return Vec::new();
    }
    file.product_lines()
        .filter(|(_, line)| bad(line))
        .map(|(number, _)| format!("{}:{number}: {message}", file.path))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crate_may_use_only_the_crates_below_it() {
        let text = "name = \"dbfs-install\"\ncommon.workspace = true\nrole.workspace = true\nrecovery.workspace = true";
        let manifest = SourceFile { path: "install/Cargo.toml".to_owned(), text: text.to_owned() };
        assert_eq!(forbidden_dependencies(&manifest), ["install/Cargo.toml: install must not depend on recovery"]);
    }
}

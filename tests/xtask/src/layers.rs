//! Checks the layers of the supernode: imports run downward, its top-level modules form no cycle, and features test no
//! feature level.

use std::collections::BTreeMap;

use crate::cycles::{Graph, graph, shortest_cycle};
use crate::tree::{SourceFile, Tree};

const SOURCES: &str = "supernode/src/";
/// The code that reads or requires the feature level of the supernodes.
const LEVEL_TESTS: [&str; 3] = ["level_of_tables(", "group.level()", "confirm_level("];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Layer {
    Core,
    Model,
    Context,
    Feature,
    Dispatch,
}

impl Layer {
    fn of(module: &str) -> Self {
        match module {
            "core" | "config" | "metrics" => Self::Core,
            "model" => Self::Model,
            "context" => Self::Context,
            "api" | "machine" | "background" | "metric_sources" | "run" | "lib" => Self::Dispatch,
            _ => Self::Feature,
        }
    }
}

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    [check_imports(&tree.files), check_levels(&tree.files)].concat()
}

/// The top-level module of a file of the supernode.
fn module_of(path: &str) -> Option<&str> {
    path.strip_prefix(SOURCES)?.split(['/', '.']).next()
}

fn check_imports(files: &[SourceFile]) -> Vec<String> {
    let mut findings = Vec::new();
    let mut modules = Graph::new();
    let mut first_imports = BTreeMap::new();
    for (file, imports) in graph(files) {
        for (imported, line) in imports {
            let Some((from, to)) = module_of(file).zip(module_of(imported)) else { continue };
            let import = format!("{file}:{line} imports {imported}");
            if Layer::of(from) < Layer::of(to) {
                findings.push(format!("layers: {import} from a higher layer"));
            } else if from != to {
                modules.entry(from).or_default().insert(to, line);
                first_imports.entry((from, to)).or_insert(import);
            }
        }
    }
    while let Some(cycle) = shortest_cycle(&modules) {
        let mut imports = Vec::new();
        for (&from, &to) in cycle.iter().zip(cycle.iter().skip(1)) {
            modules.entry(from).or_default().remove(to);
            imports.extend(first_imports.remove(&(from, to)));
        }
        findings.push(format!("layers: cycle {}: {}", cycle.join(" -> "), imports.join("; ")));
    }
    findings
}

fn check_levels(files: &[SourceFile]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in
        files.iter().filter(|file| !file.is_test() && module_of(&file.path).map(Layer::of) == Some(Layer::Feature))
    {
        for (number, line) in file.product_lines() {
            if LEVEL_TESTS.iter().any(|test| line.contains(test)) {
                findings.push(format!("layers: {}:{number} tests a feature level; see model/levels.rs", file.path));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sources(files: &[(&str, &str)]) -> Vec<SourceFile> {
        let folders = ["files/mod.rs", "trash/mod.rs", "model/mod.rs"].map(|path| (path, ""));
        let all = folders.iter().chain(files);
        all.map(|(path, text)| SourceFile { path: format!("{SOURCES}{path}"), text: (*text).to_owned() }).collect()
    }

    #[test]
    fn level_test_is_reported_only_in_a_feature() {
        let code = "if level_of_tables(tables)? < levels::MOUNTS {}";
        let files = sources(&[("files/a.rs", code), ("files/tests.rs", code), ("model/b.rs", code)]);
        assert_eq!(
            check_levels(&files),
            ["layers: supernode/src/files/a.rs:1 tests a feature level; see model/levels.rs"]
        );
    }

    #[test]
    fn import_from_a_higher_layer_is_reported() {
        let downward = sources(&[("files/a.rs", "use crate::model::b::B;"), ("model/b.rs", "")]);
        assert!(check_imports(&downward).is_empty());
        let upward = sources(&[("files/a.rs", ""), ("model/b.rs", "use crate::files::a::A;")]);
        assert_eq!(
            check_imports(&upward),
            ["layers: supernode/src/model/b.rs:1 imports supernode/src/files/a.rs from a higher layer"]
        );
    }

    #[test]
    fn folders_form_a_cycle_although_their_files_do_not() {
        let mut files = vec![("files/a.rs", "use crate::trash::b::B;"), ("trash/b.rs", ""), ("files/d.rs", "")];
        assert!(check_imports(&sources(&files)).is_empty());
        files.push(("trash/c.rs", "use crate::files::d::D;"));
        let findings = check_imports(&sources(&files));
        assert!(matches!(&findings[..], [only] if only.starts_with("layers: cycle files -> trash -> files: ")));
    }
}

//! Finds import cycles between the files of a crate. An item that two files both need belongs in a third file.
//!
//! A file imports another if it refers to an item *defined* there, through a `use` or a path. Re-exports are followed
//! to the definition. Re-exports and `mod` lines are not imports themselves. A parent module counts like any other
//! file. Method calls do not count, because the `impl` blocks of one type may be spread over several files.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::imports::{Imports, Path};
use crate::tree::{SourceFile, Tree};

/// The longest chain of re-exports that is followed.
const RE_EXPORTS_MAX: usize = 8;

/// Maps each file to the files that it imports, with the line of the first import.
pub(crate) type Graph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, usize>>;

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    findings(graph(&tree.files))
}

fn findings(mut graph: Graph<'_>) -> Vec<String> {
    let mut findings = Vec::new();
    while let Some(cycle) = shortest_cycle(&graph) {
        let mut finding = "cycle: ".to_owned();
        for (from, to) in cycle.iter().zip(cycle.iter().skip(1)) {
            let line = graph.entry(from).or_default().remove(to).unwrap_or_default();
            finding += &format!("{from}:{line} -> ");
        }
        findings.push(finding + cycle.last().copied().unwrap_or_default());
    }
    findings
}

/// The files of the shortest cycle, with the first file repeated at the end.
pub(crate) fn shortest_cycle<'a>(graph: &Graph<'a>) -> Option<Vec<&'a str>> {
    graph.keys().filter_map(|file| shortest_path(graph, file, file)).min_by_key(Vec::len)
}

/// The shortest chain of one or more imports that leads from `from` to `to`.
fn shortest_path<'a>(graph: &Graph<'a>, from: &str, to: &str) -> Option<Vec<&'a str>> {
    let (&start, _) = graph.get_key_value(from)?;
    let mut ways = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(way) = ways.pop_front() {
        for &next in way.last().and_then(|file| graph.get(file)).into_iter().flat_map(BTreeMap::keys) {
            if seen.insert(next) {
                let longer = way.iter().copied().chain([next]).collect();
                if next == to {
                    return Some(longer);
                }
                ways.push_back(longer);
            }
        }
    }
    None
}

pub(crate) fn graph(files: &[SourceFile]) -> Graph<'_> {
    let mut crates: BTreeMap<&str, Modules<'_>> = BTreeMap::new();
    for file in files.iter().filter(|file| file.is_rust() && !file.is_test() && !file.is_generated()) {
        if let Some((owner, inside)) = file.path.split_once("/src/") {
            let imports = Imports::read(file.product_lines());
            crates.entry(owner).or_default().0.insert(module(inside), (&file.path, imports));
        }
    }
    let mut graph = Graph::new();
    for modules in crates.values() {
        for (module, (file, imports)) in &modules.0 {
            let imported = graph.entry(*file).or_default();
            for (path, line) in &imports.used {
                if let Some(definer) = modules.defining_file(module, path, RE_EXPORTS_MAX)
                    && definer != *file
                {
                    imported.entry(definer).or_insert(*line);
                }
            }
        }
    }
    graph
}

/// The module path of a file below `src/`.
fn module(inside: &str) -> Path {
    let mut path: Path = inside.trim_end_matches(".rs").split('/').map(str::to_owned).collect();
    if path.last().is_some_and(|last| last == "mod") || inside == "lib.rs" || inside == "main.rs" {
        path.pop();
    }
    path
}

/// The modules of one crate, each with its file.
#[derive(Default)]
struct Modules<'a>(BTreeMap<Path, (&'a str, Imports)>);

impl<'a> Modules<'a> {
    /// The file that defines the item at `path`, resolved from `module`. `None` for a module or an item of another
    /// crate.
    fn defining_file(&self, module: &Path, path: &[String], re_exports_max: usize) -> Option<&'a str> {
        let mut at = module.clone();
        let mut is_rooted = false;
        for (index, segment) in path.iter().enumerate() {
            match segment.as_str() {
                "crate" => at.clear(),
                "super" => drop(at.pop()),
                "self" => {}
                name => {
                    let child: Path = at.iter().cloned().chain([name.to_owned()]).collect();
                    if self.0.contains_key(&child) {
                        at = child;
                    } else {
                        let (file, imports) = self.0.get(&at)?;
                        let Some(bound) = imports.bound.get(name) else {
                            return is_rooted.then_some(*file);
                        };
                        let rest = path.iter().skip(index + 1);
                        let whole: Path = bound.iter().chain(rest).cloned().collect();
                        return self.defining_file(&at, &whole, re_exports_max.checked_sub(1)?);
                    }
                }
            }
            is_rooted = true;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings_for(files: &[(&str, &str)]) -> Vec<String> {
        let files: Vec<SourceFile> = files
            .iter()
            .map(|(path, text)| SourceFile { path: format!("x/src/{path}"), text: (*text).to_owned() })
            .collect();
        findings(graph(&files))
    }

    #[test]
    fn mutual_imports_are_reported_as_a_cycle() {
        let files =
            [("lib.rs", "mod a;\nmod b;"), ("a.rs", "\nuse crate::b::B;"), ("b.rs", "fn b() { super::a::f() }")];
        assert_eq!(findings_for(&files), ["cycle: x/src/a.rs:2 -> x/src/b.rs:1 -> x/src/a.rs"]);
    }

    #[test]
    fn a_re_export_leads_to_the_definition() {
        let parent = ("a/mod.rs", "mod b;\nmod c;\npub(crate) use b::B;\npub(crate) use c::C;");
        assert!(findings_for(&[parent, ("a/b.rs", ""), ("a/c.rs", "use super::B;")]).is_empty());
        let cycle = findings_for(&[parent, ("a/b.rs", "use crate::a::C;"), ("a/c.rs", "use super::B;")]);
        assert_eq!(cycle, ["cycle: x/src/a/b.rs:1 -> x/src/a/c.rs:1 -> x/src/a/b.rs"]);
    }

    #[test]
    fn mutual_use_of_parent_and_child_modules_is_a_cycle() {
        let child = ("a/b.rs", "use super::A;");
        assert!(findings_for(&[("a.rs", "mod b;\npub struct A;"), child]).is_empty());
        assert_eq!(findings_for(&[("a.rs", "mod b;\npub struct A(b::B);"), child]).len(), 1);
    }

    #[test]
    fn tests_do_not_count() {
        let files = [("a.rs", "use crate::b::B;"), ("b.rs", "#[cfg(test)]\nmod tests {\nuse crate::a::A;")];
        assert!(findings_for(&files).is_empty());
    }
}

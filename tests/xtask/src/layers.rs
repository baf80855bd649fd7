//! Checks the layers of the crates in [`CRATES`]: imports run downward, and top-level modules form no cycle. Those in
//! [`UNLAYERED`] need only the latter. Also checks that the features of the supernode test no feature level.

use std::collections::BTreeMap;

use crate::cycles::{Graph, graph, shortest_cycle};
use crate::tree::{SourceFile, Tree};

const CRATES: [Layers; 4] = [SUPERNODE, CONSENSUS, CLIENT, MOUNT];

const SUPERNODE: Layers = Layers {
    sources: "supernode/src/",
    below_features: &[&["core", "config", "metrics"], &["model"], &["context"]],
    above_features: &[&["api", "machine", "background", "metric_sources", "run", "lib"]],
};

const CONSENSUS: Layers = Layers {
    sources: "runtime/consensus/src/",
    below_features: &[
        &["machine", "timeline", "status", "error", "settings", "figures", "health", "space", "simulation"],
        &["schema", "engine", "vfs", "sqlite", "free_pages", "blocking", "liveness"],
        &["log", "state", "history", "raft", "cluster_time"],
        &["transport"],
        &["member", "propose", "membership"],
    ],
    above_features: &[&["group"]],
};

const CLIENT: Layers = Layers {
    sources: "client/src/",
    below_features: &[
        &["model", "error", "settings", "buffer", "durable", "json", "pinned", "progress", "replication", "task"],
        &["routing", "descriptors", "shared_cache", "throttle", "waits"],
        &["upload", "download", "busy_backoff", "describe", "disk_cache", "pace", "ticket"],
        &["client"],
    ],
    above_features: &[],
};

const MOUNT: Layers = Layers {
    sources: "client/mount/src/",
    below_features: &[
        &["attributes", "error", "options", "report", "tasks"],
        &["data"],
        &["state", "kernel"],
        &["context", "servers", "recovery", "registration"],
    ],
    above_features: &[&["filesystem", "calls", "lifecycle"], &["fuse"]],
};

/// The source folders of the crates whose top-level modules are all features.
const UNLAYERED: [&str; 8] = [
    "client/csi/src/",
    "client/mount/command/src/",
    "dbfs/diagnostics/src/",
    "dbfs/import/src/",
    "dbfs/install/src/",
    "dbfs/recovery/src/",
    "dbfs/role/src/",
    "dbfs/src/",
];

/// The code that reads or requires the feature level of the supernodes.
const LEVEL_TESTS: [&str; 3] = ["level_of_tables(", "group.level()", "confirm_level("];

/// The top-level modules of one crate by layer, lowest first, as the table in its `lib.rs` describes them. A module
/// that is not listed is a feature.
struct Layers {
    /// The crate's source folder, with a trailing slash.
    sources: &'static str,
    below_features: &'static [&'static [&'static str]],
    above_features: &'static [&'static [&'static str]],
}

/// A layer, ordered from the lowest to the highest. The numbers are indices into the lists of [`Layers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Layer {
    BelowFeatures(usize),
    Feature,
    AboveFeatures(usize),
}

impl Layers {
    /// The top-level module of a file; `None` for a file of another crate.
    fn module_of<'a>(&self, path: &'a str) -> Option<&'a str> {
        path.strip_prefix(self.sources)?.split(['/', '.']).next()
    }

    fn layer_of(&self, module: &str) -> Layer {
        let find = |layers: &[&[&str]]| layers.iter().position(|modules| modules.contains(&module));
        let below = find(self.below_features).map(Layer::BelowFeatures);
        below.or(find(self.above_features).map(Layer::AboveFeatures)).unwrap_or(Layer::Feature)
    }
}

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let graph = graph(&tree.files);
    let unlayered = UNLAYERED.map(|sources| Layers { sources, below_features: &[], above_features: &[] });
    let crates = CRATES.iter().chain(&unlayered);
    crates.flat_map(|layers| check_imports(layers, &graph)).chain(check_levels(&tree.files)).collect()
}

fn check_imports(layers: &Layers, graph: &Graph<'_>) -> Vec<String> {
    let mut findings = Vec::new();
    let mut modules = Graph::new();
    let mut first_imports = BTreeMap::new();
    for (file, imports) in graph {
        for (imported, &line) in imports {
            let Some((from, to)) = layers.module_of(file).zip(layers.module_of(imported)) else { continue };
            let import = format!("{file}:{line} imports {imported}");
            if layers.layer_of(from) < layers.layer_of(to) {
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
    let is_feature = |module| SUPERNODE.layer_of(module) == Layer::Feature;
    for file in files.iter().filter(|file| !file.is_test() && SUPERNODE.module_of(&file.path).is_some_and(is_feature)) {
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

    fn sources(layers: &Layers, files: &[(&str, &str)]) -> Vec<SourceFile> {
        let folders = ["files/mod.rs", "trash/mod.rs", "model/mod.rs"].map(|path| (path, ""));
        let all = folders.iter().chain(files);
        all.map(|(path, text)| SourceFile { path: format!("{}{path}", layers.sources), text: (*text).to_owned() })
            .collect()
    }

    fn findings_for(layers: &Layers, files: &[(&str, &str)]) -> Vec<String> {
        check_imports(layers, &graph(&sources(layers, files)))
    }

    #[test]
    fn level_test_is_reported_only_in_a_feature() {
        let code = "if level_of_tables(tables)? < levels::MOUNTS {}";
        let files = sources(&SUPERNODE, &[("files/a.rs", code), ("files/tests.rs", code), ("model/b.rs", code)]);
        assert_eq!(
            check_levels(&files),
            ["layers: supernode/src/files/a.rs:1 tests a feature level; see model/levels.rs"]
        );
    }

    #[test]
    fn import_from_a_higher_layer_is_reported() {
        let downward = [("files/a.rs", "use crate::model::b::B;"), ("model/b.rs", "")];
        assert!(findings_for(&SUPERNODE, &downward).is_empty());
        let upward = [("files/a.rs", ""), ("model/b.rs", "use crate::files::a::A;")];
        assert_eq!(
            findings_for(&SUPERNODE, &upward),
            ["layers: supernode/src/model/b.rs:1 imports supernode/src/files/a.rs from a higher layer"]
        );
    }

    #[test]
    fn feature_that_imports_the_dispatch_layer_is_reported() {
        assert!(findings_for(&SUPERNODE, &[("api.rs", "use crate::files::A;")]).is_empty());
        assert_eq!(findings_for(&SUPERNODE, &[("api.rs", ""), ("files/a.rs", "use crate::api::A;")]).len(), 1);
    }

    #[test]
    fn transfer_that_imports_the_client_through_a_re_export_is_reported() {
        let files = [("lib.rs", "pub use client::Client;"), ("client.rs", ""), ("upload.rs", "use crate::Client;")];
        assert_eq!(
            findings_for(&CLIENT, &files),
            ["layers: client/src/upload.rs:1 imports client/src/client.rs from a higher layer"]
        );
    }

    #[test]
    fn layers_apply_only_to_their_crate() {
        let files = sources(&SUPERNODE, &[("client.rs", ""), ("upload.rs", "use crate::client::Client;")]);
        assert!(CRATES.iter().all(|layers| check_imports(layers, &graph(&files)).is_empty()));
    }

    #[test]
    fn folders_form_a_cycle_although_their_files_do_not() {
        let mut files = vec![("files/a.rs", "use crate::trash::b::B;"), ("trash/b.rs", ""), ("files/d.rs", "")];
        assert!(findings_for(&SUPERNODE, &files).is_empty());
        files.push(("trash/c.rs", "use crate::files::d::D;"));
        let findings = findings_for(&SUPERNODE, &files);
        assert!(matches!(&findings[..], [only] if only.starts_with("layers: cycle files -> trash -> files: ")));
    }
}

//! Compares hand-written pages with the files that they describe.

use std::collections::BTreeSet;

use super::{DIRECTORIES, pages_in, read};

/// The abbreviations of configuration sections in `limits.md`.
const SECTIONS: [(&str, &str); 5] = [
    ("S", "supernode.limits"),
    ("C", "chunkserver.limits"),
    ("D", "chunkserver.data_plane"),
    ("K", "chunkserver.kv"),
    ("G", "gateway.limits"),
];

#[test]
fn index_links_every_page() {
    let index = read("docs/index.md");
    let pages: Vec<String> = DIRECTORIES.into_iter().flat_map(pages_in).collect();
    for page in pages.iter().filter_map(|page| page.strip_prefix("docs/")).filter(|page| *page != "index.md") {
        assert!(index.contains(&format!("]({page})")), "docs/index.md needs a link to {page}");
    }
}

#[test]
fn only_the_upgrade_page_dates_behaviour() {
    let exempt = ["docs/operate/upgrade-and-certificates.md", "docs/performance.md", "docs/contributing.md"];
    let pages = ["docs", "docs/install", "docs/operate", "docs/reference"].into_iter().flat_map(pages_in);
    for page in pages.filter(|page| !exempt.contains(&page.as_str())) {
        let text = read(&page).to_lowercase().split_whitespace().collect::<Vec<_>>().join(" ");
        for prefix in ["feature level ", "release 0.", "version 0."] {
            let is_dated = text.split(prefix).skip(1).any(|rest| rest.starts_with(|next: char| next.is_ascii_digit()));
            assert!(!is_dated, "{page} has a number after {prefix:?}: move that statement to the upgrade page");
        }
    }
}

#[test]
fn changelog_of_this_version_begins_with_upgrade_steps() {
    let changelog = read("CHANGELOG.md");
    let heading = format!("\n## [{}]", env!("CARGO_PKG_VERSION"));
    let (_, entry) = changelog.split_once(&heading).expect("CHANGELOG.md has an entry for this version");
    let first_section = entry.lines().find(|line| line.starts_with('#')).unwrap_or_default();
    assert!(first_section.starts_with("### Upgrade from "), "the entry begins with {first_section:?}");
}

#[test]
fn limits_name_the_section_of_each_key() {
    let limits = read("docs/reference/limits.md");
    let known = configuration_keys();
    for (letter, section) in SECTIONS {
        for rest in limits.split(&format!(" {letter} `")).skip(1) {
            let key = format!("{section}.{}", rest.split('`').next().unwrap());
            assert!(known.contains(&key), "limits.md names {key}, which is not in config.yaml");
        }
    }
}

/// The dotted names of all keys in `config.yaml`.
fn configuration_keys() -> BTreeSet<String> {
    let config = read("config.yaml");
    let mut keys = BTreeSet::new();
    let mut path = Vec::new();
    for line in config.lines().filter(|line| !line.trim_start().starts_with('#')) {
        let Some((indented, _)) = line.split_once(':') else { continue };
        let name = indented.trim_start();
        path.truncate((indented.len() - name.len()) / 2);
        path.push(name);
        keys.insert(path.join("."));
    }
    keys
}

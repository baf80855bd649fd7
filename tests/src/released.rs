//! Checks that no part of a released interface disappears (P12).
//!
//! Each file in `tests/released/` lists the items of one interface, one per line. `docs/contributing.md` says when a
//! line may be removed.

use std::collections::BTreeSet;
use std::path::Path;

/// Compares the `current` items of an interface with `tests/released/NAME.txt`. With `DBFS_WRITE_PAGES` in the
/// environment, new items are added to the file.
///
/// # Panics
/// A released item is missing, or a new item is not recorded yet.
pub fn check_released(name: &str, current: impl IntoIterator<Item = String>) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("released/{name}.txt"));
    let text = std::fs::read_to_string(&file).expect("the list of released items can be read");
    let released: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    let current: BTreeSet<String> = current.into_iter().collect();
    let removed: Vec<_> = released.difference(&current).collect();
    assert!(removed.is_empty(), "released {name} were removed or changed; restore them or add aliases: {removed:#?}");
    if std::env::var_os("DBFS_WRITE_PAGES").is_some() {
        let lines: String = current.into_iter().map(|item| item + "\n").collect();
        return std::fs::write(file, lines).expect("the list of released items can be written");
    }
    let added: Vec<_> = current.difference(&released).collect();
    assert!(
        added.is_empty(),
        "record new {name} with `DBFS_WRITE_PAGES=1 cargo test --workspace released_`: {added:#?}"
    );
}

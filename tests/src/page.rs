//! Checks documentation pages that are generated from the code.

use std::path::Path;

/// Compares the page `docs/reference/NAME` with `fresh`. If `DBFS_WRITE_PAGES` is set, writes the page instead.
///
/// # Panics
/// The page differs from `fresh`, or cannot be read or written.
pub fn check_page(name: &str, fresh: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name);
    if std::env::var_os("DBFS_WRITE_PAGES").is_some() {
        return std::fs::write(file, fresh).expect("the page can be written");
    }
    let written = std::fs::read_to_string(file).unwrap_or_default();
    let differs = written.lines().zip(fresh.lines()).find(|(written, fresh)| written != fresh);
    let how = "DBFS_WRITE_PAGES=1 cargo test --workspace --lib --bins reference_page";
    assert!(written == fresh, "docs/reference/{name} is out of date ({differs:?}); regenerate it: {how}");
}

//! The binary under test: the one that cargo built in the profile of the running test.

use std::path::PathBuf;

/// The path of the `dbfs` command. Tests that use it belong to the package `dbfs`, so that cargo builds the binary
/// first.
///
/// # Panics
/// The binary does not exist.
pub fn dbfs_binary() -> PathBuf {
    // target/<profile>/deps/<test> -> target/<profile>/dbfs
    let test = std::env::current_exe().expect("the test executable has a path");
    let profile = test.ancestors().nth(2).expect("test executables are in target/<profile>/deps");
    let binary = profile.join("dbfs");
    assert!(binary.is_file(), "{} is missing: run cargo test -p dbfs", binary.display());
    binary
}

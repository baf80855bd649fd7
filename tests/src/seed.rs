//! The seed of randomized tests.

/// Returns `DBFS_SEED`, which `cargo xtask soak` varies, or else `default`. Prints the seed, so that a failed test
/// shows it.
///
/// # Panics
/// `DBFS_SEED` is not a number.
pub fn seed(default: u64) -> u64 {
    let seed = std::env::var("DBFS_SEED").map_or(default, |text| text.parse().expect("DBFS_SEED is a number"));
    eprintln!("DBFS_SEED={seed}");
    seed
}

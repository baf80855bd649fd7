//! Measures the comparison of an inventory of a million replicas:
//! `cargo bench -p dbfs-chunkserver --features measurements --bench inventory`.

fn main() {
    dbfs_chunkserver::measure_inventory();
}

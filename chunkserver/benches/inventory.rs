//! Measures how long it takes to compare an inventory of a million replicas with the cluster's metadata:
//! `cargo bench -p dbfs-chunkserver --features measurements --bench inventory`.

fn main() {
    dbfs_chunkserver::measure_inventory();
}

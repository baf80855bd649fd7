//! What `df` shows without a quota.

use dbfs_tests::{Installation, Shape, until};
use proto::mounts::v1::LookupRequest;

use super::driver::block_on;
use crate::clients::connect;
use crate::placement::set_capacity;

#[test]
fn single_node_offers_its_capacity_for_one_replica() {
    let mut installation = Installation::start(Shape { supernodes: 1, clusters: 1, nodes: 1 });
    set_capacity(&mut installation, "alpha-1", "512MiB");
    let client = block_on(connect(&installation));
    let lookup = LookupRequest { path: "/admin".to_owned(), in_place: true, ..Default::default() };
    let bucket = block_on(client.mounts().lookup(lookup)).unwrap().node.unwrap().inode.unwrap();
    let total_bytes = until("the report of the new capacity", || {
        let space = block_on(client.mounts().space(bucket.number)).ok()?;
        (space.total_bytes <= 512 << 20).then_some(space.total_bytes)
    });
    // The disk keeps a reserve of 256 MiB, and room for one chunk.
    assert_eq!(total_bytes, (512 - 256 - 64) << 20);
}

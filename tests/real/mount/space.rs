//! What `df` shows without a quota, and the space of removed files.

use dbfs_tests::{Installation, Shape, until};
use mount::Errno;
use proto::mounts::v1::LookupRequest;

use super::driver::{Driver, READ, block_on};
use super::{User, random_bytes};
use crate::clients::connect;
use crate::placement::set_capacity;

#[test]
fn single_node_offers_its_capacity_for_one_replica() {
    let mut installation = Installation::start(Shape::SMALLEST);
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

#[test]
fn removed_file_stays_readable_while_it_is_open_and_gives_way_once_it_is_closed() {
    User::in_each_mode("open-trash", |user, mode| {
        user.set_bucket("--quota 2MiB");
        let (old, new) = (random_bytes(800 << 10, 1), random_bytes(1400 << 10, 2));
        let removals: [fn(&Driver); 2] = [|it| it.remove("old").unwrap(), |it| it.rename("empty", "old").unwrap()];
        let mount = user.mount(mode);
        for remove in removals {
            mount.write("old", &old).unwrap();
            mount.write("empty", b"").unwrap();
            mount.sync().unwrap();
            let reader = mount.open("old", READ).unwrap();
            remove(&mount);
            let refused = mount.write("new", &new).and_then(|()| mount.sync());
            assert!(reader.read_at(0, old.len()).is_ok_and(|read| read == old));
            assert_eq!(refused, Err(Errno::DQUOT));
            reader.close().unwrap();
            mount.write("new", &new).unwrap();
            mount.sync().unwrap();
            mount.remove("new").unwrap();
        }
    });
}

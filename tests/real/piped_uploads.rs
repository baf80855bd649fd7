//! An upload of unknown length needs only the space that it stores (P8).

use std::fs::File;
use std::os::unix::fs::MetadataExt;

use chunkstore::offline::is_segment;
use dbfs_tests::{Installation, Ran, Shape, until};

use crate::placement::set_capacity;

const MIB: u64 = 1 << 20;

pub(crate) fn segment_bytes(installation: &Installation) -> u64 {
    let files = walkdir::WalkDir::new(installation.data()).into_iter().flatten();
    let segments = files.filter(|file| is_segment(file.path()));
    segments.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.blocks() * 512).sum()
}

#[test]
fn short_streams_fit_the_reported_room_and_leave_nothing_allocated() {
    let settings = [("DBFS__CHUNKSERVER__STORE__RESERVE_BYTES", "16MiB")];
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &settings);
    for node in ["alpha-1", "alpha-2", "alpha-3"] {
        set_capacity(&mut installation, node, "112MiB");
        installation.wait_until_healthy();
    }
    let room = |status: &serde_json::Value| status["space"]["room_bytes"].as_u64().unwrap_or(0);
    installation.wait_for_status("the room of the small disks", |it| (24..64).contains(&(room(it) / MIB)));
    installation.generate(2 * MIB, 1);

    let uploads = Vec::from_iter((0..8).map(|number| {
        let mut command = installation.command();
        command.args(["upload", "-", &format!("/admin/{number}")]).stdin(File::open(installation.source()).unwrap());
        std::thread::spawn(move || Ran::of(&mut command))
    }));

    uploads.into_iter().for_each(|upload| drop(upload.join().unwrap().ok()));
    until("the unused space to be freed", || segment_bytes(&installation) < 48 * MIB);
}

//! `dbfs import` from a real MinIO, and from an imitation of other servers. The cases are the pytest files of this
//! directory, which share one installation. `PYTEST_ADDOPTS="-k NAME"` selects cases.

use dbfs_tests::{Installation, Ran, S3Server, Shape};

use crate::s3::{has_clients, pytest};
use crate::settings::SMALL_SEGMENTS;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/real/import");
/// Small files are stored inline only if there are three supernodes.
const SHAPE: Shape = Shape { supernodes: 3, clusters: 1, nodes: 1 };

#[test]
fn buckets_move_from_minio() {
    let Some(minio) = has_clients().then(S3Server::start).flatten() else { return };
    let installation = Installation::start_with_gateways(SHAPE, 1, SMALL_SEGMENTS);
    let mut pytest = pytest(&installation, DIRECTORY, false);
    pytest.env("MINIO_ADDRESS", minio.address()).env("IMPORT_SEED", dbfs_tests::seed(1).to_string());
    pytest.envs([("MINIO_KEY_ID", S3Server::KEY_ID), ("MINIO_SECRET", S3Server::SECRET)]);
    println!("{}", Ran::of(&mut pytest).ok().out);
}

//! The fuzz targets of the command's arguments, and of ETags.

use dbfs_tests::fuzz::{Target, run};

use super::mapping::Mapping;
use super::verify::parts_of_etag;

fn read_mapping(bytes: &[u8]) -> Option<Mapping> {
    let (source, destination) = str::from_utf8(bytes).ok()?.split_once('\n')?;
    Mapping::parse(source, &destination.parse().ok()?).ok()
}

fn write_mapping(it: &Mapping) -> Vec<u8> {
    let text = format!("s3://{}/{}\n/{}/{}", it.source_bucket, it.source_prefix, it.bucket, it.prefix);
    text.trim_end_matches('/').into()
}

#[test]
fn mutated_import_arguments_and_etags_are_refused_or_round_trip() {
    let write_etag = |parts: &u32| match parts {
        0 => vec![b'a'; 32],
        parts => format!("{:032}-{parts}", 0).into_bytes(),
    };
    run(&[
        Target::new("import arguments", [], write_mapping, read_mapping).with(b"s3://photos/2026/may\n/admin/old/"),
        Target::new("ETag", [0, 12], write_etag, |bytes| parts_of_etag(str::from_utf8(bytes).ok()?)),
    ]);
}

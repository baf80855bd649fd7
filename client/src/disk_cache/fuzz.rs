//! Fuzz targets for the files of the disk cache, and for their names.

use std::io::{Read, Write};

use common::ids::{AttemptId, Epoch};
use dbfs_tests::fuzz::{Target, run};

use super::file::{Blocks, PieceFile, key_of, name_of};
use crate::buffer::BufferPool;

const KEY: AttemptId = AttemptId::new(Epoch::new(1), 2);
const CONTENT: &[u8] = &[9; 5000];

fn example() -> Vec<u8> {
    let mut file = tempfile::tempfile().unwrap();
    PieceFile::new(file.try_clone().unwrap(), KEY).write(0, &[CONTENT.into()]).unwrap();
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).unwrap();
    bytes
}

fn is_readable(bytes: &[u8]) -> bool {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    let blocks = Blocks { offset: 0, length: CONTENT.len() as u32, wanted_bytes: 0 };
    let frames = PieceFile::new(file, KEY).read(blocks, &BufferPool::default()).ok().flatten();
    frames.inspect(|frames| assert_eq!(frames.concat(), CONTENT)).is_some()
}

#[test]
fn mutated_pieces_are_read_unchanged_or_are_refused() {
    let parse_name = |name: &[u8]| key_of(std::str::from_utf8(name).ok()?);
    run(&[
        Target::parser("cached piece", [example()], is_readable).slow(),
        Target::new("name of a cached piece", [KEY], |key| name_of(*key).into_bytes(), parse_name),
    ]);
}

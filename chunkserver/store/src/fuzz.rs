//! The fuzz targets of this crate: all decoders of on-disk data. The files of `mounts.rs` need no target, because any
//! byte string is a valid path.

use common::checksum::crc64;
use common::disk::PAGE_BYTES;
use common::ids::{AttemptId, ClusterId, DiskId, Epoch, Generation, NodeId, ReplicaId};
use dbfs_tests::fuzz::{Target, run};

use crate::index::{HoleBytes, JournalEntry, SegmentId};
use crate::record::tests::{header, place, trailer};
use crate::record::{Header, Trailer};
use crate::schema::{finish_head, positional_checksum};
use crate::segment::{Owner, SegmentName, decode_head, encode_head};
use crate::{checkpoint_file, checkpoint_holes, disk_identity, journal};

const DISK: DiskId = DiskId::new([3; 16]);
const SEGMENT: SegmentName = SegmentName { id: SegmentId(7), seed: 0xfeed };

fn owner() -> Owner {
    Owner { cluster: ClusterId::new([1; 16]), node: NodeId::new(2), disk: DISK }
}

fn journal_entries() -> Vec<JournalEntry> {
    let replica = |number| ReplicaId::new(AttemptId::new(Epoch::new(1), 2), Generation::new(number));
    vec![JournalEntry::Tombstone(replica(1)), JournalEntry::Epoch(Epoch::new(9)), JournalEntry::Suspect(replica(2))]
}

/// Formatting a parsed name must give the original name. Otherwise the store would open the file under the wrong name.
fn file_name(bytes: &[u8]) -> Option<String> {
    let name = std::str::from_utf8(bytes).ok()?;
    let known = SegmentName::parse(name).map(SegmentName::file_name);
    let known = known.or_else(|| journal::parse_name(name).map(journal::file_name));
    let known = known.or_else(|| checkpoint_file::parse_name(name).map(checkpoint_file::file_name))?;
    assert_eq!(known, name);
    Some(known)
}

fn reseal_trailer(bytes: &[u8]) -> Vec<u8> {
    let mut body = bytes.to_vec();
    body.resize(Trailer::announced_bytes(bytes).unwrap_or(bytes.len() + 8) - 8, 0);
    let sum = positional_checksum(place().seed, place().offset, &body);
    [&body[..], &sum.to_be_bytes()].concat()
}

fn reseal_page(bytes: &[u8]) -> Vec<u8> {
    let mut body = bytes.to_vec();
    body.resize(PAGE_BYTES - 8, 0);
    let sum = positional_checksum(journal::seed(DISK, 3), 4096, &body);
    [&body[..], &sum.to_be_bytes()].concat()
}

fn reseal_holes(bytes: &[u8]) -> Vec<u8> {
    let list = &bytes[..bytes.len().saturating_sub(8)];
    [list, &positional_checksum(5, 0, list).to_be_bytes()].concat()
}

fn reseal_identity(bytes: &[u8]) -> Vec<u8> {
    let end = bytes.windows(7).position(|text| text == b"check: ");
    let body = &bytes[..end.unwrap_or(bytes.len())];
    [body, format!("check: {:016x}\n", crc64(body)).as_bytes()].concat()
}

#[test]
fn mutated_disk_formats_decode_unchanged_or_are_refused() {
    let names = [SEGMENT.file_name(), journal::file_name(0xa), checkpoint_file::file_name(0xb)];
    run(&[
        Target::new("file name", names, |name| name.clone().into_bytes(), file_name),
        Target::protected(
            "identity",
            [owner()],
            |owner| disk_identity::encode(*owner).as_slice().to_vec(),
            |bytes| disk_identity::parse(bytes).ok(),
            reseal_identity,
        ),
        Target::protected(
            "segment head",
            [owner()],
            |owner| encode_head(SEGMENT, *owner),
            |bytes| decode_head(bytes, SEGMENT).ok(),
            |bytes| finish_head(bytes.to_vec(), SEGMENT.seed, 0),
        ),
        Target::protected(
            "record header",
            [header()],
            |header| header.encode(place()),
            |bytes| Header::decode(bytes, place()).ok(),
            |bytes| finish_head(bytes.to_vec(), place().seed, place().offset),
        ),
        Target::protected(
            "record trailer",
            [trailer()],
            |trailer| trailer.encode(place()),
            |bytes| Trailer::decode(bytes, place()).ok(),
            reseal_trailer,
        ),
        Target::protected(
            "journal page",
            [journal_entries()],
            |notes| journal::encode_page(DISK, 3, 4096, notes),
            |bytes| journal::decode_page(DISK, 3, 4096, bytes).ok(),
            reseal_page,
        ),
        Target::protected(
            "checkpoint",
            [checkpoint_file::tests::snapshot()],
            checkpoint_file::tests::encode,
            checkpoint_file::tests::decode,
            checkpoint_file::tests::reseal,
        ),
        Target::protected(
            "holes of a checkpoint",
            [HoleBytes::from([(header().meta.replica, 1 << 16)])],
            |holes| checkpoint_holes::encode(holes, 5),
            |bytes| checkpoint_holes::decode(bytes, 5),
            reseal_holes,
        ),
    ]);
}

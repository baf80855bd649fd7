//! Compares a content with a plain file, and moves its changes between versions.

use bytes::Bytes;
use proptest::prelude::{Strategy, prop, prop_oneof, proptest};

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Write(u64, usize),
    Append(usize),
    Zero(u64, u64),
    Truncate(u64),
    Spill,
    Submission,
    Publish,
}

/// Offsets near the start, and near the end of the first block.
fn offset() -> impl Strategy<Value = u64> {
    prop_oneof![4 => 0..40_u64, 1 => BLOCK_BYTES - 20..BLOCK_BYTES + 20]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (offset(), 1..30_usize).prop_map(|(offset, length)| Step::Write(offset, length)),
        2 => (1..30_usize).prop_map(Step::Append),
        1 => (offset(), offset()).prop_map(|(start, end)| Step::Zero(start, end)),
        1 => offset().prop_map(Step::Truncate),
        3 => prop::sample::select(vec![Step::Spill, Step::Submission, Step::Publish]),
    ]
}

fn read(content: &Content, base: &[u8]) -> Vec<u8> {
    let part = |Extent { data, skip, length, .. }| match data {
        Data::Zeros => vec![0; length as usize],
        Data::Memory(block) => block.as_slice()[skip as usize..][..length as usize].to_vec(),
        Data::Disk(block) => block.read(skip, length).unwrap().to_vec(),
        Data::Base => base[skip as usize..][..length as usize].to_vec(),
        Data::Sent(_) => unreachable!("the test sends nothing"),
    };
    content.view(0..u64::MAX).extents.into_iter().map(part).collect::<Vec<_>>().concat()
}

#[test]
fn small_appends_need_one_extent_per_block() {
    let staging = Staging::new("unused".into(), u64::MAX, 0);
    let mut content = Content::default();
    while content.size <= BLOCK_BYTES {
        content.write(content.size, &[1; 5000], &staging);
    }
    let ranges: Vec<_> = content.extents().map(|extent| extent.range()).collect();
    assert_eq!(ranges, [0..BLOCK_BYTES, BLOCK_BYTES..content.size]);
    assert!(content.view(7..7).extents.is_empty());
}

#[test]
fn shared_block_leaves_memory_once_every_content_uses_its_disk_copy() {
    let directory = tempfile::tempdir().unwrap();
    let staging = Staging::new(directory.path().join("staging"), 0, u64::MAX);
    let mut content = Content::default();
    content.write(2, b"abcde", &staging);
    let mut submission = content.freeze();
    content.write(4, b"X", &staging);
    content.memory_blocks().for_each(|block| block.copy_to_disk().unwrap());
    content.use_disk_copies();
    assert!(staging.memory_bytes() > 0);
    submission.use_disk_copies();
    assert_eq!(staging.memory_bytes(), 0);
    assert_eq!(staging.disk_bytes(), 2 * 4096);
    assert_eq!(read(&submission, &[]), b"\0\0abcde");
    assert_eq!(read(&content, &[]), b"\0\0abXde");
}

#[test]
fn block_that_grows_loses_its_disk_copy() {
    let directory = tempfile::tempdir().unwrap();
    let staging = Staging::new(directory.path().join("staging"), 0, u64::MAX);
    let mut content = Content::default();
    content.write(0, b"abc", &staging);
    content.memory_blocks().for_each(|block| block.copy_to_disk().unwrap());
    content.write(3, b"de", &staging);
    content.use_disk_copies();
    assert_eq!(staging.disk_bytes(), 0);
    assert_eq!(read(&content, &[]), b"abcde");
}

fn merged(size: u64) -> Progress {
    Progress { base: Base::new(1, Bytes::new(), size, Default::default()).into(), rest: None, is_merged: true }
}

fn stored(size: u64) -> (Content, Arc<Staging>) {
    let mut content = Content::default();
    content.move_to(&merged(size).base);
    (content, Staging::new("unused".into(), u64::MAX, 0))
}

#[test]
fn unstored_records_move_to_the_end_of_a_longer_or_shorter_version() {
    let (mut content, staging) = stored(4);
    content.append(b"ab", false, &staging);
    let taken = content.freeze();
    content.append(b"c", false, &staging);
    content.advance(&taken, &Progress { rest: Some(5), ..merged(7) });
    assert_eq!(read(&content, b"....xxa"), b"....xxabc");
    content.move_to(&merged(0).base);
    content.append(b"d", false, &staging);
    assert_eq!(read(&content, b""), b"bcd");
}

#[test]
fn merge_keeps_the_written_bytes_but_not_the_gaps() {
    let (mut content, staging) = stored(1);
    content.write(2, b"a", &staging);
    content.write(6, b"b", &staging);
    content.move_to(&merged(5).base);
    assert_eq!(read(&content, b"xx\0xx"), b"xxaxx\0b");
}

#[test]
fn write_into_records_that_have_moved_keeps_the_earlier_base() {
    let (mut content, staging) = stored(1);
    content.append(b"ab", false, &staging);
    let taken = content.freeze();
    content.write(1, b"A", &staging);
    content.advance(&taken, &merged(9));
    assert_eq!((content.base.size, read(&content, b".")), (1, b".Ab".to_vec()));
}

proptest! {
    #[test]
    fn only_an_oversized_record_is_cut(lengths in prop::collection::vec(prop_oneof![9 => 1..=128_u64, 1 => 129..900_u64], 1..20)) {
        let (mut content, staging) = stored(3);
        let mut atomic = Vec::new();
        for kib in lengths {
            atomic.extend((kib <= 128).then(|| content.size + 1..content.size + (kib << 10)));
            content.append(&vec![0; (kib << 10) as usize], false, &staging);
        }
        while content.is_dirty() {
            let end = content.end_of_appends(proto::mounts::PATCH_BYTES_MAX as u64);
            assert!(end > content.base.size && !atomic.iter().any(|append| append.contains(&end)));
            let taken = content.freeze();
            content.advance(&taken, &Progress { rest: (end < taken.size).then_some(end), ..merged(end) });
        }
    }

    #[test]
    fn content_and_snapshots_equal_a_plain_file(steps in prop::collection::vec(step(), 1..25)) {
        let directory = tempfile::tempdir().unwrap();
        let staging = Staging::new(directory.path().join("staging"), u64::MAX, u64::MAX);
        let mut content = Content::default();
        let mut model = Vec::new();
        let mut base = Vec::new();
        let mut submission: Option<(Content, Vec<u8>)> = None;
        for (number, step) in steps.into_iter().enumerate() {
            match step {
                Step::Write(offset, length) => {
                    let bytes = vec![number as u8 + 1; length];
                    let at = offset as usize;
                    content.write(offset, &bytes, &staging);
                    model.append(&mut vec![0; (at + length).saturating_sub(model.len())]);
                    model[at..at + length].copy_from_slice(&bytes);
                }
                Step::Append(length) => {
                    let bytes = vec![number as u8 + 1; length];
                    content.append(&bytes, false, &staging);
                    model.extend(bytes);
                }
                Step::Zero(start, end) if start < end && end <= content.size => {
                    content.zero(start..end);
                    model[start as usize..end as usize].fill(0);
                }
                Step::Zero(..) => {}
                Step::Truncate(size) => {
                    content.truncate(size);
                    model.truncate(size as usize);
                    model.append(&mut vec![0; size as usize - model.len()]);
                }
                Step::Spill => {
                    for extent in content.clone().extents() {
                        let Data::Memory(block) = &extent.data else { continue };
                        let spilled = staging.spill(&block.as_slice()[extent.skip as usize..][..extent.length as usize]);
                        content.relocate(&extent, Data::Disk(spilled.unwrap().into()));
                    }
                }
                Step::Submission => submission = Some((content.freeze(), model.clone())),
                Step::Publish => {
                    let Some((taken, expected)) = submission.take() else { continue };
                    assert!(read(&taken, &base) == expected);
                    assert!(!taken.extends_base() || expected.starts_with(&base));
                    content.advance(&taken, &Progress { is_merged: false, ..merged(taken.size) });
                    base = expected;
                }
            }
            assert!(read(&content, &base) == model);
        }
        drop((content, submission));
        assert_eq!((staging.memory_bytes(), staging.disk_bytes()), (0, 0));
    }
}

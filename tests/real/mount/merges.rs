//! The writes of several mounts merge unless they overlap or truncate.

use mount::{AttributeChange, Errno};

use super::driver::{Driver, OpenFile, UPDATE};
use super::sharing::two_mounts;
use super::{Mode, SIZES, User, assert_same, random_bytes};

pub(super) fn truncate(file: &OpenFile, size: usize) {
    file.set_attributes(AttributeChange { size: Some(size as u64), ..AttributeChange::default() }).unwrap();
}

/// Each mount fills its own stripe of one file at the same time, in two writes of `length` bytes with an `fsync` each.
pub(super) fn check_stripes(mounts: &[Driver], length: usize, is_preallocated: bool) {
    let name = format!("{length}-{is_preallocated}");
    let content = random_bytes(2 * length * mounts.len(), 1);
    let new = mounts[0].create(&name, UPDATE).unwrap();
    truncate(&new, if is_preallocated { content.len() } else { 0 });
    new.close().unwrap();
    let files: Vec<_> = mounts.iter().map(|mount| mount.open(&name, UPDATE).unwrap()).collect();
    std::thread::scope(|scope| {
        for (stripe, file) in files.into_iter().enumerate() {
            let content = &content;
            scope.spawn(move || {
                for offset in [2 * stripe * length, (2 * stripe + 1) * length] {
                    file.write_at(offset, &content[offset..][..length]).unwrap();
                    file.fsync().unwrap();
                }
                file.close().unwrap();
            });
        }
    });
    assert_same(&mounts[0].read(&name).unwrap(), &content, &name);
}

#[test]
fn disjoint_writes_of_three_mounts_merge_at_any_size() {
    let user = User::new("stripes");
    let mounts = [Mode::Shared; 3].map(|mode| user.mount(mode));
    for length in [3, 20_001, 500_001] {
        [false, true].into_iter().for_each(|is_preallocated| check_stripes(&mounts, length, is_preallocated));
    }
}

#[test]
fn streamed_write_merges_into_a_renamed_file_without_being_sent_twice() {
    let user = User::new("streamed-merge");
    let [one, other] = two_mounts(&user);
    let content = random_bytes(21 << 20, 1);
    let file = one.create("f", UPDATE).unwrap();
    file.write_at(10, &content[10..]).unwrap();
    other.write("f", &content[..10]).unwrap();
    other.rename("f", "moved").unwrap();
    file.close().unwrap();
    user.assert_stored("moved", &content);
    assert_eq!(one.filesystem.statistics().uploaded_bytes, content.len() as u64);
}

#[test]
fn overlap_of_one_byte_or_a_truncation_gives_a_conflict_copy() {
    let user = User::new("overlaps");
    let [one, other] = two_mounts(&user);
    // Each change writes a range, or with an empty one truncates.
    let cases = [[0..11, 10..20], [0..500_000, 10..11], [10..11, 0..500_000], [90..90, 0..10], [0..10, 90..90]];
    for (index, changes) in cases.into_iter().enumerate() {
        let name = format!("{index}");
        let mut contents = [(); 2].map(|()| vec![9; SIZES[1]]);
        one.write(&name, &contents[0]).unwrap();
        let files = [&one, &other].map(|mount| mount.open(&name, UPDATE).unwrap());
        for (writer, range) in changes.into_iter().enumerate() {
            let content = &mut contents[writer];
            if range.is_empty() {
                content.truncate(range.end);
                truncate(&files[writer], range.end);
            } else {
                content.resize(content.len().max(range.end), 0);
                content[range.clone()].fill(writer as u8 + 1);
                files[writer].write_at(range.start, &content[range]).unwrap();
            }
        }
        assert_eq!(files.map(OpenFile::close), [Ok(()), Err(Errno::STALE)], "case {index}");
        let copy = user.paths().into_iter().find(|it| it.starts_with(&format!("{index}.conflict-other-")));
        user.assert_stored(&name, &contents[0]);
        user.assert_stored(&copy.unwrap(), &contents[1]);
    }
}

#[test]
fn write_is_not_merged_into_a_rewritten_file_that_has_the_same_bytes_there() {
    let user = User::new("generations");
    let [one, other] = two_mounts(&user);
    for size in SIZES {
        let name = size.to_string();
        let contents = [1, 2].map(|seed| [b"same header".to_vec(), random_bytes(size, seed)].concat());
        user.upload(&name, &contents[0]);
        let file = one.open(&name, UPDATE).unwrap();
        file.write_at(0, b"edit").unwrap();
        other.write(&name, &contents[1]).unwrap();
        assert_eq!(file.close(), Err(Errno::STALE), "{size} bytes");
        user.assert_stored(&name, &contents[1]);
    }
}

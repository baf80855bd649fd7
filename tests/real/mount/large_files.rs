//! Large files need neither a full transfer for a small change, nor local space for their content (P10).

use std::time::Duration;

use common::units::ByteCount;

use super::driver::{APPEND, REPLACE, UPDATE};
use super::merges::truncate;
use super::{Mode, User, assert_same, limit_space, random_bytes};
use crate::settings::CHUNK;

const MIB: usize = 1 << 20;

#[test]
fn small_change_is_one_patch_and_a_larger_one_uploads_its_chunks() {
    User::in_each_mode("patch", |user, mode| {
        let mut content = random_bytes(2 * CHUNK as usize + 100, 1);
        user.upload("f", &content);
        let mount = user.mount(mode);
        let (file, offset) = (mount.open("f", UPDATE).unwrap(), CHUNK as usize + 5);
        content[offset..][..MIB].fill(7);
        file.write_at(offset, &content[offset..][..MIB]).and(file.fsync()).unwrap();
        assert_eq!(mount.filesystem.statistics().uploaded_bytes, CHUNK);

        file.punch_hole(9, MIB).unwrap();
        content[9..][..MIB].fill(0);
        for size in [content.len() - 200, content.len()] {
            truncate(&file, size);
            content.resize(size, 0);
        }
        file.write_at(offset, b"new").unwrap();
        content[offset..][..3].copy_from_slice(b"new");
        file.fsync().unwrap();
        let log = mount.open("f", APPEND).unwrap();
        log.append(b"end").unwrap();
        content.extend(b"end");
        log.close().unwrap();
        mount.sync().unwrap();
        let sent = mount.filesystem.statistics();
        assert_eq!((sent.patches, sent.uploaded_bytes), (2, CHUNK + 6));
        user.assert_stored("f", &content);
    });
}

#[test]
fn file_may_exceed_memory_and_staging_space() {
    User::in_each_mode("stream", |user, mode| {
        let mount = user.mount_with(mode, limit_space);
        let (file, mut content) = (mount.create("f", REPLACE).unwrap(), random_bytes(18 * MIB + 7, 1));
        for (index, part) in content.chunks(MIB).enumerate() {
            file.write_at(index * MIB, part).unwrap();
            let statistics = mount.filesystem.statistics();
            // A write is admitted while memory is within its limit.
            assert!(statistics.memory_bytes <= 4 << 20 && statistics.staging_bytes <= 4 << 20, "{statistics:?}");
        }
        file.write_at(0, b"header").unwrap();
        content[..6].copy_from_slice(b"header");
        for offset in [0, 4 * MIB - 50, 18 * MIB - 93] {
            assert_same(&file.read_at(offset, 100).unwrap(), &content[offset..][..100], "the open file");
        }
        assert!(user.paths().is_empty() || user.stat("f").size().get() == 0, "a partial file was published");
        file.close().unwrap();
        mount.unmount();
        user.assert_stored("f", &content);
    });
}

#[test]
fn write_that_fits_a_quarter_of_the_memory_is_not_streamed() {
    let user = User::new("unstreamed");
    let mount = user.mount_with(Mode::Shared, |it| it.flush_interval = Duration::ZERO);
    let file = mount.create("f", REPLACE).unwrap();
    // A stream would have to finish some chunks to accept this many.
    for index in 0..32 {
        file.write_at(index * MIB, &vec![7; MIB]).unwrap();
    }
    assert_eq!(mount.filesystem.statistics().uploaded_bytes, 0);
    file.close().unwrap();
    assert_eq!(user.stat("f").size(), ByteCount::mib(32));
}

#[test]
fn sparse_file_sends_only_its_data() {
    User::in_each_mode("sparse", |user, mode| {
        let mount = user.mount(mode);
        let data = random_bytes(300_000, 1);
        let offsets = [1, 9 * MIB, 30 * MIB];
        let file = mount.create("image", REPLACE).unwrap();
        offsets.into_iter().for_each(|offset| file.write_at(offset, &data).unwrap());
        truncate(&file, 40 * MIB);
        file.close().and(mount.sync()).unwrap();
        assert_eq!(mount.filesystem.statistics().uploaded_bytes, 900_000);
        let mut content = vec![0; 40 * MIB];
        offsets.into_iter().for_each(|offset| content[offset..][..data.len()].copy_from_slice(&data));
        user.assert_stored("image", &content);

        // An upload would have to send the holes that are not folded yet.
        let file = mount.open("image", UPDATE).unwrap();
        truncate(&file, 64 * MIB);
        file.fsync().unwrap();
        offsets.into_iter().for_each(|offset| file.write_at(offset + 5, &data).unwrap());
        file.fsync().unwrap();
        assert_eq!(mount.filesystem.statistics().uploaded_bytes, 1_800_000);
        for offset in offsets {
            assert_same(&file.read_at(offset + 5, data.len()).unwrap(), &data, "the image");
        }
    });
}

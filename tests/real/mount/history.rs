//! What saves through a mount leave in the trash and the history, and what they keep of a file.

use super::driver::{Driver, OpenFile, UPDATE, block_on};
use super::merges::truncate;
use super::{SIZES, User, assert_same, random_bytes};
use crate::interfaces::s3::elements;
use crate::old_reader::OldReader;

/// Saves `in-place` and `by-rename` once for each of [`SIZES`], and uses a temporary file as often.
fn save_repeatedly(user: &User, mount: Driver) {
    for size in SIZES {
        let content = random_bytes(size, 1);
        for path in ["in-place", "new", "temporary"] {
            mount.write(path, &content).unwrap();
        }
        mount.sync().unwrap();
        mount.rename("new", "by-rename").unwrap();
        mount.remove("temporary").unwrap();
    }
    mount.unmount();
    assert_eq!(user.paths(), ["by-rename", "in-place"]);
}

fn upload_originals(user: &User) {
    ["in-place", "by-rename"].into_iter().for_each(|path| user.upload(path, b"original"));
}

/// The keys and sizes of all versions, without delete markers.
fn versions(user: &User) -> Vec<(String, usize)> {
    let all = block_on(user.client.versions().list_below(&user.path(""), None).all()).unwrap();
    all.into_iter().filter(|it| !it.delete_marker).map(|it| (it.key, it.size.get() as usize)).collect()
}

/// The sizes of the versions of `key`, oldest first.
fn sizes_of(user: &User, key: &str) -> Vec<usize> {
    versions(user).into_iter().rev().filter(|(name, _)| name == key).map(|(_, size)| size).collect()
}

#[test]
fn every_stored_save_reaches_the_trash() {
    User::in_each_mode("trash", |user, mode| {
        upload_originals(user);
        save_repeatedly(user, user.mount(mode));
        let trash = block_on(user.client.trash().list(&user.path("")).all()).unwrap();
        let replaced = [8, SIZES[0], SIZES[1]];
        for (name, expected) in [("in-place", replaced), ("by-rename", replaced), ("temporary", SIZES)] {
            let items = trash.iter().rev().filter(|item| item.path == user.path(name));
            assert_eq!(Vec::from_iter(items.map(|item| item.size.unwrap().get() as usize)), expected, "{name}");
        }
    });
}

#[test]
fn history_has_every_closed_file_even_if_the_next_save_is_queued_too() {
    User::in_each_mode("history", |user, mode| {
        user.set_bucket("--versioning on");
        let mount = user.mount(mode);
        mount.write("reopened", b"0").and(mount.link("reopened", "link")).unwrap();
        for size in 2..=4 {
            mount.write("truncated", &vec![1; size]).unwrap();
        }
        for size in 2..=4 {
            let file = mount.open("reopened", UPDATE).unwrap();
            file.write_at(0, &vec![size as u8; size]).and(file.close()).unwrap();
        }
        for size in 2..=4 {
            mount.write("new", &vec![1; size]).and(mount.rename("new", "renamed")).unwrap();
        }
        for size in 2..=4 {
            mount.write("removed", &vec![1; size]).and(mount.remove("removed")).unwrap();
        }
        mount.unmount();
        assert_eq!(["truncated", "renamed", "removed"].map(|key| sizes_of(user, key)), [[2, 3, 4]; 3]);
        assert_eq!(["reopened", "link"].map(|key| sizes_of(user, key)), [[1, 2, 3, 4]; 2]);
        assert_eq!(sizes_of(user, "new"), [0; 0]);
    });
}

#[test]
fn open_file_leaves_only_the_states_before_a_truncation_and_another_writer() {
    User::in_each_mode("intermediate", |user, mode| {
        user.set_bucket("--versioning on");
        let mount = user.mount(mode);
        let store = |file: &OpenFile, size| file.write_at(0, &vec![size as u8; size]).and(file.fsync()).unwrap();
        let file = mount.create("db", UPDATE).unwrap();
        (1..=3).for_each(|size| store(&file, size));
        truncate(&file, 0);
        (4..=6).for_each(|size| store(&file, size));
        let other = mount.open("db", UPDATE).unwrap();
        (7..=9).for_each(|size| store(&other, size));
        assert_eq!(sizes_of(user, "db"), [3, 6, 9]);
    });
}

#[test]
fn object_lock_keeps_every_version() {
    User::in_each_mode("object-lock", |user, mode| {
        user.set_bucket("--object-lock");
        save_repeatedly(user, user.mount(mode));
        let versions = versions(user);
        for key in ["in-place", "by-rename", "temporary"] {
            assert!(SIZES.iter().all(|size| versions.contains(&(key.to_owned(), *size))), "{key}: {versions:?}");
        }
    });
}

#[test]
fn locked_versions_of_both_links_keep_their_bytes_through_later_patches_and_folds() {
    User::in_each_mode("locked-patches", |user, mode| {
        user.set_bucket("--object-lock");
        let old_reader = OldReader::new(user.tenant.installation());
        let mut content = random_bytes(SIZES[1], 1);
        user.upload("f", &content);
        let mount = user.mount(mode);
        mount.link("f", "link").unwrap();
        let file = mount.open("f", UPDATE).unwrap();
        let mut versions = Vec::new();
        for step in 1..=9 {
            let bytes = [step as u8; 300];
            let range = step * 50..step * 50 + bytes.len();
            match step % 3 {
                0 => file.write_at(range.start, &bytes).map(|()| content[range].copy_from_slice(&bytes)),
                1 => file.punch_hole(range.start, range.len()).map(|()| content[range].fill(0)),
                _ => file.append(&bytes).map(|()| content.extend(bytes)),
            }
            .unwrap();
            file.fsync().unwrap();
            for key in ["f", "link"] {
                versions
                    .push((format!("{key}?versionId={}", user.stat(key).version().unwrap().get()), content.clone()));
            }
            if step % 4 == 0 {
                old_reader.fold(user.path("link").as_str());
            }
        }
        let s3 = user.s3();
        versions.iter().for_each(|(target, content)| assert_same(&s3.get(target).body, content, target));
    });
}

#[test]
fn rewrite_keeps_the_tags_and_headers_of_an_object() {
    User::in_each_mode("tags", |user, mode| {
        let s3 = user.s3();
        let kept = [("content-type", "test/type"), ("cache-control", "max-age=7"), ("x-amz-meta-note", "kept")];
        let headers: Vec<_> =
            kept.iter().chain(&[("x-amz-tagging", "tag=7")]).map(|(name, it)| (*name, (*it).to_owned())).collect();
        let mut etag = s3.send("PUT", "f", &headers, b"original").expect(200).header("etag").to_owned();
        let mount = user.mount(mode);
        assert_eq!(mount.xattr("f", "user.note").unwrap(), b"kept");
        for size in SIZES {
            let content = random_bytes(size, 1);
            mount.write("f", &content).unwrap();
            mount.sync().unwrap();
            let object = s3.get("f");
            assert!(object.body == content);
            assert_eq!(kept.map(|(name, _)| (name, object.header(name))), kept);
            assert_eq!(elements(&s3.get("f?tagging").text(), "Value"), ["7"]);
            assert_ne!(std::mem::replace(&mut etag, object.header("etag").to_owned()), etag);
        }
    });
}

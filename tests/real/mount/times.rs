//! Every interface sees the times of a directory, and no mount sees a change that is dated before it could see it.

use mount::{AttributeChange, Time};
use proto::metadata::MODIFIED_NANOS;

use super::delegations::occupy_new;
use super::driver::{Driver, REPLACE, block_on};
use super::{Mode, SIZES, User, random_bytes};
use crate::gateway::web::Web;
use crate::interfaces::s3::elements;

const OLD_NANOS: i64 = 1_000_000_000_000_000_000;

fn date_back(mount: &Driver, path: &str) {
    mount.set_attributes(path, AttributeChange { modified: Some(Time::At(OLD_NANOS)), ..Default::default() }).unwrap();
}

/// The modification time that the client library reports.
fn modified_nanos(user: &User, path: &str) -> i64 {
    let entry = user.stat(path);
    let set = entry.metadata.get(MODIFIED_NANOS).map(|text| text.parse().unwrap());
    set.unwrap_or(proto::mounts::nanos(entry.modified.as_millis()))
}

#[test]
fn new_file_changes_the_time_of_its_directory_in_every_interface() {
    let user = User::new("directory-time");
    let key = user.tenant.run(["--json", "key", "create"]).ok().json();
    let web = Web::new(&user.tenant.installation().gateway_url(0)).with_key(&key).with("Depth", 0);
    let is_old_in_webdav = |path: &str| {
        let reply = web.send("PROPFIND", &format!("/dav{}/", user.path(path)), "");
        elements(&reply.text(), "D:getlastmodified").remove(0).contains("2001")
    };
    let mount = user.mount_with(Mode::NoDelegations, |options| options.cache_ttl = Default::default());
    user.upload("implied/first", b"1");
    mount.make_directory("dated").unwrap();
    date_back(&mount, "dated");
    assert_eq!((modified_nanos(&user, "dated"), is_old_in_webdav("dated")), (OLD_NANOS, true));
    for (directory, file) in [("implied", "implied/new"), ("dated", "dated/new"), ("", "new")] {
        let before = modified_nanos(&user, directory);
        user.upload(file, b"new");
        let after = modified_nanos(&user, directory);
        assert!(after > before && !is_old_in_webdav(directory), "{directory}");
        assert_eq!(after / 1_000_000, mount.stat(directory).unwrap().modified / 1_000_000, "{directory}");
    }
    assert!(user.stat("implied").metadata.is_empty());
}

#[test]
fn copies_keep_the_times_of_directories() {
    let user = User::new("copied-time");
    let key = user.tenant.run(["--json", "key", "create"]).ok().json();
    let web = Web::new(&user.tenant.installation().gateway_url(0)).with_key(&key);
    let mount = user.mount(Mode::NoDelegations);
    user.upload("d/e/f", b"content");
    ["d", "d/e"].into_iter().for_each(|path| date_back(&mount, path));
    let [source, by_command, by_webdav] = ["d", "command", "webdav"].map(|name| user.path(name).to_string());
    user.tenant.run(["cp", "-r", &source, &by_command]).ok();
    web.with("Destination", format!("/dav{by_webdav}/")).send("COPY", &format!("/dav{source}/"), "").expect(201);
    for path in ["command", "command/e", "webdav", "webdav/e"] {
        assert_eq!([mount.stat(path).unwrap().modified, modified_nanos(&user, path)], [OLD_NANOS; 2], "{path}");
    }

    user.upload("command/new", b"new");
    let listed = user.tenant.run(["list", "--sort", "time", user.path("").as_str()]).ok().out;
    assert!(listed.lines().next().unwrap().contains("command"), "{listed}");
    user.tenant.run(["cp", "-r", &source, &by_command]).ok();
    let mode = [(proto::metadata::MODE.to_owned(), "700".to_owned())];
    block_on(user.client.files().update_directory(&user.path("command"), mode.into())).unwrap();
    assert!(modified_nanos(&user, "command") > OLD_NANOS, "an existing directory is dated back");
}

#[test]
fn directory_keeps_the_time_that_was_set_while_a_new_file_was_open() {
    User::in_each_mode("open-new", |user, mode| {
        let mount = user.mount(mode);
        for size in SIZES {
            let directory = size.to_string();
            if mode.has_delegations() {
                occupy_new(&mount, &directory)
            } else {
                mount.make_directory(&directory).unwrap()
            }
            let file = mount.create(&format!("{directory}/new"), REPLACE).unwrap();
            date_back(&mount, &directory);
            file.write_at(0, &random_bytes(size, 1)).and(file.close()).unwrap();
            mount.sync().unwrap();
            assert_eq!(modified_nanos(user, &directory), OLD_NANOS, "{size}");
        }
    });
}

#[test]
fn writer_keeps_its_own_change_times_and_other_mounts_get_those_of_the_commits() {
    const PATHS: [&str; 5] = ["d", "d/small", "d/large", "d/moved", "d/linked"];
    User::in_each_mode("change-time", |user, mode| {
        let mount = user.mount(mode);
        let other = user.mount(Mode::NoDelegations);
        mount.make_directory("d").unwrap();
        ["d/old", "d/first"].into_iter().for_each(|path| mount.write(path, b"old").unwrap());
        let open = [("d/small", SIZES[0]), ("d/large", SIZES[2])].map(|(path, size)| {
            let file = mount.create(path, REPLACE).unwrap();
            file.fsync().and(file.write_at(0, &random_bytes(size, 1))).unwrap();
            file
        });
        mount.sync().unwrap();
        let unseen_until = proto::mounts::nanos(common::time::Clock::real().wall().as_millis());
        open.into_iter().for_each(|file| file.close().unwrap());
        mount.rename("d/old", "d/moved").unwrap();
        mount.link("d/first", "d/linked").unwrap();
        let changed = |mount: &Driver| PATHS.map(|path| mount.stat(path).unwrap().changed);
        let own = changed(&mount);
        mount.sync().unwrap();
        assert!(changed(&other).iter().all(|time| *time > unseen_until), "{:?} {unseen_until}", changed(&other));
        mount.drop_caches();
        assert_eq!(changed(&mount), own);
    });
}

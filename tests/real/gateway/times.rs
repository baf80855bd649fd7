//! People see a file's own modification time, and whatever decides keeps the time of storing (P13).

use std::fs::File;
use std::time::{Duration, UNIX_EPOCH};

use super::Site;
use crate::interfaces::s3::{S3, elements};
use crate::tenant::Tenant;

/// The files of [`store_files`], oldest first, with the time of each.
const FILES: [(&str, &str); 5] = [
    ("moon", "1969-07-20 20:17:40"),
    ("s3cmd", "2001-09-09 01:46:40"),
    ("rclone", "2017-07-14 02:40:00"),
    ("synced", "2019-01-01 00:00:00"),
    ("late", "2250-01-01 00:00:00"),
];

const SET_TO_1900: &str = r#"<propertyupdate xmlns="DAV:" xmlns:Z="urn:schemas-microsoft-com:"><set><prop>
    <Z:Win32LastModifiedTime>Mon, 01 Jan 1900 00:00:00 GMT</Z:Win32LastModifiedTime></prop></set></propertyupdate>"#;

/// Stores [`FILES`] in the directory `d` in another order, and then `plain` without a time.
fn store_files(site: &Site<Tenant>, bucket: &str) -> S3 {
    let s3 = S3::new(&site.installation.installation().s3_url(0), bucket, &site.key);
    let local = site.installation.scratch().join("d");
    std::fs::create_dir(&local).unwrap();
    File::create(local.join("synced")).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(1_546_300_800)).unwrap();
    site.run(&format!("sync --up {} /{bucket}/d", local.display())).ok();
    for (name, seconds) in [("late", "8835955200"), ("moon", "-14182940")] {
        site.web.with("x-oc-mtime", seconds).send("PUT", &format!("/dav/{bucket}/d/{name}"), "x").expect(201);
    }
    s3.send("PUT", "d/rclone", &[("x-amz-meta-mtime", "1500000000.5".into())], b"x").expect(200);
    s3.send("PUT", "d/s3cmd", &[("x-amz-meta-s3cmd-attrs", "gid:0/mtime:1000000000/uid:0".into())], b"x").expect(200);
    site.web.send("PUT", &format!("/api/v1/files/{bucket}/d/plain"), "x").expect(201);
    s3
}

fn names<'a>(paths: impl Iterator<Item = &'a str>) -> String {
    paths.map(|path| path.rsplit('/').next().unwrap()).collect::<Vec<_>>().join(" ")
}

fn printed(site: &Site<Tenant>, line: &str) -> String {
    names(site.run(line).ok().out.lines())
}

/// The names on all pages of a REST listing.
fn listed(site: &Site<Tenant>, query: &str) -> String {
    names(site.web.all_items(query, 2).iter().map(|item| item["path"].as_str().unwrap()))
}

#[test]
fn listings_show_and_sort_by_the_modification_time() {
    let site = Site::shared("mtime-list");
    let s3 = store_files(&site, "mtime-list");
    let listing = site.run("list -l /mtime-list/d").ok().out;
    for (name, time) in FILES {
        assert!(listing.lines().any(|line| line.ends_with(name) && line.contains(time)), "{name}: {listing}");
        let stat = site.run(&format!("stat /mtime-list/d/{name}")).ok().out;
        assert!(stat.lines().any(|line| line.starts_with("  modified") && line.contains(time)), "{stat}");
    }
    assert_eq!(printed(&site, "list /mtime-list/d --sort time"), "late plain synced rclone s3cmd moon");
    assert_eq!(printed(&site, "list /mtime-list/d --sort stored"), "plain s3cmd rclone moon late synced");
    assert_eq!(listed(&site, "list?path=/mtime-list/d&sort=modified"), "synced late moon rclone s3cmd plain");

    let moon = site.run("stat --json /mtime-list/d/moon").ok().json();
    assert_eq!(moon["mtime_millis"], -14_182_940_000_i64);
    assert!(moon["modified_millis"].as_u64().unwrap() > 1_700_000_000_000);
    assert_eq!(site.web.get("/api/v1/stat?path=/mtime-list/d/moon").json(), moon);
    assert!(!s3.get("d/rclone").header("last-modified").contains("2017"));

    site.run("snapshot create mtime-list one").ok();
    // New content without a time is as old as its write, whichever interface has stored the earlier time.
    site.web.send("PUT", "/dav/mtime-list/d/s3cmd", "new").expect(204);
    site.web.send("PUT", "/api/v1/files/mtime-list/d/rclone", "new");
    s3.send("PUT", "d/moon", &[], b"new").expect(200);
    assert_eq!(listed(&site, "list?path=/mtime-list/d&sort=mtime"), "synced plain s3cmd rclone moon late");
    assert_eq!(listed(&site, "list?path=/mtime-list@one/d&sort=mtime"), "moon s3cmd rclone synced plain late");
}

#[test]
fn search_finds_files_by_either_time() {
    let site = Site::shared("mtime-search");
    store_files(&site, "mtime-search");
    for (arguments, expected) in [
        ("--modified-before 2019-01-01", "moon rclone s3cmd"),
        ("--modified-before 1d --no-glob", "moon rclone s3cmd synced"),
        ("s* --modified-after 2019-01-01", "synced"),
        ("--modified-after 1h", "late plain"),
        ("--modified-after 1969-07-20 --modified-before 1969-07-21", "moon"),
        ("* --older 1d", ""),
        ("*m* --newer 1d --modified-before 1d", "moon s3cmd"),
    ] {
        assert_eq!(printed(&site, &format!("search /mtime-search {arguments}")), expected, "{arguments}");
    }
    assert_eq!(site.run("search /mtime-search --modified-after 1d --modified-before 2d").code, 2);
    let query = "search?path=/mtime-search&mtime_after_millis=-1&mtime_before_millis=1546300800000";
    assert_eq!(listed(&site, query), "rclone s3cmd");
}

#[test]
fn webdav_shows_and_sets_times_before_1970() {
    let site = Site::shared("mtime-dav");
    store_files(&site, "mtime-dav");
    let find = |path: &str, body: &str| {
        site.web.with("depth", 1).send("PROPFIND", &format!("/dav/mtime-dav/{path}"), body).expect(207).text()
    };
    let selected = r#"<propfind xmlns="DAV:"><prop><getlastmodified/></prop></propfind>"#;
    for body in ["", selected] {
        let listing = find("d", body);
        let dates = elements(&listing, "D:getlastmodified");
        assert_eq!(dates.len(), 7, "{listing}");
        assert_eq!(dates[1..3], ["Tue, 01 Jan 2250 00:00:00 GMT", "Sun, 20 Jul 1969 20:17:40 GMT"]);
        assert_eq!(listing.matches("1969-07-20T20:17:40Z").count(), usize::from(body.is_empty()));
    }
    site.web.send("PROPPATCH", "/dav/mtime-dav/d/plain", SET_TO_1900).expect(207);
    assert_eq!(elements(&find("d/plain", selected), "D:getlastmodified"), ["Mon, 01 Jan 1900 00:00:00 GMT"]);
}

#[test]
fn directories_are_sorted_and_found_by_the_time_that_is_shown() {
    let site = Site::shared("mtime-folders");
    for name in ["changed", "empty", "preserved"] {
        site.run(&format!("mkdir /mtime-folders/{name}")).ok();
    }
    for name in ["changed", "preserved"] {
        site.web.send("PROPPATCH", &format!("/dav/mtime-folders/{name}"), SET_TO_1900).expect(207);
    }
    site.web.send("PUT", "/dav/mtime-folders/changed/file", "x").expect(201);
    assert_eq!(listed(&site, "list?path=/mtime-folders&sort=mtime"), "preserved empty changed");
    assert_eq!(site.run("search -d /mtime-folders --modified-before 1d").ok().out, "/mtime-folders/preserved/\n");
}

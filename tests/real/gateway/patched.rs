//! Every interface reads a file that has patches or keeps growing, and a fold changes no ETag.

use std::sync::atomic::{AtomicBool, Ordering};

use client::upload::{AppendOptions, Source};
use proto::objects::v1::GetObjectRequest;
use tokio::runtime::Runtime;

use super::{Site, content};
use crate::clients::connect_with_profile;
use crate::interfaces::s3::{S3, elements};
use crate::tenant::Tenant;

fn s3(site: &Site<Tenant>, bucket: &str) -> S3 {
    S3::new(&site.installation.installation().s3_url(0), bucket, &site.key)
}

/// Creates `/BUCKET-copies`, makes `/BUCKET/d` public, and returns the path of a share link to `/BUCKET/d/log`.
fn prepare(site: &Site<Tenant>, bucket: &str) -> String {
    site.run(&format!("bucket create {bucket}-copies")).ok();
    site.run(&format!("grant add /{bucket}/d --everyone --rights read")).ok();
    let link = site.run(&format!("share --json /{bucket}/d/log")).ok().json();
    let url = link["url"].as_str().unwrap();
    url[url.find("/s/").unwrap()..].to_owned()
}

/// Reads `/BUCKET/d/log` in every way.
fn read_everywhere(site: &Site<Tenant>, bucket: &str, link: &str) -> Vec<Vec<u8>> {
    let path = format!("/{bucket}/d/log");
    let get = |target: String| site.web.get(&target).expect(200).body;
    let mut all = vec![
        site.read_with_cli(&path),
        get(format!("/api/v1/files{path}")),
        get(format!("/dav{path}")),
        site.anonymous(0).get(link).expect(200).body,
        site.anonymous(0).get(&format!("/public{path}")).expect(200).body,
        s3(site, bucket).get("d/log").body,
        s3(site, bucket).get("d/log?partNumber=1").body,
    ];
    for target in [bucket.to_owned(), format!("{bucket}-copies")] {
        site.run(&format!("cp {path} /{target}/by-cli")).ok();
        s3(site, &target).send("PUT", "by-s3", &[("x-amz-copy-source", path.clone())], b"").expect(200);
        let copied =
            site.web.with("destination", format!("/dav/{target}/by-dav")).send("COPY", &format!("/dav{path}"), "");
        assert!([201, 204].contains(&copied.status), "{}", copied.text());
        all.extend(["cli", "s3", "dav"].map(|way| get(format!("/api/v1/files/{target}/by-{way}"))));
    }
    let archive = get(format!("/api/v1/zip/{bucket}/d"));
    // An archive consists of uncompressed blocks of this length.
    assert!(all[0].chunks(u16::MAX.into()).all(|block| archive.windows(block.len()).any(|found| found == block)));
    all
}

#[test]
fn patched_file_is_read_everywhere_and_keeps_its_etags_through_a_fold() {
    let site = Site::shared("patched");
    let s3 = s3(&site, "patched");
    let bytes = content(200_000);
    let before = s3.send("PUT", "d/log", &[], &bytes[..100_000]).expect(200).header("etag").to_owned();
    let local = site.installation.scratch().join("log");
    std::fs::write(&local, &bytes[100_000..]).unwrap();
    site.run(&format!("append {} /patched/d/", local.display())).ok();
    std::fs::write(&local, &bytes).unwrap();
    let link = prepare(&site, "patched");
    let check = || {
        assert!(read_everywhere(&site, "patched", &link).iter().all(|read| *read == bytes));
        let range = s3.send("GET", "d/log", &[("range", "bytes=99990-150000".to_owned())], b"").expect(206);
        assert!(range.body == bytes[99_990..=150_000]);
        site.run(&format!("check {} /patched/d/log", local.display())).ok();
        let listed = s3.get("").text();
        let position = elements(&listed, "Key").iter().position(|key| key == "d/log").unwrap();
        let properties = site.web.with("depth", 0).send("PROPFIND", "/dav/patched/d/log", "").expect(207).text();
        [
            range.header("etag").to_owned(),
            elements(&listed, "ETag").remove(position),
            site.web.get("/api/v1/files/patched/d/log").header("etag").to_owned(),
            elements(&properties, "D:getetag").remove(0),
        ]
    };
    let etags = check();
    assert_ne!(etags[0], before);
    let shown = site.run("stat /patched/d/log").ok().out;
    assert!(shown.contains("provisional") && !shown.contains("parts"), "{shown}");

    // Without `patch_bytes_max`, this request waits for a fold.
    let request = GetObjectRequest { path: "/patched/d/log".to_owned(), read_offset: Some(0), ..Default::default() };
    let fold = async { connect_with_profile(site.installation.scratch()).await.objects().get(request).await };
    Runtime::new().unwrap().block_on(fold).unwrap();
    assert!(site.run("stat /patched/d/log").ok().out.contains(&format!("{}\n", blake3::hash(&bytes))));
    assert_eq!(check(), etags);
    site.run(&format!("update --json {} /patched/by-cli", local.display())).ok();
    site.web.with("if-match", &etags[2]).send("DELETE", "/dav/patched/d/log", "").expect(204);
}

#[test]
fn busy_log_is_read_everywhere() {
    const LINE: &str = "one line of the log\n";
    let site = Site::shared("busy-log");
    site.web.send("PUT", "/api/v1/files/busy-log/d/log", LINE.repeat(1000)).expect(201);
    let link = prepare(&site, "busy-log");
    let is_done = AtomicBool::new(false);
    let append = async {
        let client = connect_with_profile(site.installation.scratch()).await;
        let path = "/busy-log/d/log".parse().unwrap();
        while !is_done.load(Ordering::Relaxed) {
            client.append(Source::bytes(LINE), &path, AppendOptions::default()).await.unwrap();
        }
    };
    let reads = std::thread::scope(|scope| {
        scope.spawn(|| Runtime::new().unwrap().block_on(append));
        let reads = scope.spawn(|| read_everywhere(&site, "busy-log", &link)).join();
        is_done.store(true, Ordering::Relaxed);
        reads.unwrap()
    });
    for read in reads {
        assert!(read == LINE.repeat(1000.max(read.len() / LINE.len())).as_bytes());
    }
}

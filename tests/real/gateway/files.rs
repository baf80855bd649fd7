//! Uploads and downloads in single requests.
use std::io::Write;
use std::net::Shutdown;
use std::process::Command;

use dbfs_tests::{Ran, skip, until};

use super::web::{Reply, Web};
use super::{GIF, MIB, Site, content};

const FILE: &str = "/api/v1/files/uploader/file.bin";

/// Sends a body of unknown length.
fn put_chunked(web: &Web, body: &[u8], is_complete: bool) -> Reply {
    let mut stream = web.with("transfer-encoding", "chunked").begin("PUT", FILE);
    for part in body.chunks(100_003).chain(is_complete.then_some(&[][..])) {
        stream.write_all(&[format!("{:x}\r\n", part.len()).as_bytes(), part, b"\r\n"].concat()).unwrap();
    }
    if !is_complete {
        stream.shutdown(Shutdown::Write).unwrap();
    }
    Reply::read(stream)
}

#[test]
fn files_of_every_size_are_stored_and_served() {
    let site = Site::shared("uploader");
    for length in [0, 1, MIB, MIB + 1, 4 * MIB, 9 * MIB + 7] {
        let body = content(length);
        for reply in [site.web.send("PUT", FILE, &body), put_chunked(&site.web, &body, true)] {
            assert_eq!(reply.expect(201).json()["digest"], blake3::hash(&body).to_string());
        }
        assert!(
            site.read_with_cli("/uploader/file.bin") == body && site.web.get(FILE).expect(200).body == body,
            "{length}"
        );
        assert_eq!(site.web.send("HEAD", FILE, "").header("content-length"), length.to_string());
    }
    let (body, size) = (content(9 * MIB + 7), 9 * MIB + 7);
    let ranged = |range: &str| site.web.with("range", format!("bytes={range}")).get(FILE);
    for (range, from, to) in
        [("0-0", 0, 1), ("4194300-4194310", 4_194_300, 4_194_311), ("-5", size - 5, size), ("7-99999999", 7, size)]
    {
        let reply = ranged(range).expect(206);
        assert_eq!(reply.header("content-range"), format!("bytes {from}-{}/{size}", to - 1));
        assert!(reply.body == body[from..to], "{range}");
    }
    assert_eq!(ranged(&format!("{size}-")).expect(416).header("content-range"), format!("bytes */{size}"));
    ranged("nonsense").expect(200);
    check_conditions(&site.web);
    check_md5(&site.web);
    check_thumbnails(&site.web);
}

fn check_md5(web: &Web) {
    let (web, zeros) = (web.with("content-md5", "lplbWNTL9qqpBBtPAMf2rg=="), vec![0; 8 * MIB]);
    for reply in [web.send("PUT", FILE, ""), web.send("PUT", FILE, "x"), put_chunked(&web, &zeros[1..], true)] {
        assert_eq!(reply.expect(400).json()["code"], "E_DIGEST_MISMATCH");
    }
    web.with("content-md5", "96995e58d4cbf6aaa9041b4f00c7f6ae").send("PUT", FILE, &zeros).expect(400);
    web.get(FILE).expect(404);
    web.send("PUT", FILE, &zeros).expect(201);
    put_chunked(&web, &zeros, true).expect(201);

    // A resumable upload keeps none of the chunks of a wrong body.
    let creating = web.with("upload-length", zeros.len()).with("upload-metadata", "path L3VwbG9hZGVyL3R1cw==");
    let upload = creating.send("POST", "/api/v1/uploads", "").expect(201).header("location").to_owned();
    let appending = web.with("content-type", "application/offset+octet-stream").with("upload-offset", 0);
    appending.send("PATCH", &upload, content(7 * MIB + 1)).expect(400);
    appending.send("PATCH", &upload, &zeros).expect(204);
    assert!(web.get("/api/v1/files/uploader/tus").expect(200).body == zeros);
}

fn check_thumbnails(web: &Web) {
    let url = FILE.replace("files", "thumbnails");
    web.get(&url).expect(415);
    let version = web.send("PUT", FILE, GIF).expect(201).json()["version"].take();
    let thumbnail = web.get(&format!("{url}?version={version}")).expect(200);
    assert_eq!(
        ["content-type", "cache-control"].map(|it| thumbnail.header(it)),
        ["image/jpeg", "private, max-age=3600"]
    );
    web.with("if-none-match", thumbnail.header("etag")).get(&url).expect(304);
    // A canvas of 1537 x 1537 pixels needs a second, larger reservation. One of 12,289 x 12,289 is too large.
    for (high_byte, status) in [(6, 200), (48, 413)] {
        let mut file = GIF.to_vec();
        (file[7], file[9]) = (high_byte, high_byte);
        web.send("PUT", FILE, file).expect(201);
        web.get(&url).expect(status);
    }
}

fn check_conditions(web: &Web) {
    let recreate = |content: &str| {
        web.send("DELETE", FILE, "").expect(204);
        web.send("PUT", FILE, content).expect(201);
        web.get(FILE).header("last-modified").to_owned()
    };
    let shared = until("two files of one second", || Some(recreate("one")).filter(|date| *date == recreate("two")));
    assert_eq!(web.with("if-modified-since", &shared).get(FILE).text(), "two");
    assert_eq!(web.with("if-unmodified-since", &shared).with("range", "bytes=1-").get(FILE).text(), "two");
    until("a file with a second of its own", || web.with("if-modified-since", recreate("old")).get(FILE).status == 304);
    let old = web.get(FILE).header("etag").to_owned();
    web.with("if-none-match", &old).get(FILE).expect(304);
    web.with("if-none-match", "*").send("PUT", FILE, "lost").expect(412);
    let new = web.with("if-match", &old).send("PUT", FILE, "new").expect(201).header("etag").to_owned();
    for method in ["GET", "PUT", "DELETE"] {
        web.with("if-match", &old).send(method, FILE, "").expect(412);
        web.with("if-match", "malformed").send(method, FILE, "").expect(412);
    }
    let resumed = |tag: &str| web.with("range", "bytes=1-").with("if-range", tag).get(FILE).text();
    assert_eq!([resumed(&old), resumed(&new)], ["new", "ew"]);
    web.with("if-match", new).send("DELETE", FILE, "").expect(204);
    let gone = web.get(FILE).expect(404);
    assert_eq!(gone.header("content-type"), "application/problem+json");
    assert_eq!([&gone.json()["code"], &gone.json()["request_id"]], ["E_NOT_FOUND", gone.header("x-request-id")]);
}

#[test]
fn truncated_and_refused_uploads_store_nothing() {
    let site = Site::start(1, &[]);
    site.run("bucket create uploader").ok();
    site.web.send("PUT", FILE, "kept").expect(201);
    for length in [10, 4 * MIB, 5 * MIB] {
        let mut stream = site.web.with("content-length", length + 1).begin("PUT", FILE);
        stream.write_all(&content(length)).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        assert_eq!(Reply::read(stream).expect(400).json()["code"], "E_BODY_INCOMPLETE");
        put_chunked(&site.web, &content(length), false).expect(400);
    }
    Reply::read(site.web.with("content-length", 1_u64 << 60).begin("PUT", FILE)).expect(413);
    site.web.with("content-range", "bytes 2-3/4").send("PUT", FILE, "pt").expect(400);
    site.run("bucket set uploader --max-file-size 2MiB --allowed-extensions bin").ok();
    site.web.send("PUT", FILE, content(16 * MIB)).expect(413);
    put_chunked(&site.web, &content(3 * MIB), true).expect(413);
    site.web.send("PUT", "/api/v1/files/uploader/file.exe", "").expect(415);
    assert_eq!(site.read_with_cli("/uploader/file.bin"), b"kept");
    site.installation.wait_for_status("the uploads to be aborted", |it| it["uploads_open"] == 0);
}

#[test]
fn another_zip_reader_extracts_the_archive() {
    if Command::new("python3").arg("--version").output().is_err() {
        return skip("python3 is not installed");
    }
    let site = Site::shared("archiver");
    let files = [("a/large", "a/large", 5 * MIB), ("%C3%A4%20b", "ä b", 0), ("..%5Cup", "..%5Cup", 3)];
    for (name, _, length) in files {
        site.web.send("PUT", &format!("/api/v1/files/archiver/tree/{name}"), content(length)).expect(201);
    }
    site.run("mkdir /archiver/tree/empty").ok();
    let [archive, tree] = ["tree.zip", "tree"].map(|name| site.installation.scratch().join(name));
    std::fs::write(&archive, site.web.get("/api/v1/zip/archiver/tree").expect(200).body).unwrap();
    Ran::of(Command::new("python3").args(["-m", "zipfile", "-e"]).args([&archive, &tree])).ok();
    for (_, name, length) in files {
        assert!(std::fs::read(tree.join(name)).unwrap() == content(length), "{name}");
    }
    assert!(tree.join("empty").is_dir());

    let select = |query: &str| site.web.get(&format!("/api/v1/zip/archiver/tree?{query}"));
    std::fs::write(&archive, select("name=a&name=%C3%A4+b&name=a").expect(200).body).unwrap();
    let script = "import sys, zipfile; print(ascii(zipfile.ZipFile(sys.argv[1]).namelist()))";
    let names = Command::new("python3").args(["-c", script]).arg(&archive).output().unwrap().stdout;
    assert_eq!(String::from_utf8_lossy(&names).trim(), r"['a/', 'a/large', '\xe4 b']");
    for (query, status) in [("name=missing", 404), ("name=a/large", 400), ("name=..", 400), ("name=", 400)] {
        select(query).expect(status);
    }

    site.run(&format!("upload --meta posix.mode=4600 {} /archiver/tree/key", archive.display())).ok();
    std::fs::write(&archive, select("name=key&name=a").expect(200).body).unwrap();
    let script =
        "import sys, zipfile; print(*(oct(it.external_attr >> 16) for it in zipfile.ZipFile(sys.argv[1]).filelist))";
    let modes = Command::new("python3").args(["-c", script]).arg(&archive).output().unwrap().stdout;
    assert_eq!(String::from_utf8_lossy(&modes).trim(), "0o40755 0o100644 0o100600");
}

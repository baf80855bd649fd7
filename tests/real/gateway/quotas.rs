//! Every interface shows the same room, and refuses at the same byte with the same text.

use std::fs::File;
use std::io::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dbfs_tests::Ran;

use super::web::{Reply, Web};
use super::{Site, content};
use crate::interfaces::s3::S3;

const ROOM_BYTES: usize = 64 << 10;
const REFUSAL: &str = "cannot add 65537 B: the quota of directory /room-left/p (64 KiB) has room for 65536 B";

/// Sends a body of unknown length.
fn put_chunked(web: &Web, target: &str, body: &[u8]) -> Reply {
    let mut stream = web.with("transfer-encoding", "chunked").begin("PUT", target);
    stream.write_all(&[format!("{:x}\r\n", body.len()).as_bytes(), body, b"\r\n0\r\n\r\n"].concat()).unwrap();
    Reply::read(stream)
}

#[test]
fn interfaces_agree_on_the_room_and_on_the_refusal() {
    let site = Site::shared("room-left");
    let web = &site.web;
    site.run("mkdir /room-left/p").ok();
    site.run("quota set /room-left/p 64KiB").ok();
    let room = web.get("/api/v1/room?path=/room-left/p/new").expect(200).json()["bytes"].take();
    assert!(room["room"] == ROOM_BYTES && room["holder"] == "directory" && room["name"] == "/room-left/p", "{room}");
    let question = r#"<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>"#;
    site.run("mkdir /room-left/p/inner").ok();
    site.run("mkdir /room-left/p/small").ok();
    site.run("quota set /room-left/p/small 1KiB").ok();
    let answer = web.with("depth", 1).send("PROPFIND", "/dav/room-left/p", question).expect(207).text();
    let folders = Vec::from_iter(answer.split("<D:href>").skip(1));
    assert_eq!(folders.len(), 3, "{answer}");
    for folder in folders {
        let room = if folder.starts_with("/dav/room-left/p/small") { 1024 } else { ROOM_BYTES };
        assert!(folder.contains(&format!(">{room}<")), "{folder}");
    }

    let body = content(ROOM_BYTES + 1);
    let tus = web.with("upload-metadata", format!("path {}", BASE64_STANDARD.encode("/room-left/p/f")));
    let s3 = S3::new(&site.installation.installation().s3_url(0), "room-left", &site.key);
    for reply in [
        web.send("PUT", "/api/v1/files/room-left/p/f", &body).expect(507),
        put_chunked(web, "/api/v1/files/room-left/p/f", &body).expect(507),
        put_chunked(web, "/dav/room-left/p/f", &body).expect(507),
        tus.with("upload-length", body.len()).send("POST", "/api/v1/uploads", "").expect(507),
        s3.send("PUT", "p/f", &[], &body).expect(403),
    ] {
        assert!(reply.text().contains(REFUSAL), "{}", reply.text());
    }

    let scratch = site.installation.scratch();
    std::fs::create_dir(scratch.join("tree")).unwrap();
    std::fs::write(scratch.join("tree/f"), &body).unwrap();
    std::fs::create_dir_all(scratch.join("above/p")).unwrap();
    std::fs::write(scratch.join("above/p/f"), &body).unwrap();
    web.send("PUT", "/api/v1/files/room-left/p/empty", "").expect(201);
    web.send("PUT", "/api/v1/files/room-left/outside", &body).expect(201);
    for line in [
        "upload tree/f /room-left/p/f",
        "upload - /room-left/p/f",
        "upload -n -r tree /room-left/p",
        "sync -n --up tree /room-left/p",
        "cp -n /room-left/outside /room-left/p/f",
        "mv -n /room-left/outside /room-left/p/f",
        "sync -n --up above /room-left",
        "update -n tree/f /room-left/p/empty",
    ] {
        let mut command = site.caller.command();
        command.args(line.split(' ')).current_dir(scratch).stdin(File::open(scratch.join("tree/f")).unwrap());
        let ran = Ran::of(&mut command);
        assert!(ran.code == 7 && ran.err.contains("E_QUOTA") && ran.err.contains(REFUSAL), "{line}: {}", ran.err);
    }
    put_chunked(web, "/api/v1/files/room-left/p/f", &body[1..]).expect(201);
}

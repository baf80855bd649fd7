//! Uploads by the tus protocol.
use std::io::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dbfs_tests::{Installation, Shape, signal, until};

use super::web::{Reply, Web};
use super::{MIB, Site, content, gateway_urls};
use crate::settings::SMALL_SEGMENTS;

/// Returns the URL of a new upload to `/admin/file`.
fn create(web: &Web, length: usize) -> String {
    let web = web.with("upload-metadata", format!("path {},flag", BASE64_STANDARD.encode("/admin/file")));
    web.with("upload-length", length).send("POST", "/api/v1/uploads", "").expect(201).header("location").to_owned()
}

fn with_offset(web: &Web, offset: usize) -> Web {
    web.with("tus-resumable", "1.0.0")
        .with("content-type", "application/offset+octet-stream")
        .with("upload-offset", offset)
}

fn offset_of(web: &Web, upload: &str) -> usize {
    web.send("HEAD", upload, "").expect(200).header("upload-offset").parse().unwrap()
}

#[test]
fn upload_finishes_through_another_gateway_after_a_kill() {
    let mut site = Site::start(2, &[]);
    let (other, body) = (site.anonymous(1).with_key(&site.key), content(13 * MIB));
    let upload = create(&site.web, body.len());
    let mut stream = with_offset(&site.web, 0).with("content-length", body.len()).begin("PATCH", &upload);
    stream.write_all(&body[..8 * MIB + 1000]).unwrap();
    until("the complete chunks to be stored", || offset_of(&other, &upload) == 8 * MIB);
    site.installation.process("gateway-1").kill();
    let mut cut = with_offset(&other, 8 * MIB).with("content-length", 5 * MIB).begin("PATCH", &upload);
    cut.write_all(&body[8 * MIB..9 * MIB + 5]).unwrap();
    drop(cut);
    until("the interrupted request's bytes to be stored", || offset_of(&other, &upload) == 9 * MIB + 5);
    assert_eq!(site.run("stat /admin/file").code, 3);

    site.installation.restart("supernode-1", &[]);
    until("the supernode to return", || other.send("HEAD", &upload, "").status == 200);
    with_offset(&other, 9 * MIB + 5).send("PATCH", &upload, &body[9 * MIB + 5..]).expect(204);
    assert!(site.read_with_cli("/admin/file") == body);
    assert_eq!(offset_of(&other, &upload), body.len());
}

#[test]
fn upload_leaves_a_silent_cluster_if_it_is_empty_and_otherwise_waits_until_that_is_retired() {
    let shape = Shape { supernodes: 1, clusters: 2, nodes: 1 };
    let installation = Installation::start_with_gateways(shape, 1, SMALL_SEGMENTS);
    installation.wait_for_status("both clusters", |it| (0..2).all(|at| it["clusters"][at]["accepts_files"] == true));
    let beta = installation.find("beta-1").pid.unwrap();
    let mut site = Site::new(installation.caller(), gateway_urls(&installation), installation);
    let web = &site.web;
    site.run("bucket set admin --place beta").ok();
    let [moved, cancelled, stalled, resumed, lost] = [(); 5].map(|()| create(web, 6));
    for upload in [&resumed, &lost] {
        with_offset(web, 0).send("PATCH", upload, "abc").expect(204);
    }
    site.run("bucket set admin --place any").ok();

    let received = || site.installation.metric("gateway-1", "dbfs_gateway_received_bytes_total");
    let before = received();
    let mut request = with_offset(web, 0).with("content-length", 6).begin("PATCH", &stalled);
    request.write_all(b"can").unwrap();
    until("the request to begin", || received() > before);

    signal(beta, "STOP");
    web.send("DELETE", &stalled, "").expect(204);
    request.write_all(b"cel").unwrap();
    // The request learns of the cancellation from the supernodes' advice (409), or when it tries to move (410).
    assert!(matches!(Reply::read(request).status, 409 | 410));
    web.send("HEAD", &stalled, "").expect(410);
    assert_eq!(site.run("stat /admin/file").code, 3);
    web.send("HEAD", &resumed, "").expect(503);
    with_offset(web, 0).send("PATCH", &moved, "uvw").expect(204);
    assert_eq!(offset_of(web, &moved), 3);
    with_offset(web, 3).send("PATCH", &moved, "xyz").expect(204);
    assert_eq!(site.read_with_cli("/admin/file"), b"uvwxyz");
    assert_eq!(offset_of(web, &cancelled), 0);
    web.send("DELETE", &cancelled, "").expect(204);
    web.send("HEAD", &cancelled, "").expect(410);
    with_offset(web, 3).send("PATCH", &resumed, "def").expect(503);

    signal(beta, "CONT");
    until("the cluster to return", || with_offset(web, 3).send("PATCH", &resumed, "def").status == 204);
    assert_eq!(site.read_with_cli("/admin/file"), b"abcdef");

    site.installation.process("beta-1").kill();
    until("the retirement", || site.run("cluster retire beta --yes").code == 0);
    until("the upload to end", || web.send("HEAD", &lost, "").status == 410);
}

#[test]
fn requests_of_any_size_add_up_and_wrong_ones_change_nothing() {
    let site = Site::start(1, &[]);
    let web = &site.web;
    for ends in [&[0][..], &[0, 1, 1, 10], &[0, 1000, MIB + 1, 4 * MIB, 9 * MIB - 1, 9 * MIB]] {
        let body = content(*ends.last().unwrap());
        let upload = create(web, body.len());
        for &[from, to] in ends.array_windows() {
            with_offset(web, from + 1).send("PATCH", &upload, "x").expect(409);
            Reply::read(with_offset(web, from).with("content-length", body.len() + 1).begin("PATCH", &upload))
                .expect(413);
            let reply = with_offset(web, from).send("PATCH", &upload, &body[from..to]).expect(204);
            assert_eq!([reply.header("upload-offset").parse().unwrap(), offset_of(web, &upload)], [to; 2]);
        }
        assert!(site.read_with_cli("/admin/file") == body, "{ends:?}");
    }
    let upload = create(web, 4);
    with_offset(web, 0).with("tus-resumable", "0.2.2").send("PATCH", &upload, "x").expect(412);
    with_offset(web, 0).with("content-type", "text/plain").send("PATCH", &upload, "x").expect(415);
    web.send("DELETE", &upload, "").expect(204);
    with_offset(web, 0).send("PATCH", &upload, "late").expect(410);

    // Of two requests at one offset, the slower one is refused.
    let upload = create(web, 4);
    let received = || site.installation.metric("gateway-1", "dbfs_gateway_received_bytes_total");
    let (before, mut slow) = (received(), with_offset(web, 0).with("content-length", 2).begin("PATCH", &upload));
    slow.write_all(b"x").unwrap();
    until("the slow request to begin", || received() > before);
    with_offset(web, 0).send("PATCH", &upload, "ab").expect(204);
    slow.write_all(b"x").unwrap();
    Reply::read(slow).expect(409);
    with_offset(web, 2).with("x-http-method-override", "PATCH").send("POST", &upload, "cd").expect(204);
    assert_eq!(site.read_with_cli("/admin/file"), b"abcd");
}

//! Slow clients and many transfers (P10).
use std::io::Write;

use dbfs_tests::until;

use super::web::Reply;
use super::{MIB, Site, content};

#[test]
fn transfers_beyond_the_memory_budget_are_queued() {
    let _transfer_load = dbfs_tests::reserve(12);
    let mut site = Site::start(1, &[("DBFS__GATEWAY__LIMITS__MEMORY_BYTES_MAX", "32MiB")]);
    let (web, body) = (&site.web, &content(4 * MIB));
    web.send("PUT", "/api/v1/files/admin/first", body).expect(201);
    let before = site.installation.process("gateway-1").peak_memory();
    std::thread::scope(|scope| {
        for file in (0..40).map(|number| format!("/api/v1/files/admin/{number}")) {
            scope.spawn(move || {
                web.send("PUT", &file, body).expect(201);
                assert!(web.get(&file).expect(200).body == *body);
            });
        }
    });
    let growth = site.installation.process("gateway-1").peak_memory() - before;
    assert!(growth < 100 << 20, "the gateway grew by {growth} bytes");
}

#[test]
fn stalled_transfers_are_aborted_when_others_wait_for_memory() {
    let limits =
        &[("DBFS__GATEWAY__LIMITS__MEMORY_BYTES_MAX", "32MiB"), ("DBFS__GATEWAY__LIMITS__STALL_TIMEOUT", "1h")];
    let site = Site::start(1, limits);
    let (web, file) = (&site.web, "/api/v1/files/admin/large");
    let wait_for_reserved = |mib: usize| {
        let reserved = || site.installation.metric("gateway-1", "dbfs_gateway_memory_reserved_bytes");
        until(&format!("{mib} MiB to be reserved"), || reserved() == (mib * MIB) as f64);
    };
    let stall = || {
        let mut stream = web.with("content-length", 4 * MIB).begin("PUT", "/api/v1/files/admin/stalled");
        stream.write_all(b"x").unwrap();
        stream
    };
    web.send("PUT", file, content(48 * MIB)).expect(201);
    let _reader = web.begin("GET", file);
    wait_for_reserved(15);
    // Start enough stalled uploads that some have to wait for memory. The gateway must then abort every stalled
    // transfer.
    let first = stall();
    wait_for_reserved(19);
    let others = [(); 12].map(|()| stall());
    web.send("PUT", "/api/v1/files/admin/small", "small files have their own budget").expect(201);
    Reply::read(first).expect(408);
    wait_for_reserved(20);
    drop(others);
    wait_for_reserved(0);
    assert_eq!(site.run("stat /admin/stalled").code, 3);
}

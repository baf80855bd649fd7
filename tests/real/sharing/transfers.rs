//! Removing a grant, a group member or a key stops new operations and transfers in progress. Other transfers continue
//! across the renewal of their tickets.

use std::fs::File;
use std::io::Read;
use std::process::Stdio;

use dbfs_tests::{Installation, Shape, until, write_generated};

use super::TINY_CHUNKS;
use super::actor::Actor;

/// At the rate [`SLOWLY`], a transfer of this size outlasts the test's timeout. The test therefore fails if the
/// transfer is refused only at its end.
const LARGE: u64 = 10 << 20;
const SLOWLY: &str = "--bwlimit 128KiB";
/// Larger than the buffers of a client and a pipe together.
const MEDIUM: u64 = 4 << 20;

#[test]
fn revocation_stops_exactly_the_affected_transfers() {
    let short_tickets = ("DBFS__SUPERNODE__TIMINGS__SHARED_TICKET_LIFETIME", "3s");
    let short_grants = ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "3s");
    let installation = Installation::start_with(Shape::SMALLEST, &[TINY_CHUNKS, short_tickets, short_grants]);
    let (admin, scratch) = (Actor::admin(&installation), installation.scratch());
    let [grantee, member, stays] = ["grantee", "member", "stays"].map(|name| admin.add_user(&installation, name));
    write_generated(&scratch.join("large"), LARGE, 1);
    write_generated(&scratch.join("medium"), MEDIUM, 2);
    admin.ok("upload large medium /admin/shared/");
    admin.ok("group create team");
    admin.ok("group add team member stays");
    admin.ok("grant add /admin/shared --group team --rights read,write");
    admin.ok("grant add /admin/shared --user grantee --rights read,write");
    let key = stays.create_key("--path /admin/shared --rights read,write");
    let expiring = stays.create_key("--expires 1s");

    // These two transfers outlive their tickets, because they block on their pipes until the transfers below have
    // failed.
    let content = std::fs::read(scratch.join("medium")).unwrap();
    let mut download = stays.spawn("download /admin/shared/medium -", Stdio::piped());
    let (mut pipe, mut received) = (download.0.stdout.take().unwrap(), vec![0]);
    pipe.read_exact(&mut received).unwrap();
    admin.ok("mv /admin/shared/medium /admin/shared/renamed");
    let mut upload = stays.spawn("upload - /admin/shared/kept", Stdio::null());
    upload.send(&content[..2 << 20]);

    let cases = [
        ("grantee", &grantee, "grant remove /admin/shared --user grantee".to_owned(), 3),
        ("member", &member, "group remove team member".to_owned(), 3),
        ("key", &key.script, format!("key revoke {}", key.id), 4),
    ];
    let mut doomed = Vec::new();
    for (name, actor, _, code) in &cases {
        let output = File::create(scratch.join(name)).unwrap();
        doomed.push((actor.spawn(&format!("{SLOWLY} download /admin/shared/large -"), output), *code));
        doomed.push((actor.spawn(&format!("{SLOWLY} upload large /admin/shared/{name}"), Stdio::null()), *code));
        until("the download to start", || scratch.join(name).metadata().unwrap().len() > 0);
    }
    installation.wait_for_status("the uploads to start", |it| it["uploads_open"] == 4);
    for (_, actor, revocation, code) in &cases {
        actor.ok("stat /admin/shared/large");
        admin.ok(revocation);
        for line in ["stat /admin/shared/large", "cat /admin/shared/large", "upload medium /admin/shared/late"] {
            actor.exits(*code, line);
        }
    }
    for (transfer, code) in doomed {
        transfer.exits(code);
    }

    pipe.read_to_end(&mut received).unwrap();
    download.exits(0);
    assert!(received == content);
    upload.send(&content[2 << 20..]);
    upload.exits(0);
    let expected = ["kept", "large", "renamed"].map(|name| format!("/admin/shared/{name}"));
    assert_eq!(admin.column("path", "list /admin/shared"), expected);

    until("the key to expire", || expiring.script.command("whoami").output().unwrap().status.code() == Some(4));
    stays.create_key("--expires 1h").script.ok("stat /admin/shared/kept");
}

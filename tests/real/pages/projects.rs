//! Sets up a group's storage as its page says. A member then fills a project through a mount, S3 and the console.
//!
//! Each interface must accept exactly the room that is reported, and refuse one byte more (P8, P11).

use std::path::PathBuf;
use std::process::Command;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use common::units::ByteCount;
use dbfs_tests::{Shape, until};
use serde_json::{Value, json};

use super::page::without_section;
use super::{PageRunner, read, run};
use crate::gateway::web::{Reply, Web};

pub(super) const PAGE: &str = "docs/projects.md";

const LAST_SECTION: &str = "Someone leaves";
/// The page mounts `/lab` at `lab`, so a dot before a path gives its name in the mount.
const FILLED_PROJECT: &str = "/lab/genome";
const OTHER_PROJECT: &str = "/lab/imaging";

const LIMIT_BYTES: u64 = 20 << 20;
/// The room that the page leaves. The console sends such a file by tus, in one part.
const LARGE_ROOM_BYTES: u64 = 6 << 20;
/// The supernodes store such a file inline.
const SMALL_ROOM_BYTES: u64 = 8 << 10;
/// As in `gateway/console/static/uploads/transfer.js`.
const SINGLE_REQUEST_BYTES_MAX: u64 = 4 << 20;

#[derive(Clone, Copy, Debug)]
enum Interface {
    Mount,
    S3,
    Console,
}

/// Ends a mount that is still there when it is dropped.
struct MountPoint(PathBuf);

impl Drop for MountPoint {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["--force", "--lazy", "--no-canonicalize"]).arg(&self.0).output();
    }
}

#[test]
fn member_fills_a_project_to_the_same_byte_through_a_mount_s3_and_the_console() {
    if !crate::mount::kernel::is_isolated("curl df") {
        return;
    }
    let mut reader = PageRunner::new(Shape::ONE_CLUSTER.processes(), &[]);
    let _mount_point = MountPoint(reader.shell.home().join("here/lab"));
    run(&mut reader, "dbfs up --detach --clusters 1");
    reader.run_text(PAGE, &without_section(&read(PAGE), LAST_SECTION));

    let mut member = Member::connect(&mut reader);
    let interfaces = [Interface::Mount, Interface::S3, Interface::Console];
    for interface in interfaces {
        member.fill_and_delete(interface, LARGE_ROOM_BYTES);
    }
    let filler = format!("{FILLED_PROJECT}/filler");
    member.write(Interface::Mount, &filler, LARGE_ROOM_BYTES - SMALL_ROOM_BYTES).unwrap();
    for interface in interfaces {
        member.fill_and_delete(interface, SMALL_ROOM_BYTES);
    }

    run(&mut reader, &format!("rm .{filler}"));
    // The mount keeps refused content in its recovery directory, and reports that here.
    let (printed, code) = reader.shell.run("dbfs unmount lab");
    assert!(code == 0 || printed.contains("E_UNSAVED"), "{printed}");
    reader.run_sections(PAGE, &[LAST_SECTION]);
}

/// Bob, who neither owns nor manages the bucket.
struct Member<'a> {
    reader: &'a mut PageRunner,
    /// The gateway, with the headers and the cookie of the console.
    console: Web,
    s3_url: String,
}

impl<'a> Member<'a> {
    /// Mounts the bucket, and logs in to the console.
    fn connect(reader: &'a mut PageRunner) -> Self {
        run(reader, "bob dbfs mount /lab lab --detach");
        let status: Value = serde_json::from_str(&run(reader, "dbfs status --json 2> /dev/null")).unwrap();
        let [url, s3_url] = ["url", "s3_url"].map(|field| status["gateways"][0][field].as_str().unwrap());
        let browser = Web::new(url).with("origin", url).with("x-dbfs-csrf", 1);
        let credentials = json!({ "user": "bob", "password": run(reader, "printf %s $password") }).to_string();
        let login = browser.with("content-type", "application/json").send("POST", "/api/v1/session", credentials);
        let login = login.expect(200);
        let (cookie, _) = login.header("set-cookie").split_once(';').unwrap();
        Self { reader, console: browser.with("cookie", cookie), s3_url: s3_url.to_owned() }
    }

    /// Fills the project, which has `room` bytes left, and frees that room again.
    fn fill_and_delete(&mut self, interface: Interface, room: u64) {
        let name = format!("{interface:?}-{room}");
        let path = format!("{FILLED_PROJECT}/{name}");
        self.assert_refused(interface, &format!("{path}-too-large"), room);
        assert_eq!(self.write(interface, &path, room), Ok(()), "{name}");
        self.assert_refused(interface, &format!("{path}-one-byte"), 0);

        let other = format!("{OTHER_PROJECT}/{name}");
        assert_eq!(self.write(interface, &other, 2 * SMALL_ROOM_BYTES), Ok(()), "{other}");
        run(self.reader, &format!("cho dbfs upload scan.tif {other}.tif"));
        run(self.reader, &format!("bob dbfs delete {path}"));
    }

    /// A file of one byte more than `room` is refused, and every report then shows that room.
    fn assert_refused(&mut self, interface: Interface, path: &str, room: u64) {
        let size = room + 1;
        let refusal = self.write(interface, path, size).expect_err(path);
        let limit = ByteCount::new(LIMIT_BYTES);
        let expected = match interface {
            Interface::Mount => "Disk quota exceeded".to_owned(),
            Interface::S3 | Interface::Console => {
                format!("cannot add {size} B: the quota of directory {FILLED_PROJECT} ({limit}) has room for {room} B")
            }
        };
        assert!(refusal.contains(&expected), "{path}: {refusal}");
        self.assert_room(room);
    }

    /// Compares the limit, the usage and the room in the command, the console's API and `df`.
    fn assert_room(&mut self, room: u64) {
        let expected = [LIMIT_BYTES, LIMIT_BYTES - room, room];
        let printed = run(self.reader, &format!("bob dbfs quota list {FILLED_PROJECT} --json 2> /dev/null"));
        let listed: Vec<Value> = printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(find_figures(&listed), expected, "{printed}");
        let page = self.console.get(&format!("/api/v1/quotas?path={FILLED_PROJECT}")).expect(200).json();
        assert_eq!(find_figures(page["items"].as_array().unwrap()), expected, "{page}");
        until(&format!("df to show {expected:?}"), || {
            let printed = run(self.reader, &format!("df -B1 --output=size,used,avail .{FILLED_PROJECT}"));
            let figures: Vec<u64> = printed.split_whitespace().filter_map(|word| word.parse().ok()).collect();
            if figures == expected { Ok(()) } else { Err(printed) }
        });
    }

    /// Creates a file of `size` bytes, or returns the text of its refusal.
    fn write(&mut self, interface: Interface, path: &str, size: u64) -> Result<(), String> {
        match interface {
            Interface::Mount => self.write_in_mount(path, size),
            Interface::S3 => self.put_object(path, size),
            Interface::Console => {
                let reply = self.upload_in_console(path, size);
                if (200..300).contains(&reply.status) {
                    return Ok(());
                }
                let problem = reply.expect(507).json();
                assert_eq!(problem["code"], "E_QUOTA", "{problem}");
                Err(problem["detail"].as_str().unwrap().to_owned())
            }
        }
    }

    fn write_in_mount(&mut self, path: &str, size: u64) -> Result<(), String> {
        let (printed, code) = self.reader.shell.run(&format!("head -c {size} /dev/urandom > .{path}"));
        if code == 0 {
            return Ok(());
        }
        // As on a local disk, the refused file may exist, with a part of its content.
        run(self.reader, &format!("rm -f .{path}"));
        Err(printed)
    }

    /// Uses the access key that the page creates.
    fn put_object(&mut self, path: &str, size: u64) -> Result<(), String> {
        let url = &self.s3_url;
        let (printed, code) = self.reader.shell.run(&format!(
            "head -c {size} /dev/urandom > object && (. ./pipeline.env && curl --silent --fail-with-body \
             --aws-sigv4 aws:amz:us-east-1:s3 --user $DBFS_ACCESS_KEY_ID:$DBFS_SECRET_ACCESS_KEY \
             --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --upload-file object {url}{path})"
        ));
        if code == 0 {
            return Ok(());
        }
        assert!(printed.contains("<Code>QuotaExceeded</Code>"), "{path}: status {code}: {printed}");
        Err(printed)
    }

    /// Sends the requests of `gateway/console/static/uploads/transfer.js`, and returns the last reply.
    fn upload_in_console(&self, path: &str, size: u64) -> Reply {
        let content = vec![7; size as usize];
        if size <= SINGLE_REQUEST_BYTES_MAX {
            return self.console.with("if-none-match", "*").send("PUT", &format!("/api/v1/files{path}"), content);
        }
        let tus = self.console.with("tus-resumable", "1.0.0");
        let metadata = format!("path {}", BASE64_STANDARD.encode(path));
        let creation = tus.with("if-none-match", "*").with("upload-length", size).with("upload-metadata", metadata);
        let created = creation.send("POST", "/api/v1/uploads", "");
        if created.status != 201 {
            return created;
        }
        let part = tus.with("upload-offset", 0).with("content-type", "application/offset+octet-stream");
        part.send("PATCH", created.header("location"), content)
    }
}

/// The limit, the usage and the room of the filled project.
fn find_figures(quotas: &[Value]) -> [u64; 3] {
    let quota = quotas.iter().find(|quota| quota["path"] == FILLED_PROJECT).unwrap();
    ["limit_bytes", "used_bytes", "room_bytes"].map(|field| quota[field].as_u64().unwrap())
}

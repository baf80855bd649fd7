//! New content never widens access to a file, and undoes no change of another client (P15).

use std::io::Write;
use std::process::Stdio;

use mount::{AttributeChange, Errno, Owner};

use super::driver::{Driver, REPLACE, UPDATE};
use super::sharing::two_mounts;
use super::{Mode, SIZES, User, random_bytes};
use crate::gateway::web::Web;
use crate::interfaces::s3::elements;

const OTHER_OWNER: Owner = Owner { uid: 7, gid: 8 };

fn restrict(mount: &Driver, path: &str) {
    let change = AttributeChange {
        mode: Some(0o600),
        uid: Some(OTHER_OWNER.uid),
        gid: Some(OTHER_OWNER.gid),
        ..Default::default()
    };
    mount.set_attributes(path, change).unwrap();
    mount.set_xattr(path, "user.note", Some(b"kept")).unwrap();
}

/// Checks the mode and the owner that [`restrict`] has set, and returns whether its extended attribute is left.
#[track_caller]
fn check_access(mount: &Driver, path: &str) -> bool {
    mount.drop_caches();
    let found = mount.stat(path).unwrap();
    assert_eq!((found.mode, found.owner), (0o600, OTHER_OWNER), "{path}");
    mount.xattr(path, "user.note").is_ok()
}

#[test]
fn close_keeps_the_attributes_that_another_mount_has_set() {
    let user = User::new("attributes");
    let [one, other] = two_mounts(&user);
    for size in SIZES {
        let name = size.to_string();
        let file = one.create(&name, REPLACE).unwrap();
        file.append(&random_bytes(size, 1)).unwrap();
        one.set_xattr(&name, "user.own", Some(b"1")).unwrap();
        restrict(&other, &name);
        file.fsync().unwrap();
        assert!(check_access(&other, &name));
        other.set_xattr(&name, "user.own", None).unwrap();
        file.append(b"more").unwrap();
        file.close().unwrap();
        assert!(check_access(&other, &name));
        assert_eq!(other.xattr(&name, "user.own"), Err(Errno::NODATA));
    }

    user.upload("d/f", b"secret");
    let late = one.open("d/f", UPDATE).unwrap();
    late.write_at(0, b"late").unwrap();
    restrict(&other, "d/f");
    other.write("d/f", b"first").unwrap();
    assert_eq!(late.close(), Err(Errno::STALE));
    let names: [String; 2] = other.list("d").unwrap().try_into().unwrap();
    assert!(names.iter().all(|name| check_access(&other, &format!("d/{name}"))));
}

#[test]
fn every_interface_keeps_the_mode_and_the_owner() {
    let user = User::new("access");
    let mount = user.mount(Mode::Shared);
    let s3 = user.s3();
    let key = user.tenant.run(["--json", "key", "create"]).ok().json();
    let web = Web::new(&user.tenant.installation().gateway_url(0)).with_key(&key);
    let local = user.tenant.scratch().join("local").display().to_string();
    std::fs::write(&local, "new").unwrap();
    user.upload("source", b"new");
    let run = |line: String| drop(user.tenant.run(line.split(' ')).ok());
    for name in ["upload", "update", "sync", "cp", "rest", "dav", "put", "multipart"] {
        let path = user.path(name);
        user.upload(name, b"original");
        restrict(&mount, name);
        match name {
            "upload" | "update" => run(format!("{name} {local} {path}")),
            "sync" => run(format!("sync --up {local} {path}")),
            "cp" => run(format!("cp {} {path}", user.path("source"))),
            "rest" => drop(web.send("PUT", &format!("/api/v1/files{path}"), "new")),
            "dav" => drop(web.send("PUT", &format!("/dav{path}"), "new")),
            "put" => drop(s3.send("PUT", name, &[], b"new")),
            _ => {
                let id = elements(&s3.send("POST", "multipart?uploads", &[], b"").text(), "UploadId").remove(0);
                let part = s3.send("PUT", &format!("multipart?partNumber=1&uploadId={id}"), &[], b"new");
                let part = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag"));
                let body = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
                s3.send("POST", &format!("multipart?uploadId={id}"), &[], body.as_bytes());
            }
        }
        user.assert_stored(name, b"new");
        assert_eq!(check_access(&mount, name), ["update", "sync", "dav"].contains(&name), "{name}");
    }
}

#[test]
fn update_keeps_attributes_that_change_during_its_transfer() {
    let user = User::new("slow-update");
    let mount = user.mount(Mode::Shared);
    mount.write("f", b"original").unwrap();
    let mut command = user.tenant.command();
    command.args(["update", "-", user.path("f").as_str()]).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut update = command.spawn().unwrap();
    // This exceeds the pipe's buffer, so the command has read the old metadata when the call returns.
    update.stdin.as_mut().unwrap().write_all(&random_bytes(SIZES[2], 1)).unwrap();
    restrict(&mount, "f");
    assert!(update.wait().unwrap().success());
    assert!(check_access(&mount, "f"));
}

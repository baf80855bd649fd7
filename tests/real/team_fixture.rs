//! The part of a fixture that uses feature level 21: owners, ACLs and a large append that is not folded yet.
//!
//! The settings of `dbfs config` are in the fixtures of `server/upgrade.rs`.

use client::upload::{AppendOptions, Source, UploadOptions};
use common::path::RemotePath;
use dbfs_tests::Installation;
use mount::AttributeChange;
use proto::acl::{Acl, DEFAULT_XATTR};
use proto::metadata::{ACL, GID};
use rustix::fs::XattrFlags;

use crate::clients::connect;
use crate::mount::Mode;
use crate::mount::driver::{Driver, block_on};

/// An empty file in the fixtures from 0.4.0 on.
pub(crate) const MARKER_FILE: &str = "has-team";

const GROUP: u32 = 2000;
const SET_GROUP_ID: u32 = 0o2000;
const DEFAULT_ACL: &str = "u::rw-,u:1001:r--,g::rw-,m::rw-,o::---";
/// Too large to be stored inline.
const BASE: &[u8] = &[b'b'; 70_000];
/// Too large for a patch in the supernodes' tables.
const APPENDED_BYTES: usize = 2 << 20;
const LOG: &str = "/team/dir/log";

/// The digest of each current file, by its path without the first slash.
pub(crate) fn current() -> [(String, String); 1] {
    [(LOG[1..].to_owned(), blake3::hash(&[BASE, &appended()].concat()).to_string())]
}

fn appended() -> Vec<u8> {
    vec![b'a'; APPENDED_BYTES]
}

fn remote(path: &str) -> RemotePath {
    path.parse().unwrap()
}

pub(crate) fn write(installation: &Installation) {
    let client = block_on(connect(installation));
    installation.run(["bucket", "create", "team"]).ok();
    let directory = installation.scratch().join("dir");
    std::fs::create_dir(&directory).unwrap();
    let acl = DEFAULT_ACL.parse::<Acl>().unwrap().to_xattr();
    rustix::fs::setxattr(&directory, DEFAULT_XATTR, &acl, XattrFlags::empty()).unwrap();
    installation.run(["upload", "-r", "--preserve", directory.to_str().unwrap(), "/team/"]).ok();
    let mount = Driver::attach(&client, remote("/team"), Mode::Shared, |it| it.host = "fixture".to_owned()).unwrap();
    let change = AttributeChange { gid: Some(GROUP), mode: Some(SET_GROUP_ID | 0o770), ..AttributeChange::default() };
    mount.set_attributes("dir", change).unwrap();
    mount.unmount();
    block_on(client.upload(Source::bytes(BASE), &remote(LOG), UploadOptions::default())).unwrap();
    block_on(client.append(Source::bytes(appended()), &remote(LOG), AppendOptions::default())).unwrap();
    assert!(block_on(client.stat(&remote(LOG))).unwrap().has_patches());
    std::fs::write(installation.data().join(MARKER_FILE), "").unwrap();
}

/// Does nothing if the fixture lacks this part.
pub(crate) fn check(installation: &Installation) {
    if !installation.data().join(MARKER_FILE).exists() {
        return;
    }
    let client = block_on(connect(installation));
    for (name, digest) in current() {
        installation.assert_download(&format!("/{name}"), &digest);
    }
    block_on(client.upload(Source::bytes("new"), &remote("/team/dir/new"), UploadOptions::default())).unwrap();
    for path in [LOG, "/team/dir/new"] {
        let metadata = block_on(client.stat(&remote(path))).unwrap().metadata;
        assert_eq!(metadata[GID].parse(), Ok(GROUP), "{path}");
        assert_eq!(metadata[ACL], DEFAULT_ACL, "{path}");
    }
}

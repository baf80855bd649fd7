//! The fuzz targets of the mount table and of the arguments from mount(8).

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use dbfs_tests::fuzz::{Target, run};

use super::fstab::{Call, translate};
use super::table;

/// No option may add an argument that is not a flag, which would take the place of the path.
fn translates(bytes: &[u8]) -> bool {
    let words = bytes.split(|byte| *byte == b' ').map(|word| OsString::from_vec(word.to_vec()));
    let Ok(Call::Run(line)) = translate(std::iter::once("mount.dbfs".into()).chain(words).collect()) else {
        return false;
    };
    assert!(line[2..line.len() - 2].iter().all(|flag| flag.as_encoded_bytes().starts_with(b"--")), "{line:?}");
    true
}

#[test]
fn mutated_mount_tables_and_options_do_not_panic() {
    let line = r"61 29 0:52 / /mnt/a\040b rw,nosuid shared:7 - fuse.dbfs /ann/x\134y rw,user_id=1000,group_id=1000";
    let call = "/ann/x /mnt -nv -o rw,_netdev,exclusive,x-systemd.requires=a,env_file=/etc/a.env -t fuse.dbfs";
    run(&[
        Target::parser("mount table", [line], |bytes| table::parse(bytes).is_some()),
        Target::parser("mount helper", [call], translates),
    ]);
}

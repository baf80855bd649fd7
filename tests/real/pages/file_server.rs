//! Moves a file server onto a mount as its page says, and compares the rights of its users with those on a local disk.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use dbfs_tests::{Shape, until};

use super::{PageRunner, read, root, run, substitute};

pub(super) const PAGE: &str = "docs/file-server.md";

const PROGRAMS: &str = "rsync setfacl setfattr flock runuser useradd smbd smbpasswd smbclient smbcacls";
/// Takes the place of `/mnt`. An isolated test has a `/run` of its own.
const MOUNTS: &str = "/run/mnt/";

/// Ends the page's mounts when it is dropped.
struct Mounts;

impl Drop for Mounts {
    fn drop(&mut self) {
        for name in ["team", "other"] {
            let _ = Command::new("umount").args(["--force", "--lazy", &format!("{MOUNTS}{name}")]).status();
        }
    }
}

#[test]
fn copied_tree_gives_users_the_rights_of_a_local_disk_in_mounts_and_through_samba() {
    if !crate::mount::kernel::is_isolated(PROGRAMS) {
        return;
    }
    let disk = tempfile::tempdir().unwrap();
    std::fs::set_permissions(disk.path(), PermissionsExt::from_mode(0o755)).unwrap();
    let local = format!("{}/", disk.path().display());
    let replaced =
        [("/mnt/", MOUNTS.to_owned()), ("/srv/", local.clone()), ("/usr/share/doc/dbfs/packaging/", local.clone())];
    let mut reader = PageRunner::new(Shape::ONE_CLUSTER.processes(), &replaced);
    let _mounts = Mounts;
    let configuration = substitute(&read("packaging/smb.conf"), &reader.replaced);
    std::fs::write(disk.path().join("smb.conf"), configuration).unwrap();

    run(&mut reader, &format!("SOURCE={local}projects FIRST={MOUNTS}team/projects SECOND={MOUNTS}other/projects"));
    run(&mut reader, &format!("umask 022; . '{}/tests/real/pages/file_server.sh'", root().display()));
    for step in ["create_machine", "create_source", "dbfs up --detach --clusters 1"] {
        run(&mut reader, step);
    }
    reader.run_page(PAGE);
    run(&mut reader, "check_copy");

    run(&mut reader, "work $SOURCE $SOURCE source");
    run(&mut reader, "work $FIRST $SECOND projects");
    let expected = run(&mut reader, "describe $SOURCE");
    for mount in ["$FIRST", "$SECOND"] {
        until(&format!("{mount} to show:\n{expected}"), || {
            let found = run(&mut reader, &format!("describe {mount}"));
            if found == expected { Ok(()) } else { Err(found) }
        });
    }

    run(&mut reader, "check_samba_attributes");
    run(&mut reader, "check_locks");
}

//! The local names of the Unix users who own files, for those whose names no mount has reported.
//!
//! DBFS stores only their ids. The local names of those ids are reliable only on a machine that serves the bucket to
//! its users, where `ls -l` shows the same names. Elsewhere, an id may be someone else's.

use std::collections::BTreeMap;

use common::path::RemotePath;

const MOUNT_TABLE: &str = "/proc/self/mounts";
/// Limits the length of the command line.
const LOOKUPS_MAX: usize = 1000;

/// The local names of the Unix users `keys`, by id. A key is an id or a name. The result is empty unless this machine
/// has mounted the bucket of `path` with `--allow-other`.
pub(super) async fn look_up(path: &RemotePath, keys: Vec<String>) -> BTreeMap<u32, String> {
    let path = path.clone();
    let read = move || {
        if keys.is_empty() || !serves_bucket(&String::from_utf8_lossy(&std::fs::read(MOUNT_TABLE).ok()?), &path) {
            return None;
        }
        Some(common::accounts::look_up(keys.into_iter().take(LOOKUPS_MAX)))
    };
    common::task::spawn_blocking(read).await.ok().flatten().unwrap_or_default()
}

/// Whether the mount table has a mount with `allow_other` of `/`, or of a directory in the bucket of `path`.
fn serves_bucket(table: &str, path: &RemotePath) -> bool {
    let bucket = path.bucket().map(|name| proto::snapshots::split(name).map_or(name, |(live, _)| live));
    table.lines().any(|line| match Vec::from_iter(line.split(' ')).as_slice() {
        [source, _, "fuse.dbfs", options, ..] => {
            options.split(',').any(|option| option == "allow_other")
                && (*source == "/" || source.split('/').nth(1) == bucket)
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mount_for_other_users_makes_the_names_of_its_bucket_reliable() {
        let table = "/team/a\\040b /mnt/team fuse.dbfs rw,user_id=0,allow_other 0 0\n\
                     /ada /home/ada/dbfs fuse.dbfs rw,user_id=1000 0 0\n\
                     /other /mnt/other fuse.sshfs rw,allow_other 0 0\n";
        let serves = |path: &str| serves_bucket(table, &path.parse().unwrap());
        assert_eq!(["/team", "/team/c", "/team@monday"].map(serves), [true; 3]);
        assert_eq!(["/", "/ada", "/other", "/tea"].map(serves), [false; 4]);
    }
}

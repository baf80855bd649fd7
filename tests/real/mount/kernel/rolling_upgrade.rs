//! A program appends throughout an upgrade of the servers. Then the client, the mount and the gateway of the previous
//! release use files with patches, holes and hard links (P12). Its mount also respects ACLs (P13).

use dbfs_tests::{Installation, Role, Shape};

use super::appenders::{Appenders, LOG};
use super::owners::{SHAPE, UNCACHED, run_script};
use super::{Mounted, is_isolated, run, start_with};
use crate::gateway::web::Web;
use crate::interfaces::s3::S3;
use crate::mount::assert_same;
use crate::rolling_upgrade::{previous_release, upgrade, wait_for_new_levels};

const FILES: [&str; 7] = ["inline", "grown", "patched", "shortened", "sparse", "linked", "link"];

/// Creates [`FILES`] in the current directory.
const CREATE: &str = "
put() { printf %s $3 | dd of=$1 seek=$2 oflag=seek_bytes conv=notrunc,fsync status=none; }
echo first | tee inline >grown
echo second >>inline
seq 20000 >>grown
seq 500000 | tee patched shortened sparse >linked
put patched 1048570 across-a-boundary
echo appended >>patched
truncate --size 70000 shortened
put shortened 90000 after-a-gap
fallocate --punch-hole --offset 5000 --length 2MiB sparse
truncate --size 12MiB sparse
put sparse 9000000 island
ln linked link
put link 100 through-the-link
";

/// Returns the content of a path below the bucket.
type Read<'a> = &'a dyn Fn(&str) -> Vec<u8>;

#[test]
#[ignore = "soak"]
fn previous_release_uses_files_that_changed_in_place() {
    if !is_isolated("fallocate") {
        return;
    }
    let previous = previous_release();
    let mut installation = Installation::nothing_yet(&[]);
    installation.launch(&mut installation.up_with_gateways(&previous, Shape::ONE_CLUSTER, 1));
    let old_client = installation.caller().with_program(&previous);
    let old_mount = Mounted::with_command(&installation, old_client.command(), "old", &[], "");
    let early_mount = Mounted::new(&installation, "early", &[]);
    let mut appenders = Appenders::default();
    appenders.start(&installation, "early");
    let servers = installation.processes.iter().filter(|it| it.role != Role::Gateway);
    let servers: Vec<_> = servers.map(|it| it.name.clone()).collect();
    for name in &servers {
        appenders.wait_for_progress();
        upgrade(&mut installation, name);
    }
    wait_for_new_levels(&installation, &servers);
    appenders.wait_for_progress();
    let new_mount = Mounted::new(&installation, "new", &[]);
    appenders.start(&installation, "new");

    let key = installation.run(["--json", "key", "create"]).ok().json();
    let s3 = S3::new(&installation.s3_url(0), "admin", &key);
    let rest = Web::new(&installation.gateway_url(0)).with_key(&key);
    let readers: [(&str, Read<'_>); 4] = [
        ("client", &|path| old_client.run(["cat", &format!("/admin/{path}")]).ok().out.into()),
        ("mount", &|path| run(&installation, &format!("cat old/{path}")).into()),
        ("s3", &|path| s3.get(path).body.to_vec()),
        ("rest", &|path| rest.get(&format!("/api/v1/files/admin/{path}")).expect(200).body.to_vec()),
    ];
    run(&installation, &format!("mkdir local; cd local; {CREATE}"));
    let mut prefixes = Vec::new();
    for (reader, read) in readers {
        check_files(&installation, reader, read);
        for _ in 0..3 {
            appenders.wait_for_progress();
            let size = installation.run(["stat", "--json", LOG]).ok().json()["size"].as_u64().unwrap();
            let prefix = read("log");
            assert!(prefix.len() as u64 >= size, "the old {reader} has read a stale version");
            prefixes.push((reader, prefix));
        }
    }
    let log = appenders.stop_and_verify(&installation);
    for (reader, prefix) in prefixes {
        assert!(log.as_bytes().starts_with(&prefix), "the old {reader} has read wrong bytes");
    }
    check_writes_of_old_mount(&installation);
    [old_mount, early_mount, new_mount].into_iter().for_each(|mount| mount.unmount(&installation));
}

/// Each reader needs its own files, because its reads fold them.
fn create_files(installation: &Installation, directory: &str) {
    run(installation, &format!("mkdir new/{directory}; cd new/{directory}; {CREATE}"));
    let entry = installation.run(["stat", "--json", &format!("/admin/{directory}/patched")]).ok().json();
    assert_eq!(entry["metadata"][proto::metadata::PARTS], "1", "the file has no patches: {entry}");
}

fn check_files(installation: &Installation, directory: &str, read: Read<'_>) {
    create_files(installation, directory);
    for name in FILES {
        let path = format!("{directory}/{name}");
        assert_same(&read(&path), &std::fs::read(installation.scratch().join("local").join(name)).unwrap(), &path);
    }
}

/// The old mount keeps the chunks that it does not write to, and must not lose their patches.
fn check_writes_of_old_mount(installation: &Installation) {
    create_files(installation, "written");
    for name in FILES.iter().filter(|name| **name != "link") {
        run(
            installation,
            &format!("echo more | tee -a {{local,old/written}}/{name}; cmp {{local,new/written}}/{name}"),
        );
    }
}

#[test]
#[ignore = "soak"]
fn mount_of_the_previous_release_does_not_widen_access() {
    let Some(installation) = start_with("setfacl", SHAPE, 0, &[]) else { return };
    let old_client = installation.caller().with_program(&previous_release());
    let _old = Mounted::with_command(&installation, old_client.command(), "old", &UNCACHED, "");
    let _new = Mounted::new(&installation, "new", &UNCACHED);
    let script = "
        echo 1 >new/f
        chgrp 1001 new/f
        setfacl -m u:1002:---,u:1003:rw-,g::---,o::r-- new/f
        check() { for user in 1001 1002; do refused as $user cat old/f; refused as $user cat new/f; done; }
        check
        getfacl -n new/f >before
        echo 2 >>old/f; echo 3 >old/f
        getfacl -n new/f | diff before -
        chmod 664 old/f
        touch new/f # Recalls the delegation, under which the old mount shows the mode that it has set.
        check
        as 1003 cat new/f
        chmod 600 old/f
        refused as 1003 cat new/f";
    run_script(&installation, script);
}

//! The commands around a mount, and behavior that depends on the kernel's caches and descriptors.

use dbfs_tests::{Installation, http_get, own_ports, until};

use super::{MountPoint, Mounted, run, start};

#[test]
fn mounts_work_with_the_other_commands() {
    let Some(installation) = start("flock") else { return };
    let metrics = format!("127.0.0.1:{}", own_ports(1));
    let one = Mounted::new(&installation, "one", &["--metrics", &metrics]);
    let other = Mounted::new(&installation, "other", &["--cache-ttl", "1h"]);
    check_preserved_attributes(&installation);
    check_kernel_caches(&installation);
    check_late_writes(&installation);

    let page = http_get(&metrics, "/metrics").unwrap();
    let written = page.lines().find(|line| line.starts_with("dbfs_mount_written_bytes_total"));
    assert!(written.is_some_and(|line| !line.ends_with(" 0")), "{page}");
    let status = installation.status().unwrap()["mounts"].to_string();
    assert!([&one, &other].iter().all(|mount| status.contains(mount.point.0.to_str().unwrap())), "{status}");
    [one, other].into_iter().for_each(|mount| mount.unmount(&installation));
    check_detached_mounts(&installation);
    check_log_of_calls(&installation);
    check_switched_log_of_calls(&installation);
    check_environment_file(&installation);
}

/// P13: `--preserve` and the mount store the same attributes.
fn check_preserved_attributes(installation: &Installation) {
    let script = r#"
        describe() { (cd "$1" && stat -c '%n %F %a %.9Y' script && readlink link); }
        fill() { mkdir "$1"; echo true >"$1/script"; chmod 750 "$1/script"; ln -s script "$1/link"; }
        fill uploaded
        dbfs upload --recursive --preserve uploaded /admin/
        diff <(describe uploaded) <(describe one/uploaded)
        one/uploaded/link
        fill one/created
        dbfs download --recursive --preserve /admin/created .
        diff <(describe one/created) <(describe created)"#;
    run(installation, script);
}

/// The kernel's pages and sizes never hide what another mount has closed.
fn check_kernel_caches(installation: &Installation) {
    let script = r#"
        for text in first other 'a longer one' short; do echo "$text" >one/f; [[ $(<other/f) == "$text" ]]; done
        echo 1 >one/log; echo 2 >>other/log; echo 3 >>one/log; echo 4 >>other/log
        diff one/log <(seq 4)
        exec 3<other/f
        echo replaced >one/f
        [[ $(<other/f) == replaced && $(cat <&3) == short ]]
        flock one/f bash -c '! flock --nonblock other/f true'
        flock --nonblock other/f true"#;
    run(installation, script);
}

fn check_late_writes(installation: &Installation) {
    // A shell closes a descriptor of the truncated file before it writes.
    let script = r#"
        echo old >one/f
        { read -r seen <other/f; echo new; } >one/f
        [[ $seen == old && $(<other/f) == new ]]
        : >one/f
        [[ -z $(<other/f) ]]"#;
    run(installation, script);

    // Python's `mmap` module would keep a descriptor open.
    let script = r#"echo before >one/mapped; python3 -c '
import ctypes, mmap, os
libc, file = ctypes.CDLL(None), os.open("one/mapped", os.O_RDWR)
libc.mmap.restype = ctypes.c_void_p
address = libc.mmap(None, ctypes.c_size_t(6), mmap.PROT_WRITE, mmap.MAP_SHARED, file, ctypes.c_long(0))
os.close(file)
ctypes.memmove(address, b"mapped", 6)'"#;
    run(installation, script);
    until("the mapping to be published", || run(installation, "cat other/mapped") == "mapped\n");
}

/// P9: the saved login is an administrator's, and must not replace the credentials of the file.
fn check_environment_file(installation: &Installation) {
    let _point = MountPoint::new(installation, "keyed");
    let script = r#"
        umask 077
        : >key.env
        if dbfs mount /admin keyed --detach --env-file key.env 2>error; then exit 1; fi
        grep 'key.env has no credentials' error
        dbfs key create | sed 's/$/ # for the mount/' >key.env
        dbfs mount /admin keyed --detach --env-file key.env
        dbfs unmount keyed"#;
    run(installation, script);
}

fn check_log_of_calls(installation: &Installation) {
    let _point = MountPoint::new(installation, "logged");
    let script = r#"
        dbfs mount /admin logged --detach --state-dir state -v
        mkdir logged/quiet
        dbfs unmount logged
        dbfs mount /admin logged --detach --state-dir state -vv
        mkdir logged/d
        echo text >logged/d/old
        mv logged/d/old logged/d/new
        ln logged/d/new logged/link
        if rmdir logged/d || mkdir logged/$'a\n"\e\xff'; then exit 1; fi
        [[ ! -t 0 ]] <logged/d/new
        dbfs unmount logged"#;
    run(installation, script);
    let log = std::fs::read_to_string(installation.scratch().join("state/mount.log")).unwrap();
    for expected in [
        r#" mkdir path="/admin/d" result=ok duration="#,
        r#" write path="/admin/d/old" range=0..5 result=ok duration="#,
        r#" rename path="/admin/d/old" to="/admin/d/new" result=ok duration="#,
        r#" rmdir path="/admin/d" result=ENOTEMPTY reason=""#,
        r#" link path="/admin/d/new" to="/admin/link" result=ok duration="#,
        r#" mkdir path="/admin/a\n\"\u{1b}\xFF" result=EILSEQ reason="the name is not UTF-8" duration="#,
        r#" ioctl path="/admin/d/new" result=ENOSYS reason=""#,
    ] {
        assert!(log.contains(expected), "{expected} is not in:\n{log}");
    }
    assert!(!log.contains("/admin/quiet"), "{log}");
}

fn check_switched_log_of_calls(installation: &Installation) {
    let _point = MountPoint::new(installation, "switched");
    let script = r#"
        dbfs mount /admin switched --detach --state-dir switched-state
        dbfs call-log switched on -n
        [[ $(dbfs call-log switched) == *"is off"* ]]
        mkdir switched/before switched-state/calls.log
        if dbfs call-log switched on; then exit 1; fi
        rmdir switched-state/calls.log
        dbfs call-log switched on
        dbfs call-log switched on
        if mkdir switched/$'during\e\xff'; then exit 1; fi
        touch switched/noted
        python3 -c 'import os; os.setxattr("switched/noted", "user.note", b"sesame")'
        dbfs call-log switched off
        mkdir switched/after
        [[ $(stat -c %a switched-state/calls.log) == 600 ]]
        dbfs call-log switched show >shown
        dbfs unmount switched"#;
    run(installation, script);
    let log = std::fs::read_to_string(installation.scratch().join("shown")).unwrap();
    let user = format!(" uid={} pid=", rustix::process::geteuid().as_raw());
    let parts =
        [r#" mkdir path="/admin/during\u{1b}\xFF" result="#, " duration=", user.as_str(), r#" process="mkdir" "#];
    assert_eq!(log.lines().filter(|line| parts.iter().all(|part| line.contains(part))).count(), 1, "{log}");
    assert!(log.contains(r#" setxattr path="/admin/noted" attribute="user.note" result=ok "#), "{log}");
    for absent in ["sesame", "/admin/after", r#" mkdir path="/admin/before""#] {
        assert!(!log.contains(absent), "{absent} is in:\n{log}");
    }
}

fn check_detached_mounts(installation: &Installation) {
    let point = MountPoint::new(installation, "detached");
    let script = r#"
        dbfs mount /admin detached --detach --exclusive
        echo queued >detached/f
        [[ $(dbfs lease list) == *detached* ]]
        if dbfs unmount detached 3<detached/f; then exit 1; fi
        echo busy >>detached/f
        dbfs unmount detached
        [[ $(dbfs cat /admin/f) == $'queued\nbusy' && $(dbfs lease list) != *detached* ]]

        dbfs mount /admin detached --detach --read-only
        [[ $(head -1 detached/f) == queued && $(LC_ALL=C touch detached/g 2>&1) == *'Read-only file system'* ]]
        dbfs unmount detached"#;
    run(installation, script);
    assert!(!point.is_mounted());
}

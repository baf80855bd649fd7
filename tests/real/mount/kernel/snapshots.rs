//! A bucket that was damaged through a mount is read from a snapshot, and restored.

use dbfs_tests::Shape;

use super::{MountPoint, Mounted, run, start_with};
use crate::interfaces::s3::{S3, elements};
use crate::settings::SMALL_CHUNKS;

/// Defines `same`, which compares two trees with their modes, times, links and extended attributes.
const SAME: &str = r#"
    describe() { (cd "$1" && find . -mindepth 1 -printf '%p %y %m %T@ %l\n' | sort); }
    same() { diff -r --no-dereference "$1" "$2"; diff <(describe "$1") <(describe "$2"); }
    note() { python3 -c 'import os, sys; print(os.getxattr(sys.argv[1], "user.note").decode())' "$1"; }
    set_note() { python3 -c 'import os, sys; os.setxattr(sys.argv[1], "user.note", sys.argv[2].encode())' "$@"; }
"#;

#[test]
fn damaged_bucket_is_read_from_a_snapshot_and_restored() {
    let Some(installation) = start_with("flock", Shape::ONE_CLUSTER, 1, SMALL_CHUNKS) else { return };
    let run = |script: &str| run(&installation, &format!("{SAME}{script}"));
    let (live, old) =
        (Mounted::new(&installation, "live", &["--cache-ttl", "1h"]), MountPoint::new(&installation, "old"));
    // The small files are inline, and the large ones have two chunks.
    run(r#"
        for directory in deleted kept kept/too overwritten; do
            mkdir -p original/$directory
            head -c 100 /dev/urandom >original/$directory/small
            head -c 5000000 /dev/urandom >original/$directory/large
            ln -s small original/$directory/link
            chmod 750 original/$directory/small
        done
        touch -d 2001-02-03 original/*
        dbfs sync --up --preserve original /admin
        set_note live/kept/small before
        same original live
        dbfs snapshot create admin good

        rm -r live/deleted
        head -c 100 /dev/zero >live/overwritten/small
        dd if=/dev/zero of=live/overwritten/large bs=1000 count=1 conv=notrunc
        ln -sfn large live/overwritten/link
        echo ransom >live/overwritten/README
        chmod 600 live/kept/large
        set_note live/kept/small after
        cat live/overwritten/* >/dev/null
        if dbfs check --preserve original /admin; then exit 1; fi"#);

    let key = installation.run(["--json", "key", "create"]).ok().json();
    let s3 = S3::new(&installation.s3_url(0), "admin", &key).at("good");
    let keys = elements(&s3.get("").text(), "Key");
    assert_eq!(keys.len(), 12, "{keys:?}");
    for key in keys.iter().filter(|key| !key.ends_with("link")) {
        assert!(s3.get(key).body == std::fs::read(installation.scratch().join("original").join(key)).unwrap(), "{key}");
    }

    run(r#"
        [[ $(dbfs mount /admin@good old --detach --exclusive 2>&1) == *'without --exclusive'* ]]
        [[ $(dbfs mount /admin@good old --detach) == *read-only* ]]
        same original old
        [[ $(note old/kept/small) == before && $(LC_ALL=C touch old/new 2>&1) == *'Read-only file system'* ]]
        flock old/kept/small bash -c '! flock --nonblock old/kept/small true'

        dbfs snapshot restore /admin@good --yes
        dbfs check --preserve original /admin
        same original live
        [[ $(note live/kept/small) == before ]]

        dbfs snapshot delete admin good --yes
        [[ $(LC_ALL=C cat old/kept/small 2>&1) =~ 'Stale file handle'|'No such file' ]]
        until ! stat old; do sleep 0.2; done
        dbfs unmount old
        dbfs check --preserve original /admin"#);
    assert!(!old.is_mounted());
    live.unmount(&installation);
}

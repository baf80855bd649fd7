//! The times and inode numbers on which backup programs rely.

use super::{MountPoint, Mounted, run, start};

/// `back_up MOUNT` adds a level to the mount's incremental archives, and prints the files in it. `verify MOUNT`
/// extracts all levels, and compares the result with the mount.
const TAR: &str = r#"
    back_up() {
        local level=$(find . -maxdepth 1 -name "$top-$1-*.tar" | wc -l)
        tar -g $top-$1.state -cf $top-$1-$level.tar -C $1 $top || echo failed >failures
        tar -tf $top-$1-$level.tar | sed '\,/$,d' | sort | xargs
    }
    verify() {
        rm -rf out; mkdir out
        for archive in $top-$1-*.tar; do tar -g /dev/null -xf $archive -C out; done
        diff -r out/$top $1/$top
        [[ ! -e failures ]]
    }
    # Tar reads a coarse clock, which must pass the times of all earlier changes.
    settle() { sync own/$top; sleep 0.1; }
"#;

const CHANGES_IN_A_MOUNT: &str = r#"
    mkdir own/$top own/$top/{d,d.new}
    for name in report link late unchanged d/f; do echo old >own/$top/$name; done
    for name in report.new link.new d.new/f; do echo new >own/$top/$name; done
    settle
    back_up own; back_up other

    mv own/$top/report.new own/$top/report
    ln -f own/$top/link.new own/$top/link
    mv own/$top/d own/$top/d.old; mv own/$top/d.new own/$top/d
    settle
    for mount in own other; do
        files=$(back_up $mount)
        [[ $files == *$top/report* && $files != *unchanged* ]]
        verify $mount
    done

    # The other machine makes a backup between a write and its publication.
    coproc python3 -uc 'import sys; f = open(sys.argv[1], "r+b", 0); f.write(b"new"); print(); input()' own/$top/late
    writer=$COPROC_PID
    read -u ${COPROC[0]}
    sleep 0.1
    back_up other
    echo >&${COPROC[1]}
    wait $writer
    settle
    [[ $(back_up other) == $top/late ]]
    verify other
"#;

const CHANGES_BY_COMMAND: &str = r#"
    top=commands
    mkdir own/$top
    echo old >own/$top/report; echo new >own/$top/report.new
    settle
    back_up own; back_up other
    dbfs mv /admin/$top/report.new /admin/$top/report --replace
    for mount in own other; do [[ $(back_up $mount) == $top/report ]]; verify $mount; done
"#;

#[test]
fn incremental_tar_restores_the_current_content() {
    let Some(installation) = start("tar") else { return };
    let other = Mounted::new(&installation, "other", &["--cache-ttl", "1h"]);
    for (top, flags) in [("exclusive", &["--exclusive"][..]), ("queued", &["--write-back"]), ("shared", &[])] {
        let own = Mounted::new(&installation, "own", flags);
        run(&installation, &format!("top={top}{TAR}{CHANGES_IN_A_MOUNT}"));
        if flags.is_empty() {
            run(&installation, &format!("{TAR}{CHANGES_BY_COMMAND}"));
        }
        own.unmount(&installation);
    }
    other.unmount(&installation);
}

#[test]
fn restic_reads_only_the_changed_files_of_the_next_snapshot() {
    let Some(installation) = start("restic") else { return };
    let live = Mounted::new(&installation, "live", &[]);
    let _old = MountPoint::new(&installation, "old");
    let script = r#"
        export RESTIC_REPOSITORY=$PWD/repository RESTIC_PASSWORD=secret RESTIC_CACHE_DIR=$PWD/cache
        numbers() { (cd $1 && find . -mindepth 1 -exec stat -c '%n %i' {} + | sort); }
        back_up() {
            dbfs snapshot create admin $1
            dbfs mount /admin@$1 old --detach
            restic backup old >$1.log
            numbers old >$1.numbers
            dbfs unmount old
        }
        mkdir live/d
        for name in a b d/c changed; do echo $name >live/$name; done
        ln live/a live/d/link
        dbfs cp /admin/b /admin/copy
        restic init
        back_up first
        echo CHANGED >changed; touch -r live/changed changed; cp -p changed live/changed
        back_up second
        grep -E 'Files: +0 new, +1 changed, +5 unmodified' second.log
        diff first.numbers second.numbers
        [[ $(cut -d' ' -f2 second.numbers | sort | uniq -d) == $(stat -c %i live/a) ]]

        dbfs mount / old --detach
        [[ -z $(for top in admin admin@first admin@second; do numbers old/$top; done |
                grep -v link | cut -d' ' -f2 | sort | uniq -d) ]]
        dbfs unmount old"#;
    run(&installation, script);
    live.unmount(&installation);
}

const SET_TIMES: &str = r#"
import mmap, os, sys
os.chdir(sys.argv[1])
for _ in range(20):
    open("warm", "w").close()
    os.unlink("warm")

for name in "mapped", "closed", "rewritten":
    file = os.open(name, os.O_RDWR | os.O_CREAT)
    os.ftruncate(file, 8192)
    os.fsync(file)
    pages = mmap.mmap(file, 8192)
    pages[:3] = b"new"
    if name == "closed":
        os.close(file)
    os.utime(name, (1000, 1000))
    if name == "rewritten":
        pages[:3] = b"NEW"
    pages.close()
    if name != "closed":
        os.close(file)

for size in 10, 5_000_000:
    directory = f"d{size}"
    os.mkdir(directory)
    with open(f"{directory}/new", "wb", 0) as file:
        os.utime(directory, (1000, 1000))
        file.write(b"x" * size)
"#;

#[test]
fn time_that_a_program_sets_outlasts_its_earlier_changes() {
    let Some(installation) = start("") else { return };
    std::fs::write(installation.scratch().join("set_times.py"), SET_TIMES).unwrap();
    let script = r#"
        mkdir own/$top
        python3 set_times.py own/$top
        dbfs unmount own
        dbfs mount /admin own --detach
        cd own/$top
        [[ $(head -qc 3 mapped closed rewritten) == newnewNEW ]]
        [[ $(stat -c %Y mapped closed d10 d5000000 | xargs) == '1000 1000 1000 1000' ]]
        (( $(stat -c %Y rewritten) > 1000 ))
        cd ../..
        dbfs unmount own"#;
    let _own = MountPoint::new(&installation, "own");
    for (top, flag) in [("shared", ""), ("queued", "--write-back"), ("exclusive", "--exclusive")] {
        run(&installation, &format!("top={top}; dbfs mount /admin own --detach {flag}{script}"));
    }
}

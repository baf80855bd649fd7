//! Programs that create and detect hard links.

use super::{Mounted, run, start};

const WORK: &str = r#"
    mkdir -p source/sub
    head -c 100000 /dev/urandom >source/file
    ln -s file source/symlink
    mkfifo source/pipe
    ln -P source/{file,symlink,pipe} source/sub
    mkdir -p $top/tar
    tar -cf - -C source . | tar -xf - -C $top/tar
    ln -f $top/tar/pipe $top/tar/sub # tar does not record the links of a pipe.
    rsync -aH source/ $top/first
    rsync -aH --link-dest=../first source/ $top/second
    cp -al $top/first $top/third
    for file in source/file $top/{tar,third/sub}/file; do echo more >>$file; chmod 600 $file; done
    python3 -c 'import os, sys; os.rename(*sys.argv[1:])' $top/{first,second}/file
    if flock $top/first/file flock -n $top/third/file true; then exit 1; fi
    rm -r $top/third"#;

const VERIFY: &str = r#"
    for name in file symlink pipe; do
        [[ $(stat -c %h $top/{tar,first,second}/$name | xargs) == '2 4 4' ]]
        [[ $(find $top -inum $(stat -c %i $top/first/$name) | wc -l) == 4 ]]
    done
    [[ $(find $top -samefile $top/first/file | wc -l) == 4 ]]
    for copy in tar first second; do
        [[ -z $(rsync -rlpDHcni source/ $top/$copy) ]]
    done
    (( $(du -sb $top | cut -f1) < 300000 ))"#;

#[test]
fn programs_keep_and_detect_hard_links() {
    let Some(installation) = start("tar rsync flock") else { return };
    let other = Mounted::new(&installation, "other", &[]);
    for (name, flags) in [("shared", &[][..]), ("exclusive", &["--exclusive"])] {
        let mount = Mounted::new(&installation, "mnt", flags);
        run(&installation, &format!("top=mnt/{name}{WORK}{VERIFY}"));
        mount.unmount(&installation);
        run(&installation, &format!("top=other/{name}{VERIFY}\nrm -r source"));
    }
    other.unmount(&installation);
}

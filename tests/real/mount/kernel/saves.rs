//! What the saves of real programs keep: share links, and earlier versions.

use dbfs_tests::{Shape, until};

use super::{Mounted, run, start, start_with};
use crate::settings::SMALL_CHUNKS;

const WORK: &str = r#"
    mkdir mnt/$top
    cd mnt/$top
    seq 20000 >doc
    sync doc .
    url=$(dbfs share /admin/$top/doc)
    check() { sync doc .; curl -fsS --noproxy '*' $url | cmp - doc; }

    vim -es -u NONE -i NONE -N -c 'set writebackup backupcopy=no backupskip=' -c '1s/.*/vim/' -c wq doc
    check
    sed -i.bak 2s/.*/sed/ doc
    check
    echo word >'~WRD0000.tmp'; mv doc '~WRL0001.tmp'; mv '~WRD0000.tmp' doc; rm '~WRL0001.tmp'
    check
    echo random >5F1A; mv doc 77C0; mv 5F1A doc; rm 77C0
    check
    echo draft >ps01.tmp; sync ps01.tmp; rm doc; mv ps01.tmp doc
    check

    mv doc doc-2025
    echo unrelated >doc
    sync doc .
    [[ $(curl -s --noproxy '*' -o /dev/null -w '%{http_code}' $url) == 404 ]]"#;

#[test]
fn share_link_survives_the_saves_of_programs() {
    let Some(installation) = start_with("vim curl", Shape::ONE_CLUSTER, 1, SMALL_CHUNKS) else { return };
    until("the gateway to register", || installation.try_run(["share", "/admin"]));
    for (name, flags) in [("shared", &[][..]), ("exclusive", &["--exclusive"]), ("delayed", &["--write-back"])] {
        let mount = Mounted::new(&installation, "mnt", flags);
        run(&installation, &format!("top={name}{WORK}"));
        mount.unmount(&installation);
    }
}

const VERSIONS: &str = r#"
    mkdir mnt/$top
    for n in 1 2 3 4 5; do
        echo save $n >mnt/$top/truncated
        echo save $n | dd of=mnt/$top/reopened conv=notrunc,fsync status=none
        echo save $n >mnt/$top/new; mv mnt/$top/new mnt/$top/renamed
        echo save $n >local; mv local mnt/$top/removed; rm mnt/$top/removed
    done
    sync mnt/$top
    for name in truncated reopened renamed removed; do
        [[ $(dbfs versions list /admin/$top/$name | grep -c ' 7 B ') == 5 ]]
    done"#;

#[test]
fn versioning_keeps_every_save_of_programs() {
    let Some(installation) = start("dd") else { return };
    installation.run(["bucket", "set", "admin", "--versioning", "on"]).ok();
    for (name, flags) in [("shared", &[][..]), ("exclusive", &["--exclusive"]), ("delayed", &["--write-back"])] {
        let mount = Mounted::new(&installation, "mnt", flags);
        run(&installation, &format!("top={name}{VERSIONS}"));
        mount.unmount(&installation);
    }
}

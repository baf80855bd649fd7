//! Volumes while the plugin, the mounter, a mount process or the servers fail.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use dbfs_tests::{Foreground, signal, until};
use tonic::Code;

use super::kubelet::{Kubelet, STATE, path_of, publish, stage, statistics, to_pod, unpublish, unstage};

/// A program that has written `before` to a file, and keeps it open.
struct Writer(Foreground);

impl Writer {
    fn start(kubelet: &Kubelet, file: &str) -> Self {
        let program = "import os, sys; file = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT); \
            os.write(file, b'before'); print(flush=True); sys.stdin.read(); os.write(file, b' after'); os.close(file)";
        let mut command = kubelet.shell(&format!("exec python3 -c \"{program}\" {file}"));
        let mut process = Foreground(command.stdin(Stdio::piped()).spawn().unwrap());
        BufReader::new(process.0.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
        Self(process)
    }

    /// Returns whether the program could write again and close the file.
    fn finish(mut self) -> bool {
        self.0.0.wait().unwrap().success()
    }
}

#[test]
fn open_file_survives_a_killed_plugin_and_a_forced_deletion() {
    let Some(mut kubelet) = Kubelet::start() else { return };
    let volume = kubelet.start_pod("data", &[], "pod");
    let writer = Writer::start(&kubelet, "pod/open");
    kubelet.plugin = None;
    kubelet.run("echo stored > pod/meanwhile");
    kubelet.start_plugin();
    // After a forced deletion, the kubelet does not wait for the containers.
    unpublish(&volume, "pod").unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| unstage(&volume).unwrap());
        until("the unmount", || kubelet.error_of("grep stage-data /proc/self/mounts"));
        assert!(writer.finish());
    });
    kubelet.wait_until_clean();
    assert_eq!(kubelet.run("dbfs cat /data/meanwhile; dbfs cat /data/open"), "stored\nbefore after");
}

#[test]
fn dead_mount_is_replaced_never_looks_empty_and_blocks_no_removal() {
    let Some(mut kubelet) = Kubelet::start() else { return };
    let volume = kubelet.start_pod("data", &[], "pod");
    for pod in ["reader", "third"] {
        publish(to_pod(&volume, pod)).unwrap();
    }
    kubelet.run("echo kept > pod/file");
    signal(kubelet.mount_process(), "KILL");
    kubelet.wait_for_metric("dbfs_csi_mount_restarts_total", 1);
    let wait_for_repair = |kubelet: &Kubelet, pod: &str| {
        until("the new mount", || {
            let error = kubelet.error_of(&format!("cat {pod}/file"));
            assert!(error.as_ref().is_none_or(|error| error.contains("connect")), "{error:?}");
            error.is_none()
        });
    };
    for pod in ["pod", "reader", "third"] {
        wait_for_repair(&kubelet, pod);
    }
    assert!(kubelet.error_of("touch reader/new").unwrap().contains("Read-only file system"));
    unpublish(&volume, "third").unwrap();
    kubelet.run("touch pod/new; cat reader/new");

    // The end of a container kills all its processes.
    let kill_container = |kubelet: &mut Kubelet| {
        let mount = kubelet.mount_process();
        signal(kubelet.mounter.as_ref().unwrap().0.id(), "STOP");
        signal(mount, "KILL");
        kubelet.mounter = None;
    };
    kill_container(&mut kubelet);
    assert!(statistics(&volume, "pod").volume_condition.unwrap().abnormal);
    assert_eq!(publish(to_pod(&volume, "late")).unwrap_err().code(), Code::Unavailable);
    assert!(!path_of("late").exists());
    kubelet.start_mounter();
    wait_for_repair(&kubelet, "pod");

    kill_container(&mut kubelet);
    assert!(kubelet.error_of(&format!("cat /dev/zero > {STATE}/filler")).unwrap().contains("No space"));
    unpublish(&volume, "pod").unwrap();
    unpublish(&volume, "reader").unwrap();
    unstage(&volume).unwrap();
    kubelet.start_mounter();
    kubelet.wait_until_clean();
    assert_eq!(kubelet.run("dbfs cat /data/file"), "kept\n");
}

#[test]
fn unpublishing_stores_queued_writes_or_leaves_the_mount_running() {
    let Some(mut kubelet) = Kubelet::start() else { return };
    let volume = kubelet.start_pod("data", &["exclusive", "outage_timeout=10s"], "pod");
    let mount = kubelet.mount_process();
    kubelet.run("for n in $(seq 20); do echo $n > pod/$n; done");
    unpublish(&volume, "pod").unwrap();
    signal(mount, "KILL");
    assert_eq!(kubelet.run("dbfs cat /data/20"), "20\n");

    until("the new mount", || publish(to_pod(&volume, "pod")).is_ok() && kubelet.error_of("ls -l pod").is_none());
    kubelet.installation.kill_all();
    kubelet.run("echo queued > pod/late");
    // This outlasts the outage timeout.
    unpublish(&volume, "pod").unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| until("the unmount", || unstage(&volume).is_ok()));
        kubelet.installation.start_missing();
    });
    assert_eq!(kubelet.run("dbfs cat /data/late"), "queued\n");
    kubelet.wait_until_clean();
}

#[test]
fn stopped_mounter_keeps_an_open_file_and_reports_it_until_it_is_removed() {
    let Some(mut kubelet) = Kubelet::start() else { return };
    let volume = kubelet.start_pod("data", &["flush_interval=0"], "pod");
    let writer = Writer::start(&kubelet, "pod/open");
    let mut mounter = kubelet.mounter.take().unwrap();
    signal(mounter.0.id(), "TERM");
    assert!(mounter.0.wait().unwrap().success());
    assert!(!writer.finish());

    kubelet.start_mounter();
    stage(&volume).unwrap();
    publish(to_pod(&volume, "pod")).unwrap();
    let condition = statistics(&volume, "pod").volume_condition.unwrap();
    assert!(condition.abnormal && condition.message.contains("unsaved on worker-7"), "{condition:?}");
    unpublish(&volume, "pod").unwrap();
    unstage(&volume).unwrap();
    kubelet.wait_for_metric("dbfs_csi_volumes", 0);
    kubelet.wait_for_metric("dbfs_csi_unsaved_files", 1);
    let copy = format!("{STATE}/volumes/data-*/unsaved/data/open");
    assert_eq!(kubelet.run(&format!("cat {copy}; rm {copy}")), "before");
    kubelet.wait_until_clean();
}
